package monitor

import (
	"testing"

	"github.com/poplin-net/poplin/reconciler/linux"
	"github.com/poplin-net/poplin/reconciler/nft"
	"github.com/poplin-net/poplin/schema"
)

func TestFullTablesAreProblems(t *testing.T) {
	affinitySet := nft.AffinityUsage{Family: schema.IPv6, Count: 7, Size: 8}
	if got := describeFullTables(linux.ConntrackUsage{Count: 94, Max: 100}, []nft.AffinityUsage{affinitySet}); len(got) > 0 {
		t.Errorf("tables that are not full: %v", got)
	}
	if got := describeFullTables(linux.ConntrackUsage{}, nil); len(got) > 0 {
		t.Errorf("unknown sizes: %v", got)
	}
	affinitySet.Count = 8
	got := describeFullTables(linux.ConntrackUsage{Count: 96, Max: 100}, []nft.AffinityUsage{affinitySet})
	if len(got) != 2 {
		t.Fatalf("%v", got)
	}
	for i, want := range []string{
		"the connection tracking table has 96 of 100 entries; new connections are dropped when it is full",
		"set affinity of table ip6 poplin is full (8 clients): session affinity does not work for further clients",
	} {
		if got[i].What != want || got[i].Remedy == "" {
			t.Errorf("%+v", got[i])
		}
	}
}
