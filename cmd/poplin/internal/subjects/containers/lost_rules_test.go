package containers

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/reconciler/nft"
)

// dockerHost has the files and the rules that LostRules reads.
type dockerHost struct {
	t      *testing.T
	root   string
	daemon *LostRules // nil while it is stopped

	rules     []nft.DockerRule
	origin    string
	serial    int
	hasBridge bool
}

func (h *dockerHost) write(name, content string) {
	path := filepath.Join(h.root, name)
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		h.t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(content), 0o644); err != nil {
		h.t.Fatal(err)
	}
}

// do changes the host, and lets the daemon look at it.
func (h *dockerHost) do(step string) {
	h.serial++

	switch step {
	case "daemon":
		h.daemon = &LostRules{
			read:    func() ([]nft.DockerRule, string) { return slices.Clone(h.rules), h.origin },
			hasLink: func(string) bool { return h.hasBridge },
			root:    h.root, path: filepath.Join(h.root, evidenceFile), log: slog.New(slog.DiscardHandler),
		}
		h.daemon.load()
	case "no-daemon":
		h.daemon = nil
	case "docker":
		h.write("run/docker.pid", fmt.Sprint(h.serial))
		h.write(fmt.Sprintf("proc/%d/stat", h.serial), "")
	case "no-docker":
		_ = os.Remove(filepath.Join(h.root, "run/docker.pid"))
	case "kill":
		_ = os.RemoveAll(filepath.Join(h.root, "proc"))
	case "iptables-false":
		h.write("etc/docker/daemon.json", `{"iptables": false}`)
	case "rules":
		h.rules = []nft.DockerRule{{Chain: "ip nat PREROUTING"}, {Chain: "ip filter FORWARD"}, {Chain: "ip nat POSTROUTING", Bridge: "docker0"}}
		h.origin = fmt.Sprint(h.serial)
		h.hasBridge = true
	case "flush":
		h.rules = nil
		h.origin = ""
	case "flush-filter":
		h.rules = slices.Delete(h.rules, 1, 2)
	case "no-masquerade":
		h.rules = h.rules[:2]
	case "no-bridge":
		h.hasBridge = false
	case "wait":
		<-time.After(settleTime)
	default:
		h.t.Fatalf("unknown step %s", step)
	}

	if h.daemon != nil {
		h.daemon.Problems(round.Snapshot{})
	}
}

func TestLostRules(t *testing.T) {
	const (
		running             = "daemon docker rules wait "
		fine, waits, alarms = "fine", "deployments wait", "alarm"
	)

	for name, test := range map[string]struct{ steps, want string }{
		"complete":                        {running + "wait", fine},
		"just flushed":                    {running + "flush", waits},
		"flushed":                         {running + "flush wait", alarms},
		"flushed right after the start":   {"daemon docker rules flush wait", alarms},
		"one table flushed":               {running + "flush-filter wait", alarms},
		"one chain flushed":               {running + "no-masquerade wait", alarms},
		"Docker is older than the daemon": {"docker rules daemon flush wait", alarms},
		"flushed without a daemon":        {running + "no-daemon flush daemon wait", alarms},
		"the daemon restarts":             {running + "flush wait daemon", alarms},
		"flushed again after the remedy":  {running + "flush wait docker rules flush wait", alarms},
		"flushed after a restart":         {running + "docker rules flush wait", alarms},
		"restored by Docker":              {running + "flush rules wait", fine},
		"restored by the remedy":          {running + "flush wait no-docker docker rules", fine},
		"network removed":                 {running + "no-masquerade no-bridge wait", fine},
		"stopped":                         {running + "no-docker flush wait", fine},
		"stopped after the flush":         {running + "flush wait no-docker", fine},
		"killed":                          {running + "kill flush wait", fine},
		"starts slowly":                   {running + "docker wait flush wait wait", fine},
		"starts without masquerading":     {running + "docker rules no-masquerade wait", fine},
		"never had rules":                 {"daemon docker wait flush wait", fine},
		"restarted without rules":         {running + "flush wait docker wait", fine},
		"leftovers flushed":               {running + "no-docker docker wait flush wait", fine},
		"leftovers from between daemons":  {running + "no-daemon docker daemon wait flush wait", fine},
		"leftovers before any daemon":     {"rules iptables-false docker daemon wait flush wait", fine},
	} {
		synctest.Test(t, func(t *testing.T) {
			h := &dockerHost{t: t, root: t.TempDir()}
			for step := range strings.FieldsSeq(test.steps) {
				h.do(step)
			}

			got := fine
			if h.daemon.Obstacle() != "" {
				got = waits
			}
			if all := h.daemon.Problems(round.Snapshot{}); len(all) > 0 && all[0].WithSeverity().Critical && !all[0].Unsure {
				got = alarms
			}
			if got != test.want {
				t.Errorf("%s: got %s, want %s", name, got, test.want)
			}
		})
	}
}
