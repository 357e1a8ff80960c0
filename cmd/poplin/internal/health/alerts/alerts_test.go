package alerts

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/internal/notify"
	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/health/problems"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/overlay/record"
)

// fixture is the node alpha. All nodes run the revision r1.
type fixture struct {
	*Alerts
	status  api.Status
	members peerlist.Snapshot
}

func newFixture(t *testing.T) *fixture {
	f := &fixture{status: api.Status{Node: "alpha", Ready: true, Revision: "r1", Digest: "d1", AppliedDigest: "d1"}}
	f.Alerts = New(Options{
		ConfigDir: t.TempDir(),
		Status:    func() api.Status { return f.status },
		Members:   func() peerlist.Snapshot { return f.members },
	})
	return f
}

// addPeer adds a live peer that has published the problems of its status.
func (f *fixture) addPeer(t *testing.T, name string, problems ...record.Problem) (*api.Peer, *peerlist.Peer) {
	health := record.HealthOf(problems)
	health.Alerting = newFixture(t).publish(problems...)

	f.status.Peers = append(f.status.Peers, api.Peer{Name: name, State: "alive", Revision: "r1", Digest: "d1"})
	f.members.Peers = append(f.members.Peers, peerlist.Peer{Peer: record.Peer{Name: name, Info: record.Info{Health: health}}})
	return &f.status.Peers[len(f.status.Peers)-1], &f.members.Peers[len(f.members.Peers)-1]
}

func (f *fixture) publish(list ...record.Problem) *record.Alerting {
	f.status.Problems = list
	return f.Publish(f.status)
}

// tell makes the notifier of alpha responsible for all that its feed has.
func (f *fixture) tell() (told []record.AlertID) {
	for _, a := range f.feed().Alerts {
		told = append(told, a.ID)
	}
	f.notifier.receive(notify.Report{Senders: []record.Sender{{Target: "ntfy", Delivered: told}}})
	return told
}

func (f *fixture) feed() notify.Feed { return f.read().feed() }

func (f *fixture) expect(t *testing.T, want ...string) {
	t.Helper()
	var got []string
	for _, a := range f.List().Alerts {
		got = append(got, fmt.Sprint(a.Problem.Code, " ", a.Problem.Subject, " ", a.Nodes))
	}
	if !slices.Equal(got, want) {
		t.Errorf("alerts %q\nwant   %q", got, want)
	}
}

func problem(code record.ProblemCode, subject string) record.Problem {
	return record.Problem{Code: code, Subject: subject, What: "it is broken", Remedy: "repair it"}.WithSeverity()
}

func TestEachProblemOfTheClusterOnce(t *testing.T) {
	f := newFixture(t)
	f.status.Problems = []record.Problem{
		problem("revision-blocked", "revision r2"), problem("sync-stale", "documents"), problem("pings-ignored", "host"),
	}
	f.addPeer(t, "beta", problem("conntrack-full", "host"), problem("revision-held-back", "revision r2"), problem("cut-off", "peers"))
	f.addPeer(t, "gamma", problem("conntrack-full", "host"), problem("sync-stale", "documents"), problem("policy-denials", "pod a/b"))

	f.expect(t,
		"sync-stale documents [alpha gamma]",
		"conntrack-full host [beta]",
		"revision-held-back revision r2 [alpha beta]",
		"conntrack-full host [gamma]",
		"policy-denials pod a/b [gamma]")

	if counts := f.Counts(); counts["critical"] != 4 || counts["policy-denials"] != 1 {
		t.Errorf("counts %v", counts)
	}
}

func TestNodesThatDoNotAnswer(t *testing.T) {
	f := newFixture(t)
	peer, member := f.addPeer(t, "failed", problem("conntrack-full", "host"))
	peer.State, member.State = "failed", record.Failed
	member.Health.Alerting.Senders = []record.Sender{{Target: "ntfy"}}

	peer, member = f.addPeer(t, "lost")
	peer.Stopped, member.State = true, record.Failed

	peer, member = f.addPeer(t, "rebooting")
	peer.State, member.State, member.Leaving = "failed", record.Failed, true

	peer, member = f.addPeer(t, "restarting", problem("conntrack-full", "host"))
	peer.Stopped, member.State, member.Stopping = true, record.Alive, true

	f.publish(problem("peer-failed", "node failed"), problem("gossip-lost", "node lost"), problem("peer-failed", "node rebooting"))
	f.expect(t, "peer-failed node failed [failed]", "gossip-lost node lost [lost]", "peer-failed node rebooting [rebooting]")

	feed := f.feed()
	if len(feed.Unheard) != 4 || !feed.Senders["failed"][0].Down || feed.Alerts[0].Planned || !feed.Alerts[2].Planned {
		t.Errorf("feed %+v", feed)
	}
	if notifiers := f.List().Notifiers; len(notifiers) > 0 {
		t.Errorf("the notifier of a failed node counts: %v", notifiers)
	}
}

func TestNoticeWaitsForAllNodes(t *testing.T) {
	for name, hold := range map[string]func(*api.Peer){
		"behind":       func(p *api.Peer) { p.Revision = "r0" },
		"failed":       func(p *api.Peer) { p.State = "failed" },
		"unapplied":    func(p *api.Peer) { p.Unapplied = "a route" },
		"on probation": func(p *api.Peer) { p.Rollout.Phase = record.PhasePassed },
	} {
		f := newFixture(t)
		peer, _ := f.addPeer(t, "beta")
		hasNotice := func() bool {
			return slices.ContainsFunc(f.feed().Alerts, func(a notify.Alert) bool { return a.Notice })
		}

		before := hasNotice()
		if hold(peer); !before || hasNotice() {
			t.Errorf("%s: notice before %t, after %t", name, before, hasNotice())
		}
	}
}

func TestToldAlertsKeepTheirPlace(t *testing.T) {
	f := newFixture(t)
	f.publish(problem("certificate-missing", "certificate z"))
	told := f.feed().Alerts[0].ID
	f.notifier.receive(notify.Report{Senders: []record.Sender{{Target: "ntfy", Delivered: []record.AlertID{told}}}})

	for i := range 2 * maxFeed {
		f.status.Problems = slices.Insert(f.status.Problems, 0, problem("certificate-missing", fmt.Sprint("certificate ", i)))
		f.addPeer(t, fmt.Sprint("node-", i), problem("conntrack-full", "host"))
	}

	alerts := slices.DeleteFunc(f.feed().Alerts, func(a notify.Alert) bool { return a.Notice })
	if len(alerts) != maxFeed+1 || alerts[1].ID != told || !strings.Contains(alerts[maxFeed].Problem.What, "193 more") {
		t.Errorf("%d alerts from %+v to %+v", len(alerts), alerts[0], alerts[len(alerts)-1])
	}
}

func TestOnlyAlertsArePublished(t *testing.T) {
	f := newFixture(t)
	p := problem("sync-stale", "documents")
	if next := f.publish(p, problem("conflict", "host")); len(next.Problems) != 2 {
		t.Errorf("a new problem was not published: %+v", next)
	}
	if last := f.publish(problem("pings-ignored", "host")); last != nil {
		t.Errorf("a node without serious problems publishes %+v", last)
	}
}

func TestSocket(t *testing.T) {
	f := newFixture(t)
	for _, c := range []struct {
		method, path, body string
		want               int
	}{
		{"PUT", notify.ReportPath, `{"senders":[{"target":"mail","failing":true}],"failures":{"mail":"refused"}}`, 200},
		{"PUT", notify.ReportPath, `{"senders":[{"target":"\u001b[2J"}]}`, 400},
		{"PUT", notify.ReportPath, `{"senders":[` + strings.Repeat(`{"target":"a"},`, record.MaxSenders) + `{"target":"a"}]}`, 400},
		{"PUT", notify.ReportPath, `{"failures":{"a":"` + strings.Repeat("x", maxReport) + `"}}`, 400},
		{"GET", notify.FeedPath, "", 200},
		{"POST", "/v1/ack", "", http.StatusNotFound},
	} {
		response := httptest.NewRecorder()
		f.handler().ServeHTTP(response, httptest.NewRequest(c.method, c.path, strings.NewReader(c.body)))
		if response.Code != c.want {
			t.Errorf("%s %s %.40s: status %d, want %d", c.method, c.path, c.body, response.Code, c.want)
		}
	}

	got := f.Problems(round.Snapshot{})
	if len(got) != 1 || got[0].Code != notify.CodeUndelivered || !strings.HasSuffix(got[0].What, "refused") {
		t.Errorf("problems %+v", got)
	}
}

func TestManualAndRulesAgree(t *testing.T) {
	read := func(path string) string {
		content, err := os.ReadFile("../../../../../" + path)
		if err != nil {
			t.Fatal(err)
		}
		return string(content)
	}

	_, section, _ := strings.Cut(read("docs/reference/problems.md"), "| Topic | Codes |")
	section, _, _ = strings.Cut(section, "\n\n")
	documented := []string{"critical"} // the count of all critical problems
	for _, m := range regexp.MustCompile("`([a-z-]+)`").FindAllStringSubmatch(section, -1) {
		documented = append(documented, m[1])
	}

	var counted []string
	for code := range newFixture(t).Counts() {
		counted = append(counted, code)
	}
	if slices.Sort(documented); !slices.Equal(documented, slices.Sorted(slices.Values(counted))) {
		t.Errorf("the manual has %q, the daemon %q", documented, counted)
	}

	// The rule for all codes leaves out only those that have critical rules of their own.
	rules := read("systemd/prometheus/alerts.yaml")
	if !strings.Contains(rules, `poplin_alerts{code!~"critical|peer-failed"}`) {
		t.Error("PoplinAlert leaves out other codes")
	}
	for _, rule := range []string{"Alert", "NotInSync", "Degraded", "RevisionRejected", "PeerDown", "ServiceDown"} {
		severity := regexp.MustCompile(`(?s)alert: Poplin` + rule + `\n.*?severity: (\w+)`).FindStringSubmatch(rules)
		if severity == nil || severity[1] != "critical" {
			t.Errorf("Poplin%s is not critical", rule)
		}
	}
}

func TestPartsOfTwoHostsAreTwoAlerts(t *testing.T) {
	f := newFixture(t)
	drops := record.Problem{Code: "firewall-drops", Subject: "chain in", Critical: true}
	for _, node := range []string{"beta", "gamma"} {
		f.addPeer(t, node, problem("forwarding-off", "link eth0"), drops)
	}
	f.expect(t, "forwarding-off link eth0 [beta]", "firewall-drops chain in [beta]",
		"forwarding-off link eth0 [gamma]", "firewall-drops chain in [gamma]")
}

func TestRemovedNodeDoesNotAccuseTheOthers(t *testing.T) {
	f := newFixture(t)
	told, untold := problem("no-endpoints", "service default/db"), problem("no-endpoints", "service default/web")
	f.publish(told)
	f.tell()

	// It no longer knows the endpoints of the others, so it neither begins nor ends an alert about a Service.
	f.publish(problems.Rank([]record.Problem{told, untold, problem("peer-failed", "node beta"), problem("node-unlisted", "host")})...)
	f.expect(t, "node-unlisted host [alpha]", "no-endpoints service default/db []")
}

func TestNewHostMayWaitForItsCommit(t *testing.T) {
	for applied, want := range map[string]bool{"": true, "d0": false} {
		f := newFixture(t)
		f.status.AppliedDigest = applied
		f.publish(problem("node-unlisted", "host"))

		if got := f.read().feed().Alerts; len(got) != 1 || got[0].Planned != want {
			t.Errorf("after %q: got %+v", applied, got)
		}
	}
}
