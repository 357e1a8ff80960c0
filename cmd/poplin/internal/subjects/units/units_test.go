package units

import (
	"fmt"
	"log/slog"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/units/systemd"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/parser"
)

const netns = "default_db"

// testUnit is a unit that has started at the time 10. words set its state, its job and its marks.
func testUnit(name, words string) systemd.Unit {
	u := systemd.Unit{Name: name, State: "inactive", Started: 10, HasDrain: true}
	u.Properties = map[string]any{"NetworkNamespacePath": "/run/netns/" + netns}

	for word := range strings.FieldsSeq(words) {
		switch word {
		case "start", "stop", "restart":
			u.Job = word
		case "waiting":
			u.IsWaiting = true
		case "undrained":
			u.HasDrain = false
		case "joins-nothing":
			u.Properties = nil
		default:
			u.State = word
		}
	}
	return u
}

func TestDecide(t *testing.T) {
	present := podState{exists: true, inode: 1, isUp: true, missed: 5}
	replaced := podState{exists: true, inode: 2, isUp: true, missed: 15}
	onHost := podState{exists: true, isOnHost: true, isUp: true}
	suspend := decision{suspend: true, isBusy: true}
	db := []string{"db.service"}

	for name, test := range map[string]struct {
		own, member, dependent string
		state                  podState
		seen                   time.Duration
		want                   decision
	}{
		"it runs":                      {"active", "active", "active", present, 20, decision{}},
		"root has stopped it":          {"active", "", "", present, 20, decision{}},
		"the pod has gone":             {"active", "active", "active", podState{}, 20, suspend},
		"gone, without its own unit":   {"failed", "active", "", podState{}, 20, suspend},
		"gone, and nothing runs":       {"active", "", "", podState{}, 20, suspend},
		"gone, and it is stopping":     {"active stop", "deactivating stop waiting", "", podState{}, 20, decision{waiting: db, isBusy: true}},
		"gone, and a dependent runs":   {"failed", "waiting", "active", podState{}, 20, decision{waiting: db}},
		"started after the round":      {"active", "active", "", podState{}, 5, decision{isBusy: true}},
		"a start waits for the pod":    {"activating start", "start", "", podState{}, 20, decision{isBusy: true}},
		"the namespace is replaced":    {"active", "active", "", replaced, 20, suspend},
		"back, before the stop ends":   {"", "deactivating stop waiting", "", replaced, 20, decision{isBusy: true}},
		"back, while the wait fails":   {"deactivating start", "start waiting", "", present, 20, decision{isBusy: true}},
		"back, without an interface":   {"", "waiting", "", podState{exists: true}, 20, decision{waiting: db}},
		"back":                         {"", "waiting", "waiting", present, 20, decision{resume: []string{"db.service", "app.service"}}},
		"back, after root's stop":      {"", "", "", present, 20, decision{}},
		"lines by hand":                {"active", "active undrained", "active undrained", present, 20, decision{needDrain: db}},
		"lines by hand, and it stops":  {"active", "active stop undrained", "", present, 20, decision{}},
		"in the host's network":        {"active", "active joins-nothing", "", onHost, 20, decision{}},
		"the pod has lost its netns":   {"active", "active", "", onHost, 20, suspend},
		"no return to a pod on a host": {"", "waiting", "", onHost, 20, decision{waiting: db}},
	} {
		own := testUnit(systemd.PodUnit(netns), test.own)
		own.Properties = map[string]any{"ConsistsOf": db}
		affected := []systemd.Unit{testUnit("db.service", test.member), testUnit("app.service", test.dependent)}

		// A pod that is not there for its units also keeps other pods from starting them.
		if test.want.isBusy || test.want.waiting != nil {
			test.want.blocked = []string{"db.service", "app.service"}
		}

		if got := decide(systemd.Pod{Netns: netns, Own: own, Affected: affected}, test.state, test.seen); !reflect.DeepEqual(got, test.want) {
			t.Errorf("%s: %+v, want %+v", name, got, test.want)
		}
	}
}

// inputsWith returns those of a node with one pod.
func inputsWith(t *testing.T, pod string) round.Inputs {
	t.Helper()

	const tree = `--- {apiVersion: poplin/v1alpha1, kind: Cluster, metadata: {name: c},
  spec: {podCIDRs: [10.244.0.0/16], serviceCIDRs: [10.96.0.0/16]}}
--- {apiVersion: poplin/v1alpha1, kind: Node, metadata: {name: a}, spec: {addresses: [192.0.2.1]}}
--- {apiVersion: v1, kind: Pod, metadata: {name: %s}, spec: {nodeName: a}}`

	config, diagnostics := parser.New().ParseSaved([]schema.File{{Path: "all.yaml", Content: fmt.Appendf(nil, tree, pod)}})
	if config == nil {
		t.Fatal(diagnostics)
	}

	in := round.Inputs{Revision: &revision.Revision{Config: config}}
	in.Node = "a"
	return in
}

func TestFileOutlastsItsPod(t *testing.T) {
	rounds := 0
	h := &heldFiles{kick: func() { rounds++ }, pods: map[string]bool{}}
	kept := func(pod string) []string {
		in := inputsWith(t, pod)
		h.addInputs(&in)
		h.prepare(&in)
		return in.KeptFiles
	}

	if got := kept("db"); got != nil {
		t.Errorf("with the pod: %v", got)
	}

	h.release(netns) // a pass that has begun before the pod's return
	if got := kept("other"); !slices.Equal(got, []string{"/run/poplin/pods/default_db/resolv.conf"}) || rounds != 0 {
		t.Errorf("without the pod: %v, after %d rounds", got, rounds)
	}

	h.release(netns)
	if got := kept("other"); got != nil || rounds != 1 {
		t.Errorf("after its units have stopped: %v, after %d rounds", got, rounds)
	}
}

// TestOnlyAMissingNamespaceLeavesUnitsBehind covers the start of a daemon, which must restart no unit.
func TestOnlyAMissingNamespaceLeavesUnitsBehind(t *testing.T) {
	in := inputsWith(t, "db")
	f := newFollower(slog.New(slog.DiscardHandler), &heldFiles{pods: map[string]bool{}})
	for i, step := range []struct {
		namespaces map[string]uint64
		isMissed   bool
	}{
		{map[string]uint64{netns: 1}, false},
		{map[string]uint64{netns: 1}, false},
		{nil, true},
		{map[string]uint64{netns: 1}, false},
		{map[string]uint64{netns: 2}, true},
	} {
		began := systemd.Now()
		before := f.pods[netns].missed
		f.Prepare(in, round.Result{}, step.namespaces)

		if got := f.pods[netns].missed; step.isMissed && got < began || !step.isMissed && got != before {
			t.Errorf("round %d, from %v: missed at %v, and before at %v", i, began, got, before)
		}
	}
}

func TestOnlyAJobDrains(t *testing.T) {
	for words, want := range map[string]bool{
		"active stop": true, "active restart": true, "deactivating restart": true, "reloading stop": true,
		"active": false, "activating restart": false, "activating start": false, "failed stop": false, "deactivating": false,
	} {
		if got := testUnit("db.service", words).IsStopping(); got != want {
			t.Errorf("%s: %v", words, got)
		}
	}
}
