package policies

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/internal/health/problems"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/goldentest"
)

// follow starts a round with surveyText after some edits. The denied client is a pod, unless its name is "".
func (b *denialBench) follow(client string, edits ...string) (snap round.Snapshot) {
	snap.Inputs.Revision = &revision.Revision{Config: goldentest.Config(b.t, strings.NewReplacer(edits...).Replace(surveyText))}

	pods := []record.Pod{{Namespace: "shop", Name: "db", Addresses: []netip.Addr{deniedClient.Next()}}}
	if client != "" {
		pods = append(pods, record.Pod{Namespace: "shop", Name: client, Addresses: []netip.Addr{deniedClient}})
	}
	snap.Result.View.Self.Pods = pods

	b.watcher.Prepare(snap.Inputs, snap.Result)
	b.pass(time.Millisecond)
	return snap
}

// retry denies a connection every three minutes, and returns the number of problems before each next attempt.
func (b *denialBench) retry(snap round.Snapshot, attempts int) (counts string) {
	for range attempts {
		b.deny(5432)
		b.pass(3 * time.Minute)
		counts += string(rune('0' + len(problems.SumUp(b.watcher.Problems(snap)))))
	}
	return counts
}

func TestLastingDenials(t *testing.T) {
	runDenialBench(t, func(b *denialBench) {
		snap := b.follow("replica")
		if got := b.retry(snap, 7); got != "0000111" {
			b.t.Fatalf("problems after each attempt: %s", got)
		}

		p := problems.SumUp(b.watcher.Problems(snap))[0]
		if p.Code != "policy-denials" || p.Subject != "pod shop/replica" || p.WithSeverity().Critical ||
			!strings.Contains(p.What, "shop/db (port 5432/tcp") ||
			!strings.Contains(p.Remedy, "--from shop/replica --to 10.244.1.3:5432/tcp") {
			b.t.Errorf("%+v", p)
		}

		b.pass(8 * time.Minute)
		if got := problems.SumUp(b.watcher.Problems(snap)); len(got) > 0 {
			b.t.Errorf("after the last attempt: %+v", got)
		}
		if got := b.retry(snap, 5); got != "00001" {
			b.t.Errorf("after a pause: %s", got)
		}

		if got := b.watcher.Problems(b.follow("replica", "labels: {app: replica}", "labels: {app: web}")); len(got) > 0 {
			b.t.Errorf("although the pod is allowed: %+v", got)
		}
		if got := b.watcher.Problems(b.follow("", "name: replica", "name: another")); len(got) > 0 {
			b.t.Errorf("although the pod is gone: %+v", got)
		}
	})
}

func TestDenialsThatAreNoProblem(t *testing.T) {
	runDenialBench(t, func(b *denialBench) {
		if got := b.retry(b.follow(""), 6); got != "000000" {
			b.t.Errorf("of a client that is no pod: %s", got)
		}
		if got := b.retry(b.follow("replica", ", alerts: {deniedFor: 10m}", ""), 6); got != "000000" {
			b.t.Errorf("without deniedFor: %s", got)
		}
	})
}
