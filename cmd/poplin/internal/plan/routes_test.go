package plan

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects"
	"github.com/poplin-net/poplin/reconciler/goldentest"
)

// sites returns documents with an Ingress for each of count hosts.
func sites(count int) string {
	text := strings.Replace(goldentest.RosterText, "overlay:", "ingress: {classes: [{name: poplin, default: true}]}, overlay:", 1) + `
--- {apiVersion: v1, kind: Pod, metadata: {name: web, labels: {app: web}}, spec: {nodeName: node-1}}
--- {apiVersion: v1, kind: Service, metadata: {name: web}, spec: {selector: {app: web}, ports: [{port: 80}]}}
`
	for i := range count {
		text += fmt.Sprintf(`--- {apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {name: s%d}, spec: {rules: [{host: s%[1]d.test,
  http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}]}}]}}
`, i)
	}
	return text
}

func TestRouteConsequencesAreBounded(t *testing.T) {
	listed, counted := 0, 0
	for _, c := range CompareDocuments(subjects.Plans, goldentest.Config(t, sites(250)), goldentest.Config(t, sites(0))) {
		if c.Severity == api.Harmful {
			listed++
			counted += max(c.Omitted, 1)
		}
	}

	if listed != 101 || counted != 250 {
		t.Errorf("%d harmful consequences stand for %d routes", listed, counted)
	}
}

func TestRouteConsequencesOnANode(t *testing.T) {
	typo := strings.Replace(sites(1), "selector: {app: web}", "selector: {app: wbe}", 1)

	for after, want := range map[string]string{
		sites(2): "http://s1.test/* (class poplin) is new and goes to default/web:80",
		typo:     "http://s0.test/* (class poplin) loses all its endpoints",
	} {
		in := liveCluster(t, sites(1))
		next := in
		next.Revision = &revision.Revision{Config: goldentest.Config(t, after), Digest: "next"}

		got := Consequences(subjects.Plans, in.Revision.Config, next.Revision.Config, computeNext(in),
			computeNext(round.Forecast(in.Revision.Config, next)))
		if !slices.ContainsFunc(got, func(c api.Consequence) bool { return c.What == want }) {
			t.Errorf("got %+v, want %q", got, want)
		}
	}
}
