package report

import (
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/goldentest"
)

func TestUnlistedNode(t *testing.T) {
	withNodes := &revision.Revision{ID: "4f2c9e1", Config: goldentest.Config(t, goldentest.RosterText)}
	var snap round.Snapshot
	snap.Inputs.Node = "gamma"
	snap.Inputs.Containers = []round.Container{{Pod: record.Pod{Namespace: "default", Name: "caddy-gamma"}}}

	got := unlistedNode(withNodes, snap)
	if len(got) != 1 || !got[0].WithSeverity().Critical || !strings.Contains(got[0].What, "4f2c9e1 has no Node gamma") ||
		!strings.Contains(got[0].What, "default/caddy-gamma") ||
		!strings.Contains(got[0].Remedy, "--now poplin-notify poplin poplin-sync-agent && poplin cleanup") {
		t.Errorf("a removed node: %+v", got)
	}

	if got := unlistedNode(&revision.Revision{Config: goldentest.Config(t, goldentest.ClusterText)}, snap); got != nil {
		t.Errorf("without Node documents: %+v", got)
	}

	snap.Inputs.Node = goldentest.Self
	if got := unlistedNode(withNodes, snap); got != nil {
		t.Errorf("a member: %+v", got)
	}
}
