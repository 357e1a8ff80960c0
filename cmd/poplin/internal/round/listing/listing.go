// Package listing selects and pages the pods and services of the whole cluster, as one node
// knows them. It is pure.
package listing

import (
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/reconciler/discovery"
	"github.com/poplin-net/poplin/reconciler/services"
	"github.com/poplin-net/poplin/schema"
)

// Services returns a page of services without their frontends, and the same services as they
// were resolved.
func Services(snap round.Snapshot, q api.ListQuery) (api.Services, []*services.Service) {
	words := strings.Fields(strings.ToLower(q.Search))

	var unavailable, others []*services.Service
	for _, s := range snap.Result.Services {
		if q.Namespace != "" && s.Document.Namespace != q.Namespace || len(words) > 0 && !containsAll(serviceText(s.Document), words) {
			continue
		}

		if ready, _ := s.Counts(); ready == 0 && s.Document.Type != schema.ExternalName {
			unavailable = append(unavailable, s)
		} else {
			others = append(others, s)
		}
	}

	page := pageOf(slices.Concat(unavailable, others), q)
	return api.Services{
		APIVersion: api.APIVersion, Kind: "Services", Node: snap.Inputs.Node,
		Total: len(unavailable) + len(others), Unavailable: len(unavailable),
		Services: append([]api.Service{}, round.ServiceList(page, snap.Result.Outside.LoadBalancerAddresses)...),
	}, page
}

// pageOf returns the part of a list that a query asks for.
func pageOf[T any](all []T, q api.ListQuery) []T {
	all = all[min(max(q.Offset, 0), len(all)):]
	if q.Limit > 0 {
		all = all[:min(q.Limit, len(all))]
	}
	return all
}

// serviceText returns what a search reads of a service.
func serviceText(s *schema.Service) string {
	fields := []string{s.Meta.Name.String(), string(s.Type), s.ExternalName}
	for _, p := range s.Ports {
		protocol := "/" + p.Protocol.String()
		fields = append(fields, p.Name, strconv.Itoa(int(p.Port))+protocol)
		if p.NodePort != 0 {
			fields = append(fields, strconv.Itoa(int(p.Port))+":"+strconv.Itoa(int(p.NodePort))+protocol)
		}
	}
	return searchText(fields, slices.Concat(s.ClusterIPs, s.LoadBalancerIPs, s.ExternalIPs), s.Labels, s.Selector)
}

// searchText joins fields, addresses and labels in lower case. No word of a search has the separator.
func searchText(fields []string, addresses []netip.Addr, labels ...map[string]string) string {
	for _, a := range addresses {
		fields = append(fields, a.String())
	}
	for _, set := range labels {
		for key, value := range set {
			fields = append(fields, key+"="+value)
		}
	}
	return strings.ToLower(strings.Join(fields, " "))
}

func containsAll(text string, words []string) bool {
	return !slices.ContainsFunc(words, func(word string) bool { return !strings.Contains(text, word) })
}

// ServiceEnvironment returns the service environment variables of a namespace.
func ServiceEnvironment(c *schema.Config, namespace string) api.Environment {
	e := api.Environment{APIVersion: api.APIVersion, Kind: "Environment", Namespace: namespace, Variables: []api.Variable{}}
	first, _ := slices.BinarySearchFunc(c.Services, namespace, func(s *schema.Service, n string) int { return strings.Compare(s.Namespace, n) })
	list := c.Services[first:]
	if end := slices.IndexFunc(list, func(s *schema.Service) bool { return s.Namespace != namespace }); end >= 0 {
		list = list[:end]
	}
	for _, v := range discovery.Environment(list) {
		e.Variables = append(e.Variables, api.Variable(v))
	}
	return e
}
