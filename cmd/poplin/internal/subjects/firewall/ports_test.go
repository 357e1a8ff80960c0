package firewall

import (
	"reflect"
	"runtime"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/access"
	"github.com/poplin-net/poplin/schema"
)

// TestDescribeManyPorts checks that a row costs only its own grants, and says the same as with all grants.
func TestDescribeManyPorts(t *testing.T) {
	allocated := func(n uint16) uint64 {
		wide := schema.Ports{Protocol: schema.TCP, PortRange: schema.PortRange{First: 1005, Last: 1010}}
		r := access.Ruleset{Mode: schema.FirewallEnforce}
		r.Grants = []access.Grant{{FromNodes: true, Ports: []schema.Ports{wide, wide}, Reason: "range"}, {FromNodes: true, Reason: "all"}}

		var uses []use
		for i := range n {
			port := access.Port(schema.TCP, 1000+i)
			uses = append(uses, use{port: port})
			r.Grants = append(r.Grants, access.Grant{Everybody: true, Ports: []schema.Ports{port}})
		}

		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		rows := describePorts(uses, r)
		runtime.ReadMemStats(&after)

		for _, row := range rows[:20] {
			if verdict, rules := judge(r, row); verdict != row.Access || !reflect.DeepEqual(rules, row.Rules) {
				t.Errorf("port %d: got %+v, want %v %+v", row.Port, row, verdict, rules)
			}
		}
		return after.TotalAlloc - before.TotalAlloc
	}
	if small, large := allocated(50), allocated(500); large > 15*small {
		t.Errorf("%d bytes for 50 ports, and %d for 500", small, large)
	}
}
