package reach

import (
	"fmt"
	"strings"

	"github.com/poplin-net/poplin/reconciler/policy"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// Entrance names a target with the document that opens it. It is "" for the own address of a server.
func (n *Network) Entrance(t Target) string {
	at := port{t.Protocol, t.Port}
	s := lists.First(n.ownerIndex().services[t.Address], func(s *schema.Service) bool {
		_, found := findPort(s, t.Protocol, t.Port)
		return found
	})

	switch host := n.node(t.Node); {
	case t.URL.Path != "":
		return t.String()
	case t.Service.Name != "":
		return fmt.Sprintf("the Service %s", t)
	case s != nil:
		return fmt.Sprintf("%s, an address of %s (%s)", t, s.Meta.Name, s.Place)
	case host != nil && n.ownerIndex().nodePorts[at] != nil:
		s = n.ownerIndex().nodePorts[at]
		return fmt.Sprintf("%s, a node port of %s (%s)", t, s.Meta.Name, s.Place)
	case host != nil && n.hostPortsOf(host)[at] != nil:
		return fmt.Sprintf("its host port %s (%s)", t, n.hostPortsOf(host)[at][0].pod.Place)
	case t.IsInner:
		return "the host's address in the pod network"
	}
	return ""
}

// Allowance is Way.Allowance. If the server has no rule at all, it names the document that lacks one.
func (n *Network) Allowance(w Way) string {
	var lack string
	switch server, host := n.pods[w.Server.Pod], n.node(w.Server.Node); {
	case server != nil && len(n.policiesOf(server, policy.Ingress)) > 0, host != nil && n.filterOf(host).IsOn():
	case server != nil && server.Place.File != "":
		lack = fmt.Sprintf("no NetworkPolicy isolates %s (%s)", server.Meta.Name, server.Place)
	case server != nil:
		lack = fmt.Sprintf("no NetworkPolicy isolates %s", server.Meta.Name)
	case host != nil:
		lack = fmt.Sprintf("the firewall of %s is off (%s)", host.name, n.config.Cluster.Place)
	}

	if w.seen.replaces {
		lack = strings.TrimSuffix(fmt.Sprintf("it arrives as %s; %s", w.seen, lack), "; ")
	}

	switch {
	case lack == "":
		return w.Allowance()
	case len(w.passed) == 0:
		return lack
	}
	return w.Allowance() + "; " + lack
}
