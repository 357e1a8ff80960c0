package setup

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/poplin-net/poplin/cmd/poplin/internal/author/remote"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/display"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/hostfit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/access"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/text"
)

// surveyCall describes a host for the first documents. It changes nothing.
const surveyCall remote.Procedure[surveyRequest, survey] = "survey"

type surveyRequest struct {
	// Documents is the draft against which the host finds the ports that it must keep open. It may be empty.
	Documents []schema.File `json:"documents,omitempty"`
}

type survey struct {
	Node      string        `json:"node"`
	Addresses []netip.Addr  `json:"addresses"`
	Facts     hostfit.Facts `json:"facts"`
	Firewall  access.Needs  `json:"firewall"`
}

// surveyedHost is a node that --node names by its login.
type surveyedHost struct {
	remote.Host
	survey
}

// isLogin reports whether a value of --node is a login for ssh, and not NAME=ADDRESS.
func isLogin(value string) bool {
	return !strings.Contains(value, "=") && (strings.Contains(value, "@") || strings.HasPrefix(value, "ssh://"))
}

// surveyHosts asks the hosts of the logins in --node, and puts their names and addresses in their place.
// It asks one after the other, because ssh may have questions about a new host.
func (f *initFlags) surveyHosts(c *cobra.Command) (hosts map[string]surveyedHost, err error) {
	hosts = map[string]surveyedHost{}

	var nodes []string
	for _, value := range f.nodes {
		if !isLogin(value) {
			nodes = append(nodes, value)
			continue
		}

		var h surveyedHost
		h.Host, _ = cmdutil.RemoteHost(c)
		h.Destination = value
		if h.survey, err = surveyCall.Call(c.Context(), h.Host, surveyRequest{}); err != nil {
			return nil, cmdutil.RemoteError(h.Host, err)
		}

		if other, isTaken := hosts[h.Node]; isTaken {
			return nil, exit.With(exit.Runtime, fmt.Errorf("%s and %s both have the name %s; give one another with `hostnamectl set-hostname`",
				other.Destination, value, h.Node))
		}
		hosts[h.Node] = h

		for _, a := range h.Addresses {
			nodes = append(nodes, h.Node+"="+a.String())
		}
		display.Printf(c.OutOrStdout(), "%s is the node %s, at %s\n", value, h.Node, display.JoinText(h.Addresses))
	}

	f.nodes = nodes
	return hosts, nil
}

// withNetworksOf adds the networks of some hosts to facts, so that the ranges avoid them all.
func withNetworksOf(hosts map[string]surveyedHost, facts hostfit.Facts) hostfit.Facts {
	for _, h := range hosts {
		facts.Links = slices.Concat(facts.Links, h.Facts.Links)
		facts.Routes = slices.Concat(facts.Routes, h.Facts.Routes)
		facts.Rules = slices.Concat(facts.Rules, h.Facts.Rules)
		facts.Resolvers = slices.Concat(facts.Resolvers, h.Facts.Resolvers)
	}
	return facts
}

// inspectFirewalls sets the firewalls of the hosts that init can inspect: this one, and those that it logs in to.
func (f *initFlags) inspectFirewalls(ctx context.Context, d *initDraft, facts hostfit.Facts) error {
	for i, n := range d.nodes {
		if h, isSurveyed := d.hosts[n.Meta.Name.Name]; isSurveyed {
			answer, err := surveyCall.Call(ctx, h.Host, surveyRequest{Documents: d.files})
			if err != nil {
				return cmdutil.RemoteError(h.Host, err)
			}
			d.firewalls[i] = answer.Firewall
		} else if i == d.self {
			d.firewalls[i] = inspectFirewall(ctx, d.config, f.hostname, facts)
		}
	}
	return nil
}

// writePushSteps prints the commands that start the cluster from the user's machine.
func writePushSteps(c *cobra.Command, dir string, d initDraft) {
	out := c.OutOrStdout()
	first := d.nodes[max(d.self, 0)]

	push, start := text.Command("poplin push %s", dir), "systemctl enable --now poplin-hello"
	if sudo, _ := c.Flags().GetBool(cmdutil.SudoFlag); sudo {
		push, start = push+" --sudo", "sudo "+start
	}

	login := "root@" + first.Addresses[0].String()
	if h, isSurveyed := d.hosts[first.Meta.Name.Name]; isSurveyed {
		login = h.Destination
	}

	display.Printf(out, "\nThe hosts must reach each other at the ports 8286 (TCP and UDP) and %d (UDP). Next:\n\n",
		d.config.Cluster.Overlay.Backend.DefaultPort())
	display.Printf(out, "  %s\n  %s %s\n", push, text.Command("ssh -n %s", login), start)
	display.Printf(out, "  %s\n", helloRequests(d.firstAddresses()))
}
