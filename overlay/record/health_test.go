package record

import (
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/poplin-net/poplin/overlay/ledger"
)

func validHead() Head {
	state := ledger.State{Node: "node-1", ID: strings.Repeat("f", ledger.IDLength), Generation: 1, Version: 1}
	return Head{Entry: ledger.Entry{State: state}}
}

func longProblem() Problem {
	long := strings.Repeat("ü&", 400)
	return Problem{Code: ProblemCode(long), Subject: long, What: long, Remedy: long, Critical: true}
}

func TestHealthIsShortened(t *testing.T) {
	h := validHead()
	h.Release, h.Health = strings.Repeat("€", 200), Health{Critical: 1 << 30, Warnings: -1, Worst: longProblem()}
	h.Info = h.Info.Normalize()

	if err := h.check(); err != nil || h.Info.Normalize().Health != h.Health {
		t.Errorf("%v: %+v", err, h.Health)
	}
	for _, text := range []string{h.Health.Worst.Subject, h.Health.Worst.What, h.Health.Worst.Remedy} {
		if !utf8.ValidString(text) || !strings.HasSuffix(text, "…") {
			t.Errorf("shortened to %q", text)
		}
	}
}

func TestHealthOf(t *testing.T) {
	worst := Problem{What: "first", Critical: true}
	if got := HealthOf([]Problem{worst, {What: "a"}, {What: "b"}}); got != (Health{Critical: 1, Warnings: 2, Worst: worst}) {
		t.Errorf("%+v", got)
	}
	if got := HealthOf(nil); got != (Health{}) {
		t.Errorf("without problems: %+v", got)
	}
}

func TestHealthAboveTheLimitsIsRefused(t *testing.T) {
	long := strings.Repeat("x", maxText+1)
	for name, info := range map[string]Info{
		"release":  {Release: long},
		"negative": {Health: Health{Critical: -1}},
		"many":     {Health: Health{Warnings: maxProblems + 1}},
		"code":     {Health: Health{Worst: Problem{Code: ProblemCode(long)}}},
		"subject":  {Health: Health{Worst: Problem{Subject: long}}},
		"what":     {Health: Health{Worst: Problem{What: long}}},
		"remedy":   {Health: Health{Worst: Problem{Remedy: long}}},
	} {
		h := validHead()
		if h.Info = info; h.check() == nil {
			t.Errorf("%s is accepted", name)
		}
	}
}

// TestHealthNeverDelaysPods changes a pod in each step. The receiver gets only the deltas.
func TestHealthNeverDelaysPods(t *testing.T) {
	short, long := HealthOf([]Problem{{Code: "conflict", What: "short"}}), HealthOf([]Problem{longProblem()})
	sent := Record{Head: validHead()}
	received := sent

	for i, step := range []struct {
		health, want Health
		partial      bool
	}{
		{health: short, want: short},
		{health: short, want: short},
		{},
		{health: short, want: short},
		{health: long, want: short, partial: true},
		{health: long, want: short, partial: true},
	} {
		next := sent
		next.Health, next.Pods = step.health, []Pod{{Namespace: "shop", Name: "web", Ready: i%2 == 0}}

		var d Delta
		d, sent = Diff(sent, next)
		message, err := Decode(Encode(d))
		if err != nil || d.Jump {
			t.Fatalf("step %d: %v, %+v", i, err, d)
		}

		received = received.apply(message.(Delta))
		if received.Health != step.want || received.Partial != step.partial ||
			!received.Pods[0].Equal(sent.Pods[0]) || received.Unknown != "" {
			t.Errorf("step %d: %+v", i, received)
		}
		if sent.Health != step.health {
			t.Errorf("step %d: the sender has %+v", i, sent.Health)
		}
	}
}

func TestWithSeverity(t *testing.T) {
	for _, c := range []struct {
		code           ProblemCode
		critical, want bool
	}{
		{"cut-off", false, true},
		{"peer-failed", true, false},
		{"sync-failed", false, false},
		{"sync-failed", true, true},
		{"of-another-release", false, false},
		{"of-another-release", true, true},
	} {
		p := Problem{Code: c.code, Subject: "host", What: "what", Remedy: "remedy", Critical: c.critical}
		want := p
		want.Critical = c.want

		if got := p.WithSeverity(); got != want {
			t.Errorf("%+v became %+v", p, got)
		}
	}
}
