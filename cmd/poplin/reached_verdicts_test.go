//go:build linux

package main

import (
	"net/netip"
	"reflect"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/reach"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// checkVerdicts asks each node to explain some connections that have changed, and some others.
func (c *reachedCheck) checkVerdicts(all, changed []labConnection) {
	const count = 15

	// The command refuses an alias, and a headless Service without endpoints.
	all = lists.Filter(all, func(k labConnection) bool {
		config, to := c.current.Config, k.to.Dialed
		hasAnswered := func(from string) bool { return len(c.current.outcomes[labConnection{from, k.to}].Servers) > 0 }
		return !isAlias(config, to) && (!isNameOnly(config, to) || slices.ContainsFunc(reachedNodes, hasAnswered))
	})
	changed = lists.Filter(changed, func(k labConnection) bool { return slices.Contains(all, k) })

	asked := slices.Concat(sample(c.random, changed, count), sample(c.random, all, count))

	answers := make([][]api.Reach, len(reachedNodes))
	var nodes errgroup.Group
	for i, node := range reachedNodes {
		nodes.Go(func() (err error) {
			answers[i], err = c.explain(node, asked)
			return err
		})
	}
	c.ts.Check(nodes.Wait())

	for i, k := range asked {
		first := answers[0][i]
		for j, node := range reachedNodes {
			if !reflect.DeepEqual(first, answers[j][i]) {
				c.disagree("explain: nodes differ", "%s: %+v, but on %s: %+v", k, first, node, answers[j][i])
			}
		}

		c.counts["explain: verdicts compared"]++
		switch outcome := c.current.outcomes[k]; {
		case first.Verdict == api.Unknown:
			c.counts["explain: unknown"]++
		case first.Verdict != outcome.verdict():
			c.disagree("explain: wrong", "%s: %+v, but the answer is %s: %s", k, outcome, first.Verdict, first.Reason)
		}
	}
}

// explain returns the answers of a node.
func (c *reachedCheck) explain(node string, connections []labConnection) (out []api.Reach, _ error) {
	for _, k := range connections {
		query, err := api.ParsePacketQuery(k.from, k.to.String())
		if err != nil {
			return nil, err
		}

		answer, err := c.nodes[node].ExplainPacket(c.t.Context(), query)
		if err != nil {
			answer.Reach = api.Reach{Reason: err.Error()} // it disagrees with any outcome
		}
		out = append(out, answer.Reach)
	}
	return out, nil
}

// checkEvaluation compares each connection that was tried in the current revision with the evaluation of its documents.
func (c *reachedCheck) checkEvaluation() {
	network, targets := reach.Assume(c.current.Config, subjects.Firewalls), targetsOf(c.current.Config)

	for k, outcome := range c.current.outcomes {
		entrance := k.to.Dialed
		if entrance.Port != 0 {
			entrance.URL = ""
		}
		// The evaluation takes a former node port for that of a program, and lets a client route to a gateway through its own node.
		if _, exists := targets[entrance]; !exists || k.to.isInner && k.to.via != "" && k.to.via != k.to.Node {
			continue
		}
		if k.to.isInner && isBoundToAddress(c.current.Config, entrance) {
			continue // at the gateway, that is the port of a program, and the lab runs none there
		}
		if isOutside(k.from) && k.to.URL != "" && k.to.Pod != "" && k.to.via == "" {
			continue // the answer is for all routers together
		}

		c.counts["evaluation: verdicts compared"]++
		switch answer := network.Ask(k.question()); answer.Verdict() {
		case outcome.verdict():
		case api.Unknown:
			c.counts["evaluation: unknown"]++
		default:
			c.disagree("evaluation: wrong", "%s: %+v, but the answer is %s: %s", k, outcome, answer.Verdict(), answer.API().Reason)
		}
	}
}

// isBoundToAddress reports whether a target is a host port with a hostIP.
func isBoundToAddress(c *schema.Config, to api.Dialed) bool {
	return slices.ContainsFunc(c.PodsOn(to.Node), func(p *schema.Pod) bool {
		return slices.ContainsFunc(p.HostPorts, func(h schema.HostPort) bool { return h.Port == to.Port && h.HasAddress() })
	})
}

// question returns a connection in the terms of package reach.
func (k labConnection) question() (client reach.Client, target reach.Target) {
	switch {
	case isPodName(k.from):
		client.Pod = nameOf(k.from)
	case isOutside(k.from):
		client.Address = netip.MustParseAddr(k.from)
	default:
		client.Node = k.from
	}

	to := k.to
	target = reach.Target{Pod: nameOf(to.Pod), Service: nameOf(to.Service), Node: to.Node, Address: to.Address, Port: to.Port}
	target.IsInner, target.Via = to.isInner, to.via
	if to.Port != 0 {
		target.Protocol, _ = schema.ParseProtocol(to.Protocol)
	}
	if to.URL != "" {
		target.URL.Host, target.URL.Path = splitURL(to.URL)
	}
	return client, target
}
