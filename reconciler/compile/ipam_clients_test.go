package compile

import (
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/schema"
)

func TestNewClientTakesNoAddressInUse(t *testing.T) {
	address := []netip.Addr{netip.MustParseAddr("10.244.1.126")}
	subnets := []Subnet{{
		Prefixes: []netip.Prefix{netip.MustParsePrefix("10.244.1.0/24")}, Gateways: []netip.Addr{netip.MustParseAddr("10.244.1.1")},
	}}
	ada, db := schema.Name{Namespace: "default", Name: "ada"}, schema.Name{Namespace: "default", Name: "db"}
	client := &schema.Pod{Meta: schema.Meta{Name: ada}, NodeName: "a", StaticIPs: address, ClientKey: "key"}

	for _, pod := range []*schema.Pod{
		{Meta: schema.Meta{Name: db}, NodeName: "a"},
		{Meta: schema.Meta{Name: db}, NodeName: "a", Engine: "podman", StaticIPs: address},
	} {
		got, problems := Assign(&schema.Config{Pods: []*schema.Pod{client, pod}}, "a", subnets, map[schema.Name][]netip.Addr{db: address}, nil)
		if !slices.Equal(got[db], address) || got[ada] != nil {
			t.Errorf("assigned %v", got)
		}
		if len(problems) != 1 || problems[0].Code != "client-address-taken" || !strings.Contains(problems[0].Remedy, "10.244.1.125") {
			t.Errorf("problems %+v", problems)
		}

		got, problems = Assign(&schema.Config{Pods: []*schema.Pod{client}}, "a", subnets, got, nil)
		if !slices.Equal(got[ada], address) || len(problems) > 0 {
			t.Errorf("after the pod's end: %v, %+v", got, problems)
		}
	}
}
