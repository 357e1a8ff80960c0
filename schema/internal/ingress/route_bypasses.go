package ingress

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/router"
)

// Limits for one Ingress.
const (
	maxOpenPaths      = 100
	maxBypassWarnings = 10
)

// readOpenPaths reads the paths that an Ingress serves on purpose without the restrictions of other routes.
func (o *routeOptions) readOpenPaths(a annotation) {
	paths := listItems(a.value)
	for i := range paths {
		paths[i] = strings.TrimSuffix(paths[i], "*") // as warnings show them
	}

	isInvalid := func(path string) bool {
		return !strings.HasPrefix(path, "/") || strings.Contains(path, "*") || len(path) > maxPath
	}
	if len(paths) == 0 || len(paths) > maxOpenPaths || slices.ContainsFunc(paths, isInvalid) {
		o.ignore(a, fmt.Sprintf(`write up to %d prefixes of the backend's paths, such as "/api, /hooks", or "/" for all`, maxOpenPaths))
		return
	}
	o.openPaths = paths
}

// checkBypasses returns the bypasses, and sets the closed paths of routes. It reports the bypasses that are not intended.
// routes are those of the winners.
func (c *resolver) checkBypasses(routes []*schema.Route, winners []candidate) []schema.RouteBypass {
	if !slices.ContainsFunc(routes, (*schema.Route).IsRestricted) {
		return nil
	}

	found := router.Bypasses(routes, twins(routes, c.backends.services, c.hasPod))
	for route, closed := range found.Closed {
		route.Closed = closed
	}

	if found.IsPartial {
		c.flagUnsafe(nil, "/spec/ingress", "too many routes with different restricted paths lead to one backend, so not all were "+
			"checked for ways around their restrictions, and no such way is closed; "+
			"give those paths a common prefix")
	}

	// A finding for /a/* stands for those of the same document and severity below it.
	type reported struct {
		doc      *Document
		isUnsafe bool
	}
	warned := map[reported][]schema.RouteBypass{}
	byLength := func(a, b schema.RouteBypass) int { return cmp.Compare(len(a.Path), len(b.Path)) }

	for _, b := range slices.SortedStableFunc(slices.Values(found.Bypasses), byLength) {
		culprit := b.Route
		if b.IsNearMiss {
			culprit = b.Guard
		}

		i, _ := slices.BinarySearchFunc(routes, culprit, (*schema.Route).Compare)
		x := winners[i]
		key := reported{x.doc, router.HasWeakerRestriction(b)}
		covers := func(wider schema.RouteBypass) bool {
			return wider.Route.Document == b.Route.Document && wider.HasPath(b.Path) && (wider.IsClosed || !b.IsClosed)
		}
		if b.IsIntended || len(warned[key]) == maxBypassWarnings || slices.ContainsFunc(warned[key], covers) {
			continue
		}
		warned[key] = append(warned[key], b)

		report := c.warn
		if key.isUnsafe {
			report = c.flagUnsafe
		}
		report(x.doc, x.draft.at, "%s; %s", b, b.Remedy())
	}

	return found.Bypasses
}

// twins returns, for the application of each route, the other ones that lead to the same port of the same pods or server.
func twins(routes []*schema.Route, services Services, hasPod PodFinder) map[string][]string {
	type listener struct {
		namespace, externalName string
		port                    schema.PortRef
	}
	type application struct {
		name    string
		service *schema.Service
	}

	groups := map[listener][]application{}
	isRestricted := map[string]bool{}

	for _, r := range routes {
		wasRestricted, isListed := isRestricted[r.Application]
		service, _ := services(r.Backend.Service)
		if service == nil {
			continue
		}
		isRestricted[r.Application] = wasRestricted || r.IsRestricted()
		if isListed {
			continue
		}

		key := listener{externalName: r.Backend.ExternalName, port: r.Backend.Port}
		if key.externalName == "" {
			port, _ := findPort(service, r.Backend) // without it, the route is refused
			key = listener{namespace: service.Meta.Namespace, port: cmp.Or(port.Target, schema.PortRef{Number: port.Port})}
		}
		groups[key] = append(groups[key], application{r.Application, service})
	}

	twins := map[string][]string{}
	for key, group := range groups {
		for _, a := range group {
			if !isRestricted[a.name] {
				continue
			}

			for _, b := range group {
				if a != b && (key.externalName != "" || sharePods(a.service, b.service, hasPod)) {
					twins[b.name] = append(twins[b.name], a.name)
					if !isRestricted[b.name] {
						twins[a.name] = append(twins[a.name], b.name)
					}
				}
			}
		}
	}
	return twins
}

// PodFinder reports whether a Pod document of a namespace has all the labels of a selector.
type PodFinder func(namespace string, selector map[string]string) bool

// sharePods reports whether one of two Services of a namespace selects all the pods of the other, or both select one Pod document.
func sharePods(a, b *schema.Service, hasPod PodFinder) bool {
	if len(a.Selector) > len(b.Selector) {
		a, b = b, a
	}
	if len(a.Selector) == 0 {
		return a == b
	}

	for label, value := range a.Selector {
		if other, found := b.Selector[label]; found && other != value {
			return false
		}
	}

	both := maps.Clone(a.Selector)
	maps.Copy(both, b.Selector)
	return len(both) == len(b.Selector) || hasPod(a.Meta.Namespace, both)
}
