package monitor

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/syncstate"
	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/overlay/record"
)

// pair is a node and a peer that has been forgotten.
type pair struct {
	Differences
	docs    revision.State
	verdict record.Verdict
	peer    peerlist.Peer
}

func newPair(t *testing.T) *pair {
	p := &pair{docs: revision.State{Current: &revision.Revision{ID: "main@2222222", Digest: "sha256:2"}}}
	p.verdict.Phase = record.PhaseAdopted

	p.peer.Name = "beta"
	p.peer.State = record.Alive
	p.peer.Info = record.Info{Revision: "main@1111111", Digest: "sha256:1", Release: "0.4.0", Rollout: p.verdict}

	p.ConfigDir = filepath.Join(t.TempDir(), syncstate.Link)
	p.Release = "0.4.0"
	p.Documents = func() revision.State { return p.docs }
	p.Verdict = func() record.Verdict { return p.verdict }
	p.Members = func() peerlist.Snapshot { return peerlist.Snapshot{Peers: []peerlist.Peer{p.peer}} }
	return p
}

// runSync lets the node's documents come from `poplin sync`.
func (p *pair) runSync(t *testing.T, failure string) {
	status, err := json.Marshal(syncstate.Status{Source: "git.example.com:net", StaleAfter: time.Now().Add(time.Hour), Error: failure})
	if err == nil {
		err = os.WriteFile(filepath.Join(filepath.Dir(p.ConfigDir), syncstate.StatusFile), status, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
}

func (p *pair) afterAnHour() []record.Problem {
	now := time.Now()
	p.problemsAt(now)
	return p.problemsAt(now.Add(time.Hour))
}

func TestForgottenHost(t *testing.T) {
	p := newPair(t)
	began := time.Now()

	for _, step := range []struct {
		minute time.Duration
		digest string // of this node
		want   int
	}{
		{0, "sha256:2", 0},
		{2, "sha256:3", 0}, // further pushes do not put the warning off
		{3, "sha256:4", 1},
		{4, "sha256:1", 0},
		{5, "sha256:5", 0},
		{8, "sha256:5", 1},
	} {
		p.docs.Current.Digest = step.digest
		if got := p.problemsAt(began.Add(step.minute * time.Minute)); len(got) != step.want {
			t.Errorf("%+v: got %v", step, got)
		}
	}
}

func TestRemedyFitsTheDelivery(t *testing.T) {
	p := newPair(t)
	got := p.afterAnHour()[0]
	if got.WithSeverity().IsAlert() || !strings.Contains(got.What, "beta has main@1111111") || !strings.Contains(got.Remedy, "rsync") {
		t.Errorf("without an agent: %+v", got)
	}

	p.runSync(t, "")
	if got := p.afterAnHour()[0]; !strings.Contains(got.Remedy, "fetches from git.example.com:net") {
		t.Errorf("with an agent: %+v", got)
	}

	p.peer.Revision = p.docs.Current.ID
	if got := p.afterAnHour()[0]; !strings.Contains(got.What, "both name their revision") {
		t.Errorf("with an outdated .revision: %+v", got)
	}
}

func TestExplainedDifferences(t *testing.T) {
	for name, change := range map[string]func(*pair){
		"same documents":    func(p *pair) { p.peer.Digest = p.docs.Current.Digest },
		"another branch":    func(p *pair) { p.peer.Revision = "canary@1111111" },
		"no documents":      func(p *pair) { p.docs.Current = nil },
		"rejected here":     func(p *pair) { p.docs.Rejected = &api.Rejected{} },
		"held back here":    func(p *pair) { p.docs.Held = &api.HeldBack{} },
		"unreadable here":   func(p *pair) { p.docs.Source.Problem = "missing directory" },
		"probation here":    func(p *pair) { p.verdict.Phase = record.PhaseTrying },
		"blocked here":      func(p *pair) { p.verdict.Phase = record.PhaseReady },
		"no fetch here":     func(p *pair) { p.runSync(t, "timeout") },
		"rejected there":    func(p *pair) { p.peer.Rejected = &record.Rejection{} },
		"held back there":   func(p *pair) { p.peer.Delivery.Held = "why" },
		"refused there":     func(p *pair) { p.peer.Delivery.Refused.Revision = "2222222" },
		"no fetch there":    func(p *pair) { p.peer.Delivery.Failure = "poplin sync has stopped" },
		"unreadable there":  func(p *pair) { p.peer.Health.Worst.Code = "documents-unreadable" },
		"rolled back there": func(p *pair) { p.peer.Rollout.Phase = record.PhaseFailed },
		"failed":            func(p *pair) { p.peer.State = record.Failed },
		"stopped":           func(p *pair) { p.peer.Stopping = true },
		"unverified":        func(p *pair) { p.peer.Unverified = true },
		"external":          func(p *pair) { p.peer.Info = record.Info{} },
		"one commit in two releases": func(p *pair) {
			p.peer.Revision = p.docs.Current.ID
			p.peer.Release = "0.3.0"
		},
	} {
		p := newPair(t)
		change(p)

		if got := p.afterAnHour(); len(got) > 0 {
			t.Errorf("%s: %v", name, got)
		}
	}
}
