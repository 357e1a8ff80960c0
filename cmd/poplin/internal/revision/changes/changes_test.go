//gate:norace The package has no goroutines.

package changes

import (
	"slices"
	"testing"

	"github.com/poplin-net/poplin/schema"
)

func TestPolicies(t *testing.T) {
	policy := func(name string, line int) *schema.NetworkPolicy {
		return &schema.NetworkPolicy{
			Meta:    schema.Meta{Name: schema.Name{Namespace: "shop", Name: name}},
			Ingress: schema.PolicyRules{Isolates: true, Rules: []schema.PolicyRule{{Place: schema.Place{Line: line}}}},
		}
	}
	config := func(mode schema.PolicyMode, policies ...*schema.NetworkPolicy) *schema.Config {
		return &schema.Config{Cluster: &schema.Cluster{NetworkPolicy: mode}, Policies: policies}
	}

	closed := policy("b", 1)
	closed.Ingress.Rules = nil
	before := config(schema.PolicyEnforce, policy("a", 1), policy("b", 1))

	for _, c := range []struct {
		after *schema.Config
		want  []string
	}{
		{config(schema.PolicyEnforce, policy("a", 7), policy("b", 9)), nil},
		{config(schema.PolicyOff), []string{"networkPolicy: off instead of enforce"}},
		{config("", policy("a", 1)), []string{"removal of NetworkPolicy shop/b"}},
		{config(schema.PolicyAudit, closed, policy("c", 1)), []string{
			"networkPolicy: audit instead of enforce",
			"new NetworkPolicy shop/c", "change of NetworkPolicy shop/b", "removal of NetworkPolicy shop/a",
		}},
	} {
		if got := Policies(before, c.after); !slices.Equal(got, c.want) {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
}
