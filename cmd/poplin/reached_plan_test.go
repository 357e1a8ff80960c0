//go:build linux

package main

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/reach"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
	"github.com/poplin-net/poplin/schema/source"
)

func (c *reachedCheck) planOnNode(dir string) api.Plan {
	tree, err := source.Read(dir)
	c.ts.Check(err)

	node := c.nodes[reachedNodes[c.random.IntN(len(reachedNodes))]]
	plan, err := node.Plan(c.t.Context(), &api.Tree{Revision: tree.Label(), Digest: tree.Digest, Files: tree.Files})
	c.ts.Check(err)
	return plan
}

// trendOf is negative if a connection ends, and positive if it begins, for all or for some endpoints.
func trendOf(before, after *labRevision, k labConnection) int {
	order := []api.Verdict{api.Fails, api.Partly, api.Passes}
	return slices.Index(order, after.outcomes[k].verdict()) - slices.Index(order, before.outcomes[k].verdict())
}

// checkPlan checks that a plan lists exactly the connections that have ended or begun, and is harmful if one has ended.
func (c *reachedCheck) checkPlan(name string, plan api.Plan, before *labRevision, compared []labConnection) {
	c.counts[name+": plans"]++
	isHarmful := slices.ContainsFunc(plan.Consequences, func(q api.Consequence) bool { return q.Severity == api.Harmful })

	for _, k := range compared {
		was, is, trend := before.outcomes[k].verdict(), c.current.outcomes[k].verdict(), trendOf(before, c.current, k)
		routers := lists.AppendNew(nil, before.routerOf(k.to), c.current.routerOf(k.to))
		entries := lists.Filter(plan.Connections, func(e api.ConnectionChange) bool { return listsConnection(e, k, routers) })

		// From or to an unknown verdict, a connection may change in either direction.
		isInDoubt := func(e api.ConnectionChange) bool { return e.Before == api.Unknown || e.After == api.Unknown }
		isListed := func(e api.ConnectionChange) bool { return e.Ends == (trend < 0) || isInDoubt(e) }
		if trend != 0 && !slices.ContainsFunc(entries, isListed) {
			c.disagree(name+": missed", "%s: %s → %s\nbefore: %s\nafter: %s", k, was, is, answerIn(before, k), answerIn(c.current, k))
		}

		switch {
		case trend >= 0 || isHarmful:
		case slices.ContainsFunc(entries, func(e api.ConnectionChange) bool { return isInDoubt(e) || e.To.Via != "" }):
			c.counts[name+": ended and listed as possible, without a harmful consequence"]++
		case isIncidental(before, k):
			c.counts[name+": ended incidentally, without a harmful consequence"]++
		default:
			c.disagree(name+": ended without a harmful consequence", "%s: %s → %s, %+v", k, was, is, entries)
		}

		for _, e := range entries {
			switch {
			case e.To.Via != "" && len(routers) > 1: // the packets have tried only one of its two verdicts
			case e.Before != was && e.Before != api.Unknown, e.After != is && e.After != api.Unknown:
				c.disagree(name+": wrongly listed", "%s: %s → %s, but listed as %s → %s: %s", k, was, is, e.Before, e.After, e.Reason)
			case trend == 0:
				c.counts[name+": listed with a verdict unknown, and unchanged"]++
			}
		}
	}
}

func answerIn(r *labRevision, k labConnection) string {
	answer := reach.Assume(r.Config, subjects.Firewalls).Ask(k.question()).API()
	return fmt.Sprintf("%s: %s", answer.Verdict, answer.Reason)
}

// listsConnection reports whether an entry of a plan stands for a connection. An outside client sends it to one of routers.
func listsConnection(e api.ConnectionChange, k labConnection, routers []string) bool {
	to := e.To
	if to.LastPort = 0; e.To.Port <= k.to.Port && k.to.Port <= e.To.LastPort {
		to.Port = k.to.Port
	}
	if slices.Contains(routers, to.Via) {
		to.Via = ""
	}
	if slices.Contains(outsideServers, k.to.Dialed) && schema.AddrRange(to.Outside).Contains(k.to.Address) {
		to.Address, to.Outside = k.to.Address, api.AddressRange{}
	}
	if to != k.to.Dialed && (to.URL == "" || to.URL != k.to.URL) {
		return false
	}

	if a, err := netip.ParseAddr(k.from); err == nil {
		return slices.ContainsFunc(e.Addresses, func(r api.AddressRange) bool { return !a.Less(r.First) && !r.Last.Less(a) })
	}
	return slices.Contains(e.Pods, k.from) || slices.Contains(e.Nodes, k.from)
}

// isIncidental reports whether no document asks for a connection. It goes to a spare node port or to a program of a host,
// or it has reached only the client itself or the client's own pods.
func isIncidental(r *labRevision, k labConnection) bool {
	program := k.to.Dialed
	program.Node = ""

	isOther := func(server string) bool {
		name, _, _ := strings.Cut(server, ":")
		p := lists.Search(r.Pods, nameOf(name))
		return name != k.from && (p == nil || p.NodeName != k.from)
	}
	return isSpareNodePort(r.Config, k.to.Dialed) || slices.Contains(hostPrograms, program) ||
		!slices.ContainsFunc(r.outcomes[k].Servers, isOther)
}

// isSpareNodePort reports whether a target is an automatic node port of a load balancer that Poplin announces. Nobody dials those.
func isSpareNodePort(c *schema.Config, to api.Dialed) bool {
	return to.Node != "" && slices.ContainsFunc(c.Services, func(s *schema.Service) bool {
		return len(s.PoolIPs) > 0 && slices.Contains(s.Automatic, fmt.Sprintf("%d/%s", to.Port, strings.ToUpper(to.Protocol)))
	})
}
