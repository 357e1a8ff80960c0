package rules

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/cmd/poplin/internal/plan/consequence"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
)

// destinationText says where a route sends its requests.
func destinationText(r *schema.Route) string {
	if r.Options.Location != nil {
		return ingress.DescribeTarget(r.Options)
	}

	b := r.Backend
	text := ingress.BackendName(b) + consequence.Either(b.ExternalName == "", "", " at "+b.ExternalName)
	text += consequence.Either(b.Protocol == schema.BackendHTTP, "", " with "+string(b.Protocol))
	return strings.TrimSpace(text + " " + ingress.DescribeTarget(r.Options))
}

// clientsText says who may use a route.
func clientsText(r *schema.Route) string {
	names := func(list string) string { return record.JoinNames(strings.Split(list, ", ")) }

	text := consequence.Either(len(r.Allow) > 0, names(consequence.ListText(r.Allow)),
		consequence.Either(r.Options.HasLogin(), "clients", "all clients"))
	text += consequence.Either(len(r.Deny) > 0, " except "+names(consequence.ListText(r.Deny)), "")
	return text + consequence.Either(r.Options.HasLogin(), " with "+ingress.DescribeLogins(r.Options), "")
}

// admissionText describes a change of who may use a route.
func admissionText(was, now *schema.Route) string {
	before, after := consequence.Either(was.Guarded, "none", clientsText(was)), clientsText(now)
	if before == after && !haveSameLogins(was, now) {
		return "asks its login server in another way, which may admit other clients"
	}
	return fmt.Sprintf("admits %s instead of %s", after, before)
}

func haveSameLogins(a, b *schema.Route) bool {
	return a.Options.HasLoginsOf(b.Options) && b.Options.HasLoginsOf(a.Options)
}

func rateText(r *schema.Route) string {
	return cmp.Or(ingress.DescribeRate(r.Options), "no rate limit")
}

// compareOptions describes the changes of a route's options that concern neither its clients nor its destination.
func compareOptions(c *consequence.Comparison, was, now *schema.Route) {
	name := routeText(now)
	if rateText(was) != rateText(now) {
		c.Add(consequence.Topology, "%s has %s instead of %s", name, rateText(now), rateText(was))
	}

	if prefix := now.Options.ForwardedPrefix; prefix != was.Options.ForwardedPrefix {
		c.Add(consequence.Topology, "%s sends %s", name,
			consequence.Either(prefix == "", "no X-Forwarded-Prefix", "X-Forwarded-Prefix: "+prefix))
	}

	compareExtras(c, was, now)

	// Clients can send a header that is no longer named.
	if a, b := was.Options.Password, now.Options.Password; a != nil && b != nil && a.UserHeader != b.UserHeader {
		c.Add(consequence.HarmfulIf(a.UserHeader != ""), "%s names the user of its password in %s instead of %s", name,
			cmp.Or(b.UserHeader, "no header"), cmp.Or(a.UserHeader, "no header"))
	}

	a, b := was.Options.Login, now.Options.Login
	if a == nil || b == nil {
		return
	}

	if a.Server == b.Server && hasEndpoints(c.Before, a.Server) && !hasEndpoints(c.After, b.Server) {
		c.Add(consequence.Outage, "%s is closed, because its login server loses all its endpoints", name)
	}
	if a.SignIn != b.SignIn {
		c.Add(consequence.HarmfulIf(b.SignIn == ""), "%s has %s", name,
			consequence.Either(b.SignIn == "", "no sign-in page", "the sign-in page "+b.SignIn))
	}

	// Clients can send a header that is no longer listed.
	if !slices.Equal(a.Identity, b.Identity) {
		losesOne := slices.ContainsFunc(a.Identity, func(header string) bool { return !slices.Contains(b.Identity, header) })
		text := func(headers []string) string { return cmp.Or(strings.Join(headers, ", "), "no header") }
		c.Add(consequence.HarmfulIf(losesOne), "%s takes %s from its login server instead of %s", name, text(b.Identity), text(a.Identity))
	}
}

// compareExtras describes the changes of CORS, of affinity and of the backend's redirects.
func compareExtras(c *consequence.Comparison, was, now *schema.Route) {
	name := routeText(now)

	if a, b := was.Extras.CORS, now.Extras.CORS; corsText(a) != corsText(b) {
		isNew := func(origin string) bool { return a == nil || !slices.Contains(a.Origins, origin) }
		opens := b != nil && now.IsRestricted() && slices.ContainsFunc(b.Origins, isNew)
		c.Add(consequence.HarmfulIf(opens), "%s allows requests from %s instead of %s", name, corsText(b), corsText(a))
	} else if !reflect.DeepEqual(a, b) {
		c.Add(consequence.Topology, "%s has new settings for requests from %s", name, corsText(b))
	}

	switch a, b := was.Extras.Affinity, now.Extras.Affinity; {
	case reflect.DeepEqual(a, b):
	case b == nil:
		c.Add(consequence.Topology, "%s no longer keeps visitors at one endpoint", name)
	case a == nil:
		c.Add(consequence.Topology, "%s keeps visitors at one endpoint, with the cookie %s", name, b.Name)
	default:
		c.Add(consequence.Topology, "%s has new settings for its cookie %s", name, b.Name)
	}

	switch a, b := was.Extras.ProxyRedirect, now.Extras.ProxyRedirect; {
	case reflect.DeepEqual(a, b):
	case b == nil:
		c.Add(consequence.Topology, "%s no longer changes the redirects of its backend", name)
	default:
		c.Add(consequence.Topology, "%s changes the redirects of its backend from %s to %s", name, schema.Printable(b.From), b.To)
	}
}

// corsText names the origins whose scripts may use a route. cors may be nil.
func corsText(cors *schema.RouteCORS) string {
	if cors == nil {
		return "no other origin"
	}
	return cmp.Or(strings.Join(cors.Origins, ", "), "all origins")
}

// compareApplications finds the open sites for a backend that was only behind logins, also if those routes are gone.
// It leaves out their own hosts, and the routes whose routeText is in isReported.
func compareApplications(c *consequence.Comparison, before, after *schema.Config, isReported map[string]bool) {
	hosts := map[string][]string{} // of the routes with a login, by application
	wasOpen := map[string]bool{}
	for _, r := range before.Routes {
		if r.Options.HasLogin() {
			hosts[r.Application] = append(hosts[r.Application], r.Class+" "+r.Host)
		} else if r.Refusal == "" && r.Options.Location == nil {
			wasOpen[r.Application] = true
		}
	}

	for _, r := range after.Routes {
		isOpen := r.Refusal == "" && r.Options.Location == nil && !r.Options.HasLogin()
		known := hosts[r.Application]

		if isOpen && known != nil && !wasOpen[r.Application] && !slices.Contains(known, r.Class+" "+r.Host) && !isReported[routeText(r)] {
			c.Add(consequence.Outage, "%s leads to %s without a login, which all its routes had so far", routeText(r), r.Application)
		}
	}
}
