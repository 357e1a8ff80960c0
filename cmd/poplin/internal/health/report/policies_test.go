package report

import (
	"slices"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round/roundtest"
	"github.com/poplin-net/poplin/reconciler/goldentest"
)

func TestHiddenClients(t *testing.T) {
	const office = "{from: [{ipBlock: {cidr: 203.0.113.0/24}}]"
	both := []string{"service default/few", "service default/web"} // near is Local, and sticky has only a cluster IP

	for rules, want := range map[string][]string{
		office + "}":                      both,
		office + ", ports: [{port: 80}]}": both,
		"{from: [{ipBlock: {cidr: 0.0.0.0/0, except: [10.244.0.0/16]}}]}": both,
		office + ", ports: [{port: 81}]}":                                 nil,
		office + "}, {ports: [{port: 80}]}":                               nil,
		office + "}, {from: [{ipBlock: {cidr: 0.0.0.0/0}}]}":              nil,
		"{from: [{podSelector: {}}]}":                                     nil,
	} {
		var got []string
		for _, p := range hiddenClients(&revision.Revision{Config: goldentest.Config(t,
			roundtest.WithPolicies("enforce", roundtest.IngressPolicy(rules)))}) {
			if got = append(got, p.Subject); p.WithSeverity().Critical {
				t.Errorf("%s is critical", p.Subject)
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s: %v, want %v", rules, got, want)
		}
	}
}
