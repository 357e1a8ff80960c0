package containers

import (
	"cmp"
	"encoding/json"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/nft"
)

const (
	// settleTime is how long Docker's rules must stay as they are before they count. Docker replaces some when it starts or
	// creates a network, and restores all after a reload of firewalld.
	settleTime = 5 * time.Second

	// evidenceFile is in the run directory, so it outlasts the daemon, but no boot.
	evidenceFile = "docker-rules"
)

// LostRules notices that the running Docker lacks rules of iptables that it has had. Docker restores them only when it starts.
// It needs no connection to Docker, so it also works if containers are no pods. It is safe for concurrent use.
type LostRules struct {
	read    func() (rules []nft.DockerRule, origin string)
	hasLink func(name string) bool
	root    string // of /run, /proc and /etc
	path    string
	log     *slog.Logger

	mu       sync.Mutex
	evidence evidence
	rules    []nft.DockerRule // at the last check
	changed  time.Time        // when rules or the instance last changed
	missing  []nft.DockerRule
}

// evidence is what is known of the rules of one start of Docker.
type evidence struct {
	// Instance identifies the start, and is "" while Docker does not run.
	Instance string `json:"instance,omitempty"`
	// Origin is that of the last rules, and Inherited that of the rules which an earlier instance has left.
	Origin    string `json:"origin,omitempty"`
	Inherited string `json:"inherited,omitempty"`

	Had []nft.DockerRule `json:"had,omitempty"`
	// IsSettled says that Had has once stayed the same for settleTime. IsLost says that of missing rules.
	IsSettled bool `json:"isSettled,omitempty"`
	IsLost    bool `json:"isLost,omitempty"`
}

// NewLostRules continues with the evidence of the previous daemon.
func NewLostRules(forward *nft.ForwardRules, runDir string, log *slog.Logger) *LostRules {
	l := &LostRules{read: forward.DockerRules, hasLink: hasLink, root: "/", path: filepath.Join(runDir, evidenceFile), log: log}
	l.load()
	return l
}

// ForgetDockerRules removes the evidence that a daemon has left behind.
func ForgetDockerRules(runDir string) error {
	return durable.Remove(filepath.Join(runDir, evidenceFile))
}

func hasLink(name string) bool {
	_, err := netlink.LinkByName(name)
	return err == nil
}

func (l *LostRules) load() {
	if content, err := os.ReadFile(l.path); err == nil && json.Unmarshal(content, &l.evidence) != nil {
		l.evidence = evidence{}
	}
}

// Problems reports the loss once Docker has had the time to repair it.
func (l *LostRules) Problems(round.Snapshot) []record.Problem {
	missing, isLost := l.check()
	if len(missing) == 0 {
		return nil
	}

	var chains []string
	for _, rule := range missing {
		chains = append(chains, rule.Chain)
	}
	slices.Sort(chains)

	return []record.Problem{{
		Code: "docker-rules-lost", Subject: "docker", Unsure: !isLost,
		What: fmt.Sprintf("Docker has lost its rules (%s), as after a reload of the firewall: its containers may lack their way out, "+
			"their ports or their isolation, and may not start again", strings.Join(slices.Compact(chains), ", ")),
		Remedy: "run `systemctl restart docker`, which stops the containers unless live-restore is on; " +
			"docs/guides/other-firewalls.md shows how to reload a firewall without this loss",
	}}
}

// Obstacle returns what a deployment has to wait for, or "". Unlike the problem, it begins with the loss.
func (l *LostRules) Obstacle() string {
	if missing, _ := l.check(); len(missing) == 0 {
		return ""
	}
	return "Docker, which has lost its firewall rules: run `systemctl restart docker` on that host"
}

// check updates the evidence. While the rules are complete and stay the same, it makes no system call.
func (l *LostRules) check() (missing []nft.DockerRule, isLost bool) {
	l.mu.Lock()
	defer l.mu.Unlock()

	rules, origin := l.read() // before the instance, because Docker writes its PID file before its rules
	before := l.evidence
	hasChanged := l.changed.IsZero() || origin != before.Origin || !slices.Equal(rules, l.rules)
	if !hasChanged && len(l.missing) == 0 && (before.IsSettled || len(before.Had) == 0) {
		return nil, false
	}

	if instance := l.instance(); instance != before.Instance {
		l.evidence = evidence{Instance: instance, Inherited: before.Origin}
		hasChanged = true
	}
	if hasChanged {
		l.changed = time.Now()
	}

	l.rules = rules
	l.evidence.Origin = origin
	l.compare()

	if !reflect.DeepEqual(l.evidence, before) {
		content, _ := json.Marshal(l.evidence) // it has only plain values
		if err := durable.WriteFile(l.path, content, 0o600); err != nil {
			l.log.Warn("cannot note the rules of Docker", "error", err)
		}
	}
	return l.missing, l.evidence.IsLost
}

// compare adds the current rules to the evidence, and finds the missing ones.
func (l *LostRules) compare() {
	e := &l.evidence
	isOwn := e.Instance != "" && e.Origin != "" && e.Origin != e.Inherited
	if len(e.Had) == 0 && (!isOwn || l.disablesIPTables()) {
		l.missing = nil
		return
	}

	// A network takes its rules along. And a Docker that starts may delete those that its bridges had with other settings.
	l.missing = slices.DeleteFunc(slices.Clone(e.Had), func(r nft.DockerRule) bool {
		return slices.Contains(l.rules, r) || (r.Bridge != "" && (!e.IsSettled || !l.hasLink(r.Bridge)))
	})

	isQuiet := time.Since(l.changed) >= settleTime
	e.Had = slices.Concat(l.rules, l.missing)
	e.IsSettled = e.IsSettled || isQuiet
	e.IsLost = len(l.missing) > 0 && (e.IsLost || isQuiet)
}

// instance returns a text that differs for each start of Docker, or "" if it does not run.
func (l *LostRules) instance() string {
	path := filepath.Join(l.root, "run/docker.pid")
	content, errRead := os.ReadFile(path)
	file, errStat := os.Stat(path)

	pid := strings.TrimSpace(string(content))
	_, errProcess := os.Stat(filepath.Join(l.root, "proc", pid, "stat")) // a killed Docker leaves its file
	if pid == "" || cmp.Or(errRead, errStat, errProcess) != nil {
		return ""
	}
	return fmt.Sprint(pid, " ", file.ModTime().UnixNano())
}

// disablesIPTables reports whether Docker's configuration says so. Rules that are older than the first daemon then are leftovers.
func (l *LostRules) disablesIPTables() bool {
	settings := struct{ IPTables bool }{IPTables: true}
	content, _ := os.ReadFile(filepath.Join(l.root, "etc/docker/daemon.json"))

	return json.Unmarshal(content, &settings) == nil && !settings.IPTables
}
