package problems

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
)

func problem(code record.ProblemCode, subject string) record.Problem {
	return record.Problem{Code: code, Subject: subject, What: "broken"}.WithSeverity()
}

func TestRemovalHidesItsEffects(t *testing.T) {
	got := SumUp(Rank([]record.Problem{
		{Code: "gossip-source", Critical: true}, {Code: "cut-off", Critical: true}, {Code: "sync-refused", Critical: true},
		{Code: "no-endpoints"}, {Code: "node-unlisted", Critical: true},
	}))
	if len(got) != 2 || got[0].Code != "node-unlisted" || got[1].Code != "sync-refused" {
		t.Errorf("%+v", got)
	}
}

func TestFullDiskIsOneProblem(t *testing.T) {
	if got := SumUp(Rank(slices.Repeat([]record.Problem{problem("state-unsaved", "host")}, 3))); len(got) != 1 {
		t.Errorf("%+v", got)
	}
}

func TestWarningExplainsNothing(t *testing.T) {
	if got := SumUp(Rank([]record.Problem{problem("firewall-drops", "chain a"), problem("overlay-silent", "peers")})); len(got) != 2 {
		t.Errorf("%+v", got)
	}
}

func TestSumUp(t *testing.T) {
	list := []record.Problem{
		problem("peer-failed", "node a"), problem("peer-failed", "node b"), problem("gossip-lost", "node c"),
		problem("no-endpoints", "service n/a"), problem("no-endpoints", "service n/b"),
	}
	for i := range maxListed + 3 {
		list = append(list, problem("certificate-missing", fmt.Sprint("certificate ", i)))
	}

	got := SumUp(list)
	if len(got) != 3+maxListed {
		t.Fatalf("%+v", got)
	}
	for i, want := range map[int]string{
		0: "peers: no answer from a, b:", 1: "peers: gossip with c is lost", 2: "services: services n/a, n/b have",
		2 + maxListed: "certificate 9: broken (and 3 more",
	} {
		if line := got[i].Subject + ": " + got[i].What; !strings.HasPrefix(line, want) {
			t.Errorf("%q, want %q", line, want)
		}
	}

	if got := SumUp([]record.Problem{problem("cut-off", "peers"), list[0]}); len(got) != 1 {
		t.Errorf("cut-off does not sum up the failed nodes: %+v", got)
	}
}

// countingSource has a problem that says how often it was asked.
func countingSource(costly bool) Source {
	calls := 0
	return Source{Costly: costly, Problems: func(round.Snapshot) []record.Problem {
		calls++
		return []record.Problem{{What: fmt.Sprint(calls)}}
	}}
}

func TestProblemCache(t *testing.T) {
	cache := List{Sources: []Source{countingSource(true), countingSource(false)}}
	var snap round.Snapshot
	check := func(what string, got []record.Problem, want string) {
		t.Helper()
		if text := got[0].What + " " + got[1].What; text != want {
			t.Errorf("%s: %s, want %s", what, text, want)
		}
	}

	check("first poll", cache.Read(snap, time.Hour), "1 1")
	check("second poll", cache.Read(snap, time.Hour), "1 2")
	check("full status", cache.Read(snap, 0), "2 3")
	last, _ := cache.Last()
	check("brief status", last, "2 3")

	snap.Inputs.Revision = &revision.Revision{}
	check("new revision", cache.Read(snap, time.Hour), "3 4")
}

func TestCauseComesFirst(t *testing.T) {
	// A problem is its code, then optionally "@" and its peer, and "!" if its producer makes it critical.
	for given, want := range map[string]string{
		"cut-off no-endpoints relay-unreachable!":               "relay-unreachable cut-off no-endpoints",
		"gossip-lost peer-failed relay-unreachable":             "relay-unreachable gossip-lost peer-failed",
		"cut-off relay-unreachable":                             "cut-off relay-unreachable",
		"cut-off relay-unreachable! routing-rule":               "routing-rule cut-off",
		"cut-off relay-unreachable! node-key-differs":           "node-key-differs cut-off",
		"apply-failed cut-off relay-unreachable!":               "apply-failed relay-unreachable cut-off",
		"peer-unverified@a mtu-black-hole@b!":                   "mtu-black-hole peer-unverified",
		"peer-unverified@b mtu-black-hole@a! mtu-black-hole@b!": "mtu-black-hole mtu-black-hole",
	} {
		var list []record.Problem
		for word := range strings.FieldsSeq(given) {
			word, isCritical := strings.CutSuffix(word, "!")
			code, peer, _ := strings.Cut(word, "@")
			list = append(list, record.Problem{Code: record.ProblemCode(code), Subject: "peer " + peer, Critical: isCritical}.WithSeverity())
		}

		var got []string
		for _, p := range SumUp(Rank(list)) {
			got = append(got, string(p.Code))
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s: got %v, want %s", given, got, want)
		}
	}
}

// Producers leave the severity to the collectors. The daemon reads the list also without ranking it.
func TestCollectorsApplySeverity(t *testing.T) {
	produced := []record.Problem{{Code: "no-endpoints"}, {Code: "underlay-down"}, {Code: "firewall-drops", Critical: true}}
	list := List{Sources: []Source{{Problems: func(round.Snapshot) []record.Problem { return produced }}}}

	read := list.Read(round.Snapshot{}, 0)
	last, _ := list.Last()
	for name, got := range map[string][]record.Problem{"Read": read, "Last": last, "Rank": Rank(produced)} {
		if h := record.HealthOf(got); h.Critical != 2 || h.Warnings != 1 {
			t.Errorf("%s returned %+v", name, got)
		}
	}

	if produced[1].Critical {
		t.Error("the slice of the producer was changed")
	}
}
