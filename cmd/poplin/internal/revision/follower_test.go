package revision

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/admission"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/guard"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/parser"
	"github.com/poplin-net/poplin/schema/source"
)

// fixture is a synced directory with its Follower.
type fixture struct {
	t        *testing.T
	dir      string
	state    string
	follower *Follower
}

func newFixture(t *testing.T) *fixture {
	s := &fixture{t: t, dir: t.TempDir(), state: t.TempDir()}
	s.restart()
	return s
}

// restart creates a new Follower, as a daemon does when it starts.
func (s *fixture) restart() {
	s.t.Helper()
	d := NewFollower(slog.New(slog.NewTextHandler(s.t.Output(), nil)), s.state, subjects.Guards)
	d.Restore()
	s.follower = d
}

// writeFiles replaces the directory's content.
func (s *fixture) writeFiles(files map[string]string) {
	s.t.Helper()
	old, err := filepath.Glob(filepath.Join(s.dir, "*"))
	if err != nil {
		s.t.Fatal(err)
	}
	for _, path := range old {
		if err := os.Remove(path); err != nil {
			s.t.Fatal(err)
		}
	}
	for name, content := range files {
		if err := os.WriteFile(filepath.Join(s.dir, name), []byte(content), 0o644); err != nil {
			s.t.Fatal(err)
		}
	}
}

// offer reads the directory and offers the result.
func (s *fixture) offer(revision string) bool {
	s.t.Helper()
	tree, err := source.Read(s.dir)
	if err != nil && !errors.Is(err, source.ErrEmpty) {
		s.t.Fatal(err)
	}
	tree.Revision = revision
	changed := s.follower.Offer(source.Snapshot{Tree: tree, State: source.StateOK})
	s.follower.Save()
	return changed
}

// wantRevisions checks which revisions are current, rejected and held back.
func (s *fixture) wantRevisions(current, rejected, held string) {
	s.t.Helper()
	state := s.follower.State()
	got := [3]string{}
	if state.Current != nil {
		got[0] = state.Current.ID
	}
	if state.Rejected != nil {
		got[1] = state.Rejected.Revision
	}
	if state.Held != nil {
		got[2] = state.Held.Revision
	}
	if want := [3]string{current, rejected, held}; got != want {
		s.t.Errorf("current, rejected, held: %q, want %q", got, want)
	}
}

const clusterText = `apiVersion: poplin/v1alpha1
kind: Cluster
metadata: {name: c%s}
spec: {podCIDRs: [10.244.0.0/16], serviceCIDRs: [10.96.0.0/16]}
`

// files is a tree with a Cluster and some pods.
func files(pods int) map[string]string {
	out := map[string]string{"cluster.yaml": fmt.Sprintf(clusterText, "")}
	for i := range pods {
		out[fmt.Sprintf("pod-%d.yaml", i)] = fmt.Sprintf("apiVersion: v1\nkind: Pod\nmetadata: {name: p%d}\nspec: {nodeName: node-1}\n", i)
	}
	return out
}

func TestAcceptRevision(t *testing.T) {
	s := newFixture(t)
	s.wantRevisions("", "", "")
	s.writeFiles(files(2))
	if !s.offer("r1") {
		t.Error("the first revision changed nothing")
	}
	s.wantRevisions("r1", "", "")
	config := s.follower.Current().Config
	if s.offer("r1") || s.follower.Current().Config != config {
		t.Error("the same revision changed something")
	}
	s.writeFiles(files(3))
	if !s.offer("r2") || len(s.follower.Current().Config.Pods) != 3 {
		t.Error("the second revision changed nothing")
	}
	s.wantRevisions("r2", "", "")
}

func TestRejectInvalidRevision(t *testing.T) {
	s := newFixture(t)
	s.writeFiles(files(2))
	s.offer("r1")
	bad := files(2)
	bad["pod-0.yaml"] = "apiVersion: v1\nkind: Pod\nmetadata: {name: p0}\nspec: {nodeName: node-1, frob: 1}\n"
	s.writeFiles(bad)
	if !s.offer("r2") {
		t.Error("a rejection is not reported as a change")
	}
	s.wantRevisions("r1", "r2", "")
	if got := s.follower.State().Rejected.Diagnostics.FirstError(); !strings.HasPrefix(got, "pod-0.yaml:4: ") {
		t.Errorf("first error: %q", got)
	}
	if s.offer("r2") {
		t.Error("the same rejection is reported as a change again")
	}
	s.restart()
	s.wantRevisions("r1", "", "") // the saved copy, until the directory is read
	s.offer("r2")
	s.wantRevisions("r1", "r2", "")

	s.writeFiles(files(2))
	if !s.offer("r3") {
		t.Error("returning from an invalid revision is not reported as a change")
	}
	s.wantRevisions("r3", "", "")
	s.writeFiles(bad)
	if !s.offer("r4") {
		t.Error("the same invalid content was not rejected again")
	}
	s.wantRevisions("r3", "r4", "")
}

func TestMissingDirectory(t *testing.T) {
	s := newFixture(t)
	s.writeFiles(files(2))
	s.offer("r1")
	if s.follower.Offer(source.Snapshot{State: source.StateMissing, Problem: "gone"}) {
		t.Error("a missing directory changed something")
	}
	s.wantRevisions("r1", "", "")
	if got := s.follower.State().Source.State; got != source.StateMissing {
		t.Errorf("state of the source: %v", got)
	}
}

func TestFilesWithoutDocuments(t *testing.T) {
	s := newFixture(t)
	s.writeFiles(files(2))
	s.offer("r1")
	s.writeFiles(map[string]string{"notes.yaml": "# later\n---\n"})
	if s.offer("r2") {
		t.Error("something changed")
	}
	s.wantRevisions("r1", "", "")
	if got := s.follower.State().Source; got.State != source.StateEmpty || !strings.Contains(got.Problem, "no documents") {
		t.Errorf("state %s, problem %q", got.State, got.Problem)
	}
	pods := files(2)
	delete(pods, "cluster.yaml")
	s.writeFiles(pods)
	s.offer("r3")
	s.wantRevisions("r1", "r3", "")
	if got := s.follower.State().Rejected.Diagnostics.FirstError(); !strings.HasPrefix(got, "no document of kind Cluster") {
		t.Errorf("first error: %q", got)
	}
}

func TestSameContentNewRevision(t *testing.T) {
	s := newFixture(t)
	s.writeFiles(files(2))
	s.offer("r1")
	config := s.follower.Current().Config
	if !s.offer("r2") || s.follower.Current().Config != config {
		t.Error("another commit with the same content must change only the name of the revision")
	}
	s.wantRevisions("r2", "", "")
	s.restart()
	s.wantRevisions("r2", "", "")
}

func TestHoldBackRemovals(t *testing.T) {
	s := newFixture(t)
	s.writeFiles(files(20))
	s.offer("r1")
	s.writeFiles(files(5))
	if !s.offer("r2") {
		t.Error("holding back a revision is not reported as a change")
	}
	s.wantRevisions("r1", "", "r2")
	if s.offer("r2") {
		t.Error("holding back the same revision is reported as a change again")
	}
	if err := s.follower.Acknowledge("r9"); err == nil || !strings.Contains(err.Error(), "r2") {
		t.Errorf("ack of another revision: %v", err)
	}
	s.restart()
	s.wantRevisions("r1", "", "")
	s.offer("r2")
	s.wantRevisions("r1", "", "r2")
	if err := s.follower.Acknowledge("r2"); err != nil {
		t.Fatal(err)
	}
	s.wantRevisions("r2", "", "")
	if err := s.follower.Acknowledge("r2"); err == nil {
		t.Error("ack succeeded with nothing held back")
	}
	s.restart()
	s.wantRevisions("r2", "", "")
}

// TestAcknowledgeByCommit names a revision that is held back as git prints its commit.
func TestAcknowledgeByCommit(t *testing.T) {
	const commit = "88ab01d5c3f9e27a6b40d1f8c2e95a7b3d604f1e"

	for id, isAccepted := range map[string]bool{
		"main@88ab01d": true, commit[:7]: true, commit[:12]: true, commit: true,
		"": false, commit[:6]: false, "88ab01e": false, "main": false, "next@88ab01d": false,
	} {
		s := newFixture(t)
		s.writeFiles(files(20))
		s.offer("r1")

		s.writeFiles(files(5))
		tree, err := source.Read(s.dir)
		if err != nil {
			t.Fatal(err)
		}
		tree.Branch, tree.Revision = "main", commit
		s.follower.Offer(source.Snapshot{Tree: tree, State: source.StateOK})

		if err := s.follower.Acknowledge(id); (err == nil) != isAccepted {
			t.Errorf("ack %q: %v", id, err)
		}
		if isAccepted {
			s.wantRevisions("main@88ab01d", "", "")
		} else {
			s.wantRevisions("r1", "", "main@88ab01d")
		}
	}
}

func TestHeldRevisionIsSuperseded(t *testing.T) {
	s := newFixture(t)
	s.writeFiles(files(20))
	s.offer("r1")
	s.writeFiles(files(5))
	s.offer("r2")
	s.writeFiles(files(20))
	s.offer("r3")
	s.wantRevisions("r3", "", "") // the same documents as r1
	s.writeFiles(files(5))
	s.offer("r4")
	bad := files(5)
	bad["cluster.yaml"] = "kind: Cluster\n"
	s.writeFiles(bad)
	s.offer("r5")
	s.wantRevisions("r3", "r5", "") // invalid now
	s.writeFiles(files(19))
	s.offer("r6")
	s.wantRevisions("r6", "", "")
}

func TestTypoInListIsHeldBack(t *testing.T) {
	s := newFixture(t)
	push := func(revision string, pods int, port string) {
		tree := files(pods)
		tree["list.yaml"] = "apiVersion: v1\nkind: ServiceList\nitems: [{metadata: {name: a}, spec: {ports: [{port: " + port + "}]}}]\n"
		s.writeFiles(tree)
		s.offer(revision)
	}

	// A list that was never in use restricts nothing.
	push("r1", 2, "99999")
	push("r2", 1, "99999")
	push("r3", 1, "88888")
	s.wantRevisions("r3", "", "")

	push("r4", 1, "80")
	push("r5", 1, "77777")
	s.wantRevisions("r4", "", "r5")
	if reason := s.follower.State().Held.Reason; !strings.Contains(reason, "Service default/a") || !strings.Contains(reason, "list.yaml:3") {
		t.Errorf("the reason is %q", reason)
	}
}

func TestRejectAnotherCluster(t *testing.T) {
	s := newFixture(t)
	s.writeFiles(files(1))
	s.offer("r1")
	other := files(1)
	other["cluster.yaml"] = fmt.Sprintf(clusterText, "-other")
	s.writeFiles(other)
	s.offer("r2")
	s.wantRevisions("r1", "r2", "")
	if got := s.follower.State().Rejected.Diagnostics.FirstError(); !strings.Contains(got, "poplin cleanup") {
		t.Errorf("the error has no remedy: %q", got)
	}
}

func TestCorruptCopy(t *testing.T) {
	s := newFixture(t)
	s.writeFiles(files(1))
	s.offer("r1")
	path := durable.Documents.In(s.state)
	if err := os.WriteFile(path, []byte("not JSON"), 0o600); err != nil {
		t.Fatal(err)
	}
	s.restart()
	s.wantRevisions("", "", "")
	if s.follower.State().Problem == "" {
		t.Error("no problem is reported")
	}
	s.offer("r1")
	s.wantRevisions("r1", "", "")
	if problem := s.follower.State().Problem; problem != "" {
		t.Errorf("the problem remains: %s", problem)
	}
	s.restart()
	s.wantRevisions("r1", "", "")
}

// TestDamagedCopy truncates the copy and changes single bytes. The documents must
// be the saved ones, or the damage is reported.
func TestDamagedCopy(t *testing.T) {
	s := newFixture(t)
	s.writeFiles(files(1))
	s.offer("r1")
	want := s.follower.Current().Digest
	path := durable.Documents.In(s.state)
	whole, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	check := func(what string, at int, content []byte) {
		t.Helper()
		if err := os.WriteFile(path, content, 0o600); err != nil {
			t.Fatal(err)
		}
		s.follower.current, s.follower.copyProblem = nil, ""
		s.follower.Restore()
		if state := s.follower.State(); (state.Current == nil) == (state.Problem == "") || state.Current != nil && state.Current.Digest != want {
			t.Fatalf("%s at %d: %+v", what, at, state)
		}
	}
	for at := 0; at < len(whole)-1; at += 97 {
		check("cut", at, whole[:at])
	}
	for at := 0; at < len(whole); at += 37 {
		changed := slices.Clone(whole)
		changed[at] ^= 0x55
		check("changed", at, changed)
	}
}

// TestSameCopyNotWritten checks that a restarted follower does not write the
// version that is already on disk.
func TestSameCopyNotWritten(t *testing.T) {
	s := newFixture(t)
	s.writeFiles(files(1))
	s.offer("r1")
	stat := func() os.FileInfo {
		info, err := os.Stat(durable.Documents.In(s.state))
		if err != nil {
			t.Fatal(err)
		}
		return info
	}
	first := stat()
	s.restart()
	s.offer("r1")
	if !os.SameFile(first, stat()) {
		t.Error("the same version was written again")
	}
	s.offer("r2")
	if os.SameFile(first, stat()) {
		t.Error("another revision was not written")
	}
}

func TestGuard(t *testing.T) {
	parse := func(count int, spec, annotation string) *schema.Config {
		tree := files(count)
		tree["cluster.yaml"] = fmt.Sprintf("apiVersion: poplin/v1alpha1\nkind: Cluster\nmetadata: {name: c, annotations: {%s}}\nspec: {podCIDRs: [10.244.0.0/16], serviceCIDRs: [10.96.0.0/16]%s}\n", annotation, spec)
		return configOf(t, tree)
	}
	for _, c := range []struct {
		name          string
		before, after int
		spec          string
		annotation    string // of the next revision
		held          bool
	}{
		{"nothing removed", 20, 20, "", "", false},
		{"documents added", 5, 20, "", "", false},
		{"half removed", 20, 10, "", "", false},
		{"more than half removed", 20, 9, "", "", true},
		{"five removed", 5, 0, "", "", false},
		{"five removed, lower limit", 20, 15, ", removalLimit: 0", "", false},
		{"six removed, lower limit", 20, 14, ", removalLimit: 0", "", true},
		{"a number", 20, 13, ", removalLimit: 7", "", false},
		{"more than the number", 20, 12, ", removalLimit: 7", "", true},
		{"a percentage", 20, 4, ", removalLimit: 80%", "", false},
		{"allowed by annotation", 20, 1, "", `poplin/allow-removal: "19"`, false},
		{"more than the annotation allows", 20, 1, "", `poplin/allow-removal: "18"`, true},
	} {
		reason := reasonFor(parse(c.before, c.spec, ""), parse(c.after, c.spec, c.annotation))
		if (reason != "") != c.held {
			t.Errorf("%s: %q", c.name, reason)
		}
	}
	same := `poplin/allow-removal: "19"`
	if reasonFor(parse(20, "", same), parse(1, "", same)) == "" {
		t.Error("an annotation from an earlier revision still allows removals")
	}
}

func TestGuardCountsEveryKind(t *testing.T) {
	before := configOf(t, map[string]string{"all.yaml": fmt.Sprintf(clusterText, "") + `---
apiVersion: poplin/v1alpha1
kind: Node
metadata: {name: a, labels: {rack: a}}
spec: {addresses: [192.0.2.1]}
---
apiVersion: poplin/v1alpha1
kind: Node
metadata: {name: b, labels: {rack: a}}
spec: {addresses: [192.0.2.2]}
---
apiVersion: poplin/v1alpha1
kind: Subnet
metadata: {name: a}
spec: {cidrs: [10.244.1.0/24], node: a}
---
apiVersion: v1
kind: Pod
metadata: {name: a}
spec: {nodeSelector: {rack: a}}
---
apiVersion: v1
kind: Service
metadata: {name: a}
spec: {ports: [{port: 80}]}
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: a, labels: {kubernetes.io/service-name: a}}
addressType: IPv4
ports: [{port: 80}]
endpoints: [{addresses: [198.51.100.1]}]
`})
	reason := reasonFor(before, configOf(t, map[string]string{"all.yaml": fmt.Sprintf(clusterText, "")}))
	if !strings.Contains(reason, "removes 7 of 7 documents") {
		t.Errorf("held back: %q", reason)
	}
}

func configOf(t *testing.T, files map[string]string) *schema.Config {
	t.Helper()
	parser := parser.New()
	var list []schema.File
	for path, content := range files {
		list = append(list, schema.File{Path: path, Content: []byte(content)})
	}
	slices.SortFunc(list, func(a, b schema.File) int { return strings.Compare(a.Path, b.Path) })
	config, diagnostics := parser.Parse(list)
	if config == nil {
		t.Fatalf("%+v", diagnostics)
	}
	return config
}

// service is a NodePort service in the namespace apps.
func service(name, port string) string {
	return "apiVersion: v1\nkind: Service\nmetadata: {name: " + name + ", namespace: apps}\nspec: {type: NodePort, ports: [{" + port + "}]}\n"
}

// TestAutomaticNumbersInUse adds a service that prefers the node port of another
// one. The revision is held back until a document keeps the port.
func TestAutomaticNumbersInUse(t *testing.T) {
	s := newFixture(t)
	tree := files(0)
	tree["wiki.yaml"] = service("wiki-proxy", "port: 80")
	s.writeFiles(tree)
	s.offer("r1")
	s.wantRevisions("r1", "", "")
	tree["prom.yaml"] = service("prom-admin", "port: 80")
	s.writeFiles(tree)
	s.offer("r2")
	s.wantRevisions("r1", "", "r2")
	if reason := s.follower.State().Held.Reason; !strings.Contains(reason, "add `nodePort: 32642` to keep it") {
		t.Error(reason)
	}
	tree["wiki.yaml"] = service("wiki-proxy", "port: 80, nodePort: 32642")
	s.writeFiles(tree)
	s.offer("r3")
	s.wantRevisions("r3", "", "")
}

// TestLastNodeIsHeldBack removes the file with all Node documents.
func TestLastNodeIsHeldBack(t *testing.T) {
	s := newFixture(t)
	tree := files(1)
	tree["nodes.yaml"] = "apiVersion: poplin/v1alpha1\nkind: Node\nmetadata: {name: node-1}\nspec: {addresses: [192.0.2.1]}\n"
	s.writeFiles(tree)
	s.offer("r1")
	delete(tree, "nodes.yaml")
	s.writeFiles(tree)
	s.offer("r2")
	s.wantRevisions("r1", "", "r2")
}

// TestCatchUp removes documents in two steps while a node is off. The node
// follows its peers, but holds back what is new for them, too.
func TestCatchUp(t *testing.T) {
	s := newFixture(t)
	s.writeFiles(files(26))
	s.offer("r1")
	s.writeFiles(files(12))
	s.restart()
	s.offer("r3")
	s.wantRevisions("r1", "", "r3")
	digest := s.follower.held.next.Digest
	s.follower.CatchUp([]string{digest, "other"})
	s.wantRevisions("r1", "", "r3")
	s.follower.CatchUp([]string{digest, "other", digest})
	s.wantRevisions("r3", "", "")
	s.writeFiles(files(1))
	s.offer("r4")
	s.follower.CatchUp([]string{s.follower.held.next.Digest})
	s.wantRevisions("r3", "", "r4")
}

// TestHistoryIsSavedAfterAFailure checks that a revert is recognized after a restart, although one write has failed.
func TestHistoryIsSavedAfterAFailure(t *testing.T) {
	s := newFixture(t)
	s.push("small", files(1))

	path := durable.History.In(s.state)
	if err := errors.Join(os.Remove(path), os.MkdirAll(filepath.Join(path, "in the way"), 0o700)); err != nil {
		t.Fatal(err)
	}
	s.push("large", files(20))
	if !s.follower.Unsaved() {
		t.Error("the history counts as saved")
	}

	if err := os.RemoveAll(path); err != nil {
		t.Fatal(err)
	}
	s.follower.Save()

	s.restart()
	s.push("revert", files(1))
	s.wantRevisions("revert", "", "")
}

// reasonFor returns why a node without a history holds a step back.
func reasonFor(before, after *schema.Config) string {
	return admission.Check(subjects.Guards, nil, admission.Documents{Config: before}, admission.Documents{Config: after}).String()
}

// hostGuard returns a check of the host that has one guard.
func hostGuard(check func(current, next *schema.Config) string) func(current, next *schema.Config) guard.Reasons {
	return func(current, next *schema.Config) guard.Reasons {
		return guard.All(guard.Step{}, guard.Guard{Kind: guard.Host, Check: func(guard.Step) string { return check(current, next) }})
	}
}
