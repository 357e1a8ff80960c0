package review

import (
	"fmt"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/plan"
	"github.com/poplin-net/poplin/cmd/poplin/internal/plan/consequence"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/parser"
)

// Upgrade returns the plan for unchanged documents, from the previous release to this one. It says what closes, and which
// line keeps that open. The previous release accepts each of these lines.
func Upgrade(tree api.Tree) (api.Plan, error) {
	config, diagnostics := parser.New().Parse(tree.Files)
	if config == nil {
		return api.Plan{}, &api.InvalidError{Diagnostics: diagnostics}
	}

	p := api.Plan{
		APIVersion: api.APIVersion, Kind: "Plan", From: "release " + record.PreviousRelease, Revision: "this release",
		Operations: []api.Operation{}, Errors: config.Unsafe, Notes: []string{closedRouting, closedFiles},
	}
	if slices.ContainsFunc(config.Routes, (*schema.Route).ClosesOpenLogin) {
		p.Notes = append(p.Notes, closedLogins)
	}

	for _, find := range closedSince050 {
		p.Consequences = append(p.Consequences, find(config)...)
	}
	return p, nil
}

// closedRouting is only a note, because it depends on the hosts alone.
const closedRouting = "a node no longer routes for its neighbours at boot, from a bridged uplink to the networks of Docker and podman, " +
	"or for IPv4 in an IPv6 cluster; `net.ipv4.ip_forward = 1` in its /etc/sysctl.d keeps that open"

// closedFiles depends on the hosts too.
const closedFiles = "only root and the group poplin-read read a host's documents, and `poplin ui` wants a token; " +
	"`groupadd -r poplin-read; usermod -aG poplin-read USER` and `poplin ui --no-token` keep them open"

// closedLogins is only a note, because only a running proxy knows what its login servers answer.
const closedLogins = "a route whose login server admits everybody is closed; `poplin status` of 0.5.0 has the problem route-login-open " +
	"for it, with the line that keeps it open"

// closedSince050 has a function for each thing that release 0.5.0 left open.
var closedSince050 = []func(*schema.Config) []api.Consequence{
	closedUplinks, closedServices, closedByPolicies, closedBySubjects, closedOtherNetworks, closedRoutes,
}

func closedBySubjects(c *schema.Config) []api.Consequence {
	var out []api.Consequence
	for _, rules := range subjects.Plans.Rules {
		if rules.Upgrade != nil {
			out = append(out, rules.Upgrade(c)...)
		}
	}
	return out
}

func closedUplinks(c *schema.Config) []api.Consequence {
	if c.Cluster.GuardedLinks != "" {
		return nil
	}

	return []api.Consequence{consequence.Harmful(
		"hosts on a node's other uplinks no longer reach pods, cluster IPs or networks behind it; "+
			"`guardedLinks: underlay` in the Cluster (%s) keeps that open", c.Cluster.Place)}
}

// closedByPolicies also lists who loses access.
func closedByPolicies(c *schema.Config) []api.Consequence {
	if c.Cluster.NetworkPolicy != "" || len(c.Policies) == 0 {
		return nil
	}

	unread := *c
	unread.Policies = nil
	lost := slices.DeleteFunc(plan.CompareDocuments(subjects.Plans, &unread, c), func(x api.Consequence) bool { return x.Access == "" })

	remedy := fmt.Sprintf("`networkPolicy: audit` in the Cluster (%s) keeps all open, and records what they would deny", c.Cluster.Place)
	if c.HasInvalidPolicies { // with audit, nodes would reject their errors
		remedy = fmt.Sprintf("`networkPolicy: \"off\"` in the Cluster (%s) keeps all open", c.Cluster.Place)
	}

	count := schema.Plural(len(c.Policies), "NetworkPolicy document")
	return slices.Insert(lost, 0, consequence.Harmful("nodes begin to enforce %s; %s", count, remedy))
}

func closedServices(c *schema.Config) []api.Consequence {
	var out []api.Consequence
	for _, s := range c.Services {
		switch {
		case s.ClosedBy != "":
			out = append(out, consequence.Harmful("only pods and nodes reach the Service %s (%s); without its %s, it stays open",
				s.Name, s.Place, s.ClosedBy))
		case len(s.SourceRanges) == 0:
		case s.Type != schema.LoadBalancer:
			out = append(out, consequence.Harmful("the Service %s (%s) admits only its source ranges; without them, it stays open",
				s.Name, s.Place))
		case len(s.ExternalIPs) > 0:
			out = append(out, consequence.Harmful("the external IPs of the Service %s (%s) admit only its source ranges; "+
				"in a Service of their own, they stay open", s.Name, s.Place))
		}
	}
	return out
}

func closedRoutes(c *schema.Config) []api.Consequence {
	var out []api.Consequence
	for _, r := range c.Routes {
		switch {
		case r.Precaution == "":
		case r.Refusal != "":
			out = append(out, consequence.Harmful("%s (%s) is no longer served: %s", r.URL(), r.Place, r.Precaution))
		default:
			out = append(out, consequence.Harmful("%s (%s) redirects to HTTPS: %s", r.URL(), r.Place, r.Precaution))
		}
	}

	for _, b := range c.Bypasses {
		if b.IsClosed {
			out = append(out, consequence.Harmful("%s (%s); %s", b, b.Route.Place, b.Remedy()))
		}
	}
	return out
}
