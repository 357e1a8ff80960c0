package alerts

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/internal/notify"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
)

func many(n int, code record.ProblemCode, kind string) (list []record.Problem) {
	for i := range n {
		list = append(list, problem(code, fmt.Sprint(kind, " ", i)))
	}
	return list
}

func TestStandingAlertsHideNoFailure(t *testing.T) {
	for want, fresh := range map[string]record.Problem{
		"node beta": problem("peer-failed", "node beta"),
		"host":      problem("conntrack-full", "host"),
		"route new": problem("route-failing", "route new"),
		"cluster":   problem("route-no-endpoints", "route new"), // only the number of the omitted ones changes
	} {
		f := newFixture(t)
		f.publish(many(maxFeed+1, "route-no-endpoints", "route")...)
		told := f.tell()
		f.publish(append(f.status.Problems, fresh)...)

		feed := f.feed()
		if !slices.ContainsFunc(feed.Alerts, func(a notify.Alert) bool { return a.Problem.Subject == want && !slices.Contains(told, a.ID) }) {
			t.Errorf("%s adds nothing about %s to the feed", fresh.Code, want)
		}

		for _, id := range told[:maxFeed] {
			if !slices.Contains(feed.Omitted, id) && !slices.ContainsFunc(feed.Alerts, func(a notify.Alert) bool { return a.ID == id }) {
				t.Errorf("%s ends another alert", fresh.Code)
			}
		}
	}
}

func TestPeerWithManyAlerts(t *testing.T) {
	f := newFixture(t)
	f.addPeer(t, "beta", slices.Concat(
		many(20, "certificate-missing", "certificate"), many(6, "peer-off-link", "peer"), many(1, "route-unreachable", "route"))...)

	if n := f.Counts(); n["critical"] != 6 || n["certificate-missing"] != 1 || n["route-unreachable"] != 1 {
		t.Errorf("counts %v", n)
	}
	if f.List().Omitted != 19 || len(f.feed().Omitted) != 19 {
		t.Errorf("omitted: %d in the list, %d in the feed", f.List().Omitted, len(f.feed().Omitted))
	}
}

func TestUnsureProblemNeitherBeginsNorEndsAnAlert(t *testing.T) {
	f := newFixture(t)
	list := many(2, "certificate-missing", "certificate")
	f.publish(list[0])
	f.tell()

	list[0].Unsure, list[1].Unsure = true, true
	if got := f.publish(list...).Problems; len(got) != 1 || got[0].Subject != "certificate 0" {
		t.Errorf("published %+v", got)
	}
	f.expect(t, "certificate-missing certificate 0 [alpha]")

	sure := problem("certificate-missing", "certificate 0")
	sure.What = "the real cause"
	if f.addPeer(t, "beta", sure); f.List().Alerts[0].Problem != sure {
		t.Errorf("%+v", f.List())
	}
}

func TestCauseOnTheOtherEndOfAPath(t *testing.T) {
	f := newFixture(t)
	f.addPeer(t, "beta", problem("routing-rule", "host"))
	peer, _ := f.addPeer(t, "gamma", problem("overlay-silent", "peers"))

	peer.Broken = []string{"beta"}
	f.expect(t, "routing-rule host [beta]")

	peer.Broken = []string{"alpha", "beta"}
	f.expect(t, "routing-rule host [beta]", "overlay-silent peers [gamma]")
}

func TestAlertOfALaterRelease(t *testing.T) {
	f := newFixture(t)
	_, member := f.addPeer(t, "beta")
	member.Health.Alerting = &record.Alerting{Problems: []record.Problem{problem("invented", "thing a")}}

	f.expect(t, "invented thing a [beta]")
	if _, hasLabel := f.Counts()["invented"]; hasLabel {
		t.Error("a peer has created a label")
	}
}

func TestWarningOfSeveralNodesIsListedOnce(t *testing.T) {
	f := newFixture(t)
	long := problem("pings-ignored", "host")
	long.What = strings.Repeat("long ", 100)
	f.publish(long)
	peer, member := f.addPeer(t, "beta", long)
	peer.Health = member.Health

	if got := f.List().Others; len(got) != 1 || got[0].Problem != long || !slices.Equal(got[0].Nodes, []string{"alpha", "beta"}) {
		t.Errorf("%+v", got)
	}
}

func TestStartingNodeResolvesNothing(t *testing.T) {
	f := newFixture(t)
	if f.status.Ready = false; !slices.Contains(f.feed().Unheard, "alpha") {
		t.Errorf("%+v", f.feed())
	}
}

func TestRecipientThatMissesMessages(t *testing.T) {
	f := newFixture(t)
	f.notifier.receive(notify.Report{Senders: []record.Sender{{Target: "mail"}}, Incomplete: []string{"mail", "invented"}})
	if got := f.Problems(round.Snapshot{}); len(got) != 1 || got[0].Code != "notify-incomplete" {
		t.Errorf("%+v", got)
	}
}

// A peer has room to publish eight of its nine alerts, but its notifier tells all of them.
func TestAlertsThatAPeerHasToldAreNotCounted(t *testing.T) {
	f := newFixture(t)
	_, member := f.addPeer(t, "beta", many(record.MaxAlertingProblems+1, "certificate-missing", "certificate")...)
	f.notifier.receive(notify.Report{Senders: []record.Sender{{Target: "chat"}}})

	for target, want := range map[string]bool{"chat": false, "mail": true} {
		member.Health.Alerting.Senders = []record.Sender{{Target: target, Delivered: member.Health.Alerting.Omitted}}

		feed := f.feed()
		if got := strings.Contains(fmt.Sprint(feed.Alerts), "1 more"); got != want || len(feed.Omitted) != 1 {
			t.Errorf("told to %s: %+v", target, feed)
		}
	}
}

func TestLostRelaysComeBeforeTheNodesBehindThem(t *testing.T) {
	relays := problem("relay-unreachable", "peers")
	relays.Critical = true

	var c cluster
	c.status.Problems = append(c.status.Problems, relays, problem("peer-failed", "node office"))
	if got, _ := c.alerts(); len(got) != 2 || got[0].Problem.Code != relays.Code {
		t.Errorf("%+v", got)
	}
}
