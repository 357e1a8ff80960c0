// Package rules says what a revision changes for the firewalls of the hosts, and when it would lock somebody out. It is pure.
package rules

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin/internal/plan/consequence"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/guard"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/hostfit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/access"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
	"github.com/poplin-net/poplin/schema/text"
)

// Guards decide about a revision.
var Guards = guard.Rules{
	Guards: []guard.Guard{{Kind: guard.Host, Check: checkAccess}},
}

// Plan adds to plans.
var Plan = consequence.Rules{
	Compare:           map[consequence.Section]func(*consequence.Comparison){consequence.Settings: compare},
	ComparePublished:  closedProjectPorts,
	NoteWithoutDaemon: noteClients,
}

// maxReasons is how many lock-outs a reason names.
const maxReasons = 3

// checkAccess is CheckHost as a guard. The facts lack Access unless the revision enforces a firewall.
func checkAccess(step guard.Step) string {
	if step.Facts.Access == nil {
		return ""
	}
	return CheckHost(step.Before, step.After, *step.Facts.Access)
}

// CheckHost returns why a revision would lock somebody out of a host, or "". before is nil at the first start.
func CheckHost(before, after *schema.Config, h hostfit.Access) string {
	if access.ModeOf(after, h.Node) != schema.FirewallEnforce {
		return ""
	}

	step := Step{After: access.Compile(after, nil, h)}
	if before != nil {
		step.Before = access.Compile(before, nil, h)
	}

	// Whoever sets a new host up may come after a provider's tool, or after an attempt from another address.
	isStaying := func(c hostfit.Client) bool { return c.Port != 0 && !step.Denies(c) }
	if before == nil && slices.ContainsFunc(h.Logins, isStaying) {
		h.Logins = lists.Filter(h.Logins, func(c hostfit.Client) bool { return c.Port != 0 })
	}

	// An owner who only pushes has no recent login. Later edits ignore old logins, so that an owner with a new address gets back in.
	if before != nil && slices.ContainsFunc(step.Before.OpenPorts(h.SSHPorts), step.narrows) {
		h.LoginsError = cmp.Or(h.LoginsError, h.LastLoginError)
		if h.LastLogin.Address.IsValid() {
			h.Logins = append(slices.Clone(h.Logins), h.LastLogin)
		}
	}

	reasons := slices.Concat(step.checkLogins(h), step.checkSource(after, h))

	// Without a revision to keep, a node would have no network. So it waits only if somebody may be using an unknown server.
	mayBeLogin := func(c hostfit.Client) bool { return c.Protocol == schema.TCP && step.Denies(c) }
	isInUse := before != nil || slices.ContainsFunc(h.Clients, mayBeLogin)

	if !h.HasSSH && !step.Before.Enforces() && isInUse {
		reasons = append(reasons, "it enforces the firewall, but no SSH server is known on this host "+
			"(start it, or check that spec.firewall.allow opens your way in)")
	}
	return strings.Join(text.Shorten(reasons, maxReasons), "; ")
}

// Step is the change from one Ruleset of a host to the next.
type Step struct{ Before, After access.Ruleset }

// Denies reports whether a client reaches its port before the step, and not after it.
func (s Step) Denies(c hostfit.Client) bool {
	p := access.PacketOf(c)
	return !s.Before.Drops(p) && s.After.Drops(p)
}

func (s Step) checkLogins(h hostfit.Access) (reasons []string) {
	for _, login := range h.Logins {
		if s.Before.AdmitsLogin(login, h) && !s.After.AdmitsLogin(login, h) {
			port := login.Port
			if port == 0 {
				port = h.SSHPorts[0]
			}

			reasons = lists.AppendNew(reasons, fmt.Sprintf("its firewall would lock out the SSH client %s "+
				"(add {ports: [%d], from: [%s]} to spec.firewall.allow)", login.Address, port, access.Quoted(login.Address)))
		}
	}

	if h.LoginsError != "" && slices.ContainsFunc(h.SSHPorts, s.narrows) {
		reasons = append(reasons, "its firewall restricts SSH, and it is not known who is logged in: "+h.LoginsError)
	}
	return reasons
}

// narrows reports whether a step closes a TCP port to anybody.
func (s Step) narrows(port uint16) bool {
	s = Step{s.Before.ForPrograms(), s.After.ForPrograms()}

	opens := func(g access.Grant) bool {
		return g.Opens(schema.TCP, netip.AddrPortFrom(netip.IPv6Unspecified(), port))
	}
	if s.Before.Enforces() {
		return slices.ContainsFunc(s.Before.Beyond(s.After), opens)
	}
	return !slices.ContainsFunc(s.After.Grants, func(g access.Grant) bool { return g.Everybody && len(g.Links) == 0 && opens(g) })
}

// checkSource finds nodes that could no longer fetch the documents from this host. No revert would reach them.
func (s Step) checkSource(c *schema.Config, h hostfit.Access) (reasons []string) {
	nodes, hasOthers := s.fetchingNodes(c, h)

	for _, port := range h.SourcePorts {
		denied := lists.First(nodes, func(a netip.Addr) bool {
			return s.Denies(hostfit.Client{Address: a, Link: h.Underlay, Protocol: schema.TCP, Port: port})
		})

		switch {
		case denied.IsValid():
			reasons = append(reasons, fmt.Sprintf("its firewall would cut the node at %s off from the source of the documents "+
				"(add {ports: [%d], from: [nodes]} to spec.firewall.allow)", denied, port))
		case hasOthers && s.narrows(port):
			reasons = append(reasons, fmt.Sprintf("its firewall restricts port %d, from which nodes at other sites fetch the documents "+
				"(check that spec.firewall.allow has their public addresses)", port))
		}
	}
	return reasons
}

// fetchingNodes returns the first address of each other node, sorted. hasOthers says that some send from an unknown one, behind NAT.
func (s Step) fetchingNodes(c *schema.Config, h hostfit.Access) (addresses []netip.Addr, hasOthers bool) {
	byName := map[string][]netip.Addr{}
	if len(c.Nodes) == 0 {
		maps.Copy(byName, h.Peers)
	}
	for _, n := range c.Nodes {
		if !n.External {
			byName[n.Meta.Name.Name] = n.Addresses
		}
	}
	delete(byName, h.Node)

	for _, all := range byName {
		if len(all) > 0 && slices.ContainsFunc(s.After.Nodes, func(p netip.Prefix) bool { return p.Contains(all[0]) }) {
			addresses = append(addresses, all[0])
		} else {
			hasOthers = true
		}
	}

	slices.SortFunc(addresses, netip.Addr.Compare)
	return addresses, hasOthers
}
