package web

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/reconciler/goldentest"
	"github.com/poplin-net/poplin/schema"
)

func withHostPort(fields string) string {
	containers := "containers: [{ports: [{containerPort: 80, hostPort: 80, " + fields + "}]}], "
	return strings.Replace(documents, "nodeSelector", containers+"nodeSelector", 1)
}

func TestNodeClients(t *testing.T) {
	const (
		detour = `
- {apiVersion: v1, kind: Service, metadata: {name: front}, spec: {type: NodePort, ports: [{port: 80}]}}
- {apiVersion: v1, kind: Endpoints, metadata: {name: front}, subsets: [{addresses: [{ip: 192.0.2.1}], ports: [{port: %d}]}]}`
		entrance = `
- {apiVersion: v1, kind: Service, metadata: {name: front},
   spec: {type: NodePort, externalTrafficPolicy: Local, selector: {poplin/ingress-class: public}, ports: [{port: 80}], %s}}`
		all, tunnels = "[192.0.2.1 192.0.2.102 10.244.1.1 10.244.2.0]", "[10.244.2.0]"
	)

	for _, c := range []struct{ field, more, hidden, problem string }{
		{"", "", all, ""},
		{"nodeClients: true", "", tunnels, ""},
		{"nodeClients: true", fmt.Sprintf(detour, 5432), tunnels, ""},
		{"nodeClients: true", fmt.Sprintf(detour, 80), all, "has no effect"},
		{"nodeClients: true, trustedProxies: [192.0.2.1/32]", fmt.Sprintf(detour, 8443), all, "has no effect"},
		{"nodeClients: true", strings.Replace(fmt.Sprintf(detour, 80), "NodePort", "ClusterIP", 1), all, "has no effect"},
		{"nodeClients: true", fmt.Sprintf(entrance, ""), tunnels, "PreferSameNode"},
		{"nodeClients: true", fmt.Sprintf(entrance, "trafficDistribution: PreferSameNode"), tunnels, ""},
	} {
		snap := roundOf(t, strings.Replace(withHostPort("hostIP: 0.0.0.0"), "{name: public}", "{name: public, "+c.field+"}", 1)+c.more)
		p, _ := prepared(t, snap)
		table := p.nextTable(t.Context(), own, "")

		var hidden []string
		for address := range strings.FieldsSeq(strings.Trim(all, "[]")) {
			if slices.Contains(table.Hidden, netip.MustParseAddr(address)) {
				hidden = append(hidden, address)
			}
		}

		problems := ClassProblems(snap)
		if fmt.Sprint(hidden) != c.hidden || len(problems) != min(len(c.problem), 1) || !strings.Contains(fmt.Sprint(problems), c.problem) {
			t.Errorf("%+v: hidden %v, problems %v", c, hidden, problems)
		}
	}
}

func TestVisitorsOfAnotherFamily(t *testing.T) {
	for _, c := range []struct{ fields, pod, underlay, host, want string }{
		{"", "10.244.1.2", "192.0.2.1", "2001:db8::1", "at 2001:db8::1, because pods have no IPv6"},
		{"", "10.244.1.2 fd00::2", "192.0.2.1", "2001:db8::1", "because the Node lists no IPv6"},
		{"", "10.244.1.2 fd00::2", "192.0.2.1 2001:db8::1", "2001:db8::1", ""},
		{"", "10.244.1.2", "192.0.2.1", "fd77::1", ""},
		{"hostIP: 0.0.0.0", "10.244.1.2", "192.0.2.1", "2001:db8::1", ""},
	} {
		snap := roundOf(t, withHostPort(c.fields))
		r := lastRound{in: snap.Inputs, result: snap.Result}
		r.in.Underlay.Addresses = goldentest.Addresses(strings.Fields(c.underlay)...)
		r.result.PodAddresses[schema.Name{Namespace: "default", Name: "proxy-a"}] = goldentest.Addresses(strings.Fields(c.pod)...)

		problems := r.familyProblems(r.config().Cluster.Ingress.Class("public"), goldentest.Addresses(c.host))
		if len(problems) != min(len(c.want), 1) || !strings.Contains(fmt.Sprint(problems), c.want) {
			t.Errorf("%+v: %v", c, problems)
		}
	}
}

func TestFormerAddressHasNoVisitors(t *testing.T) {
	snap := roundOf(t, withHostPort(""))
	r := lastRound{in: snap.Inputs, result: snap.Result}
	r.config().Cluster.Overlay.Mesh = true
	r.config().Node(r.in.Node).Addresses = goldentest.Addresses("2001:db8::99")

	if problems := r.familyProblems(r.config().Cluster.Ingress.Class("public"), nil); len(problems) > 0 {
		t.Error(problems)
	}
}
