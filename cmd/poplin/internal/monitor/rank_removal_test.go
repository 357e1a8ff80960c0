package monitor

import (
	"testing"

	"github.com/poplin-net/poplin/reconciler/view"
)

func TestRemovalHidesItsEffects(t *testing.T) {
	got := Rank([]view.Problem{
		{Code: "gossip-source", Critical: true}, {Code: "cut-off", Critical: true}, {Code: "sync-refused", Critical: true},
		{Code: "no-endpoints"}, {Code: codeNodeUnlisted, Critical: true},
	})
	if len(got) != 2 || got[0].Code != codeNodeUnlisted || got[1].Code != "sync-refused" {
		t.Errorf("%+v", got)
	}
}
