package cli

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/plan"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/validate"
	nodeplan "github.com/poplin-net/poplin/cmd/poplin/internal/plan"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/ledger"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/source"
)

// inClone changes into a new repository whose first commit has the documents of examples/ci in network.
func inClone(t *testing.T) {
	t.Helper()
	dir := t.TempDir()
	must(t, os.CopyFS(filepath.Join(dir, "network"), os.DirFS(filepath.Join(repository, "examples", "ci", "documents"))))
	t.Chdir(dir)

	t.Setenv("GIT_CONFIG_GLOBAL", os.DevNull)
	t.Setenv("GIT_CONFIG_NOSYSTEM", "1")
	sh(t, "git init -q -b main; git config user.name test; git config user.email test@example.com; git add --all; git commit -qm first")
}

func sh(t *testing.T, script string) {
	t.Helper()
	if out, err := exec.Command("sh", "-ec", script).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", script, err, out)
	}
}

// expect runs a command line, and checks its exit code and that its output matches each expression.
func expect(t *testing.T, line string, want int, expressions ...string) string {
	t.Helper()
	code, stdout, stderr := command(t, strings.Fields(line)...)
	if code != want {
		t.Errorf("%s: exit code %d, want %d\n%s%s", line, code, want, stdout, stderr)
	}

	for _, re := range expressions {
		if !regexp.MustCompile("(?m)" + re).MatchString(stdout + stderr) {
			t.Errorf("%s: no match for %s in\n%s%s", line, re, stdout, stderr)
		}
	}
	return stdout
}

const (
	changePort  = "sed -i 's/port: 80,/port: 81,/' network/web.yaml"
	addPort     = "sed -i 's/{port: 80,/{name: b, port: 81, targetPort: 8080}, {name: a, port: 80,/' network/web.yaml"
	commitEdits = "; git add --all; git commit -qm edit"
)

func TestPlanBaseExitCodes(t *testing.T) {
	inClone(t)
	expect(t, "plan --base HEAD network", 0, `^No changes from \w{7} to `, "^Note: without --state, containers and the hosts are not known")

	sh(t, addPort)
	expect(t, "plan --base HEAD network", 1, "^Nodes apply this revision at once", `^default/web now answers on 10.96.0.80:81$`, `\+edits\.$`)
	expect(t, "plan --base HEAD --fail-on warning network", 0)

	sh(t, "sed -i 's/backend: vxlan/backend: udp/' network/cluster.yaml")
	expect(t, "plan --base HEAD --fail-on warning network", 1)
	expect(t, "plan --base HEAD --fail-on harmful network", 0)

	sh(t, changePort+"; sed -i 's/name: b, port: 81/name: b, port: 82/' network/web.yaml")
	expect(t, "plan --base HEAD --fail-on harmful -o json network", 1, `no longer answers on 10.96.0.80:80",\s+"severity": "harmful"`)
	expect(t, "plan --base HEAD --fail-on harmful --exit-code=false network", 0)

	sh(t, "sed -i 's/name: reviewed/name: other/' network/cluster.yaml")
	expect(t, "plan --base HEAD network", 3, `belongs to cluster "reviewed"`)

	sh(t, "echo 'kind: [' >network/web.yaml")
	expect(t, "plan --base HEAD -o markdown network", 3, "^### Poplin: nodes would reject", "^- `web.yaml:")
	expect(t, "plan --base HEAD -o json network", 3, `\A{\s+"apiVersion": .*\s+"kind": "Validation",\s+"valid": false`)
}

func TestPlanBaseComparesTwoClusters(t *testing.T) {
	inClone(t)
	sh(t, "cp -r network staging; sed -i 's/name: reviewed/name: staging/' staging/cluster.yaml; "+changePort)

	out := expect(t, "plan --base network staging --fail-on harmful", 1,
		"^the documents are of the cluster staging, so the nodes of reviewed reject them", "no longer answers on 10.96.0.80:81")
	if strings.Contains(out, "cleanup") || strings.Contains(out, "Nodes apply") {
		t.Errorf("got\n%s", out)
	}
}

func TestValidateCountsPoliciesBesideErrors(t *testing.T) {
	inClone(t)
	sh(t, "sed -i /networkPolicy:/d network/cluster.yaml; echo 'kind: [' >network/bad.yaml; echo '{apiVersion: networking.k8s.io/v1, "+
		"kind: NetworkPolicy, metadata: {name: closed}, spec: {podSelector: {}}}' >network/policy.yaml")

	if out := expect(t, "validate network", 3, "1 NetworkPolicy"); strings.Contains(out, "ignored") {
		t.Errorf("got\n%s", out)
	}
}

func TestPlanBaseFindsTheBase(t *testing.T) {
	inClone(t)
	sh(t, "cp -r network copy; cp -r network main; mkdir empty; "+changePort)

	for _, base := range []string{"copy", "./main", "main^0", "HEAD"} {
		expect(t, "plan network --base "+base, 1, "no longer answers on 10.96.0.80:80")
	}
	expect(t, "plan network --base main", 4, "both a directory and a commit")
	expect(t, "plan network --base nowhere", 4, "--base nowhere: there is no such directory or commit")
	expect(t, "plan network --base=--all", 4, "no such directory or commit")
	expect(t, "plan --base HEAD", 2, "needs a commit or a directory, and DIR")
	expect(t, "plan network --base=", 2, "needs a commit or a directory")

	// The first documents take nothing away.
	expect(t, "plan network --base empty --fail-on harmful", 0, "^Services: 1 added", "from no documents to ")
	expect(t, "plan copy --base HEAD --fail-on warning", 1, "^the base has no documents at this path")

	// The commit is read as hosts get it, without the attributes of git.
	sh(t, "rm -r copy main; echo 'web.yaml export-ignore' >network/.gitattributes"+commitEdits)
	t.Chdir("network")
	expect(t, "plan . --base HEAD", 0)
	expect(t, "plan . --base HEAD^", 1, "no longer answers on 10.96.0.80:80")

	sh(t, "git worktree add -q ../other HEAD^")
	expect(t, "plan ../other/network --base main", 1, "^Note: main has commits that the checkout lacks")
}

func TestPlanBaseThatNodesReject(t *testing.T) {
	inClone(t)
	sh(t, "echo 'kind: [' >network/bad.yaml; cp -r network ../invalid"+commitEdits+"; rm network/bad.yaml; "+changePort)

	expect(t, "plan --base HEAD network", 1, "no longer answers", `^Note: nodes reject \w{7}, so the plan starts from the last commit`)
	expect(t, "plan --base ../invalid network", 4, "nodes reject these documents, .*bad.yaml")
}

func TestPlanBaseAfterRenamedCluster(t *testing.T) {
	inClone(t)
	sh(t, "sed -i 's/name: reviewed/name: typo/' network/cluster.yaml"+commitEdits+"; git revert --no-edit HEAD")

	expect(t, "plan --base HEAD^ network", 0, "^No changes", "^Note: nodes reject ")
}

// TestPlanBaseOmitsWhatHostsLack checks that documents which stay in the clone, but leave the commit, count as removed.
func TestPlanBaseOmitsWhatHostsLack(t *testing.T) {
	for name, script := range map[string]string{
		"ignored": "git rm -q --cached network/web.yaml; echo web.yaml >.gitignore",
		"submodule": `git init -q network/shared; mv network/web.yaml network/shared; git -C network/shared add --all
			git -C network/shared -c user.name=test -c user.email=test@example.com commit -qm first`,
	} {
		t.Run(name, func(t *testing.T) {
			inClone(t)
			sh(t, script+commitEdits)

			expect(t, "plan --base HEAD^ --fail-on harmful -o json network", 1, "Services: 1 removed", `^ +"\S+: .*hosts do not get`)
			expect(t, "plan --base HEAD network", 0)
		})
	}
}

func TestPlanOfRefusedDirectory(t *testing.T) {
	inClone(t)
	sh(t, "ln -s nowhere network/link.yaml")

	expect(t, "plan --base HEAD -o json network", 3, `"valid": false`, `"message": ".*link.yaml`)
	expect(t, "plan --base HEAD -o markdown network", 3, "^- `.*link.yaml")
}

func TestPlanBaseKnowsReverts(t *testing.T) {
	inClone(t)
	sh(t, `for i in $(seq 9); do echo "--- {apiVersion: v1, kind: Service, metadata: {name: s$i}, spec: {ports: [{port: 80}]}}"; done \
		>network/more.yaml`+commitEdits+"; "+addPort+commitEdits+"; cp -r network ../copy; rm network/more.yaml")

	expect(t, "plan --base HEAD network", 1, "^Nodes apply this revision at once", "^Note: the change undoes a recent commit")
	out := expect(t, "plan --base ../copy network", 1, "^This revision will be held back: it removes 9 of 13 documents")
	if strings.Contains(out, "at once") {
		t.Error(out)
	}
}

func TestPlanBaseNotesNewWarnings(t *testing.T) {
	inClone(t)
	sh(t, "sed -i 's/selector: {app: web}/selector: {app: wbe}/' network/web.yaml")
	expect(t, "plan --base HEAD network", 1, `^Note: web.yaml:\d+:\d+: .*selector`)

	sh(t, "true"+commitEdits+"; sed -i '1i # moves all lines' network/web.yaml")
	if out := expect(t, "plan --base HEAD network", 0); strings.Contains(out, "selector") {
		t.Error(out)
	}
}

// TestPlanBaseInHook checks that the variables which git gives its hooks do not move the path of the documents.
func TestPlanBaseInHook(t *testing.T) {
	inClone(t)
	gitDir, err := filepath.Abs(".git")
	must(t, err)

	t.Setenv("GIT_DIR", gitDir)
	expect(t, "plan --base HEAD network", 0, "^No changes")
}

func TestPlanMarkdownNamesMissingFiles(t *testing.T) {
	inClone(t)
	sh(t, "echo '{apiVersion: v1, kind: Pod, metadata: {name: new}, spec: {nodeName: beta}}' >network/new.yaml")
	expect(t, "plan --base HEAD -o markdown network", 1, "^- `new.yaml: git does not track this file")
}

// TestPlanOnOtherMachine checks that a laptop gets no plan for a node that it is not.
func TestPlanOnOtherMachine(t *testing.T) {
	inClone(t)
	plan := "plan --run-dir=nowhere --state-dir=nowhere "

	if out := expect(t, plan+"network", 2, "is no node of these documents", "--base", "--state"); out != "" {
		t.Error(out)
	}
	expect(t, plan+"--config=nowhere", 4, "nowhere does not exist", "--base")

	sh(t,
		"cp -r network open; sed -i '/^---/,$d' open/cluster.yaml; cp -r network own; sed -i s/beta/"+cmdutil.DefaultNode()+"/ own/cluster.yaml")
	for _, args := range []string{"network --node gamma", "open", "own"} {
		if _, _, stderr := command(t, strings.Fields(plan+args)...); strings.Contains(stderr, "is no node") {
			t.Errorf("%s: %s", args, stderr)
		}
	}
}

// writeState saves the state of alpha, which follows the documents in network and has a container with the label app=db.
func writeState(t *testing.T, written time.Time, log ...api.HistoryEntry) {
	t.Helper()
	tree, err := source.Read("network")
	must(t, err)

	in := round.Inputs{Gossip: true, Host: compile.Host{Node: "alpha", RunDir: "/run/poplin"}}
	in.Underlay = compile.Underlay{Link: "eth0", Addresses: []netip.Addr{netip.MustParseAddr("192.0.2.1")}, MTU: 1500}
	in.Members.Joined = true
	in.Members.Claims = []ledger.ClaimStatus{{Prefix: netip.MustParsePrefix("10.244.1.0/24"), Stage: ledger.Confirmed}}
	in.Containers = []round.Container{{Pod: record.Pod{
		Namespace: "default", Name: "db-alpha", Engine: "cni", Labels: map[string]string{"app": "db"},
	}}}

	text, err := json.Marshal(nodeplan.State{
		APIVersion: api.APIVersion, Kind: "State", Time: written, Inputs: in, History: log,
		Documents: api.Tree{Revision: tree.Label(), Digest: tree.Digest, Files: tree.Files},
	})
	must(t, err)
	must(t, os.WriteFile("state.json", text, 0o644))
}

func TestPlanBaseWithState(t *testing.T) {
	inClone(t)
	sh(t, `sed -i 's/^  overlay/  runtimePods: [cni]\n&/' network/cluster.yaml`)
	writeState(t, time.Now().Add(-72*time.Hour))

	// The base is newer than the state, and that is no part of the change.
	sh(t, `echo '{apiVersion: v1, kind: Service, metadata: {name: db}, spec: {selector: {app: db}, ports: [{port: 5432}]}}' >network/db.yaml
		echo '{apiVersion: v1, kind: Pod, metadata: {name: new}, spec: {nodeName: alpha}}' >network/new.yaml; `+changePort+commitEdits)
	expect(t, "plan --base HEAD --state state.json network", 0, "^No changes", "^Note: the state of alpha is 3 d old")

	sh(t, "sed -i 's/app: db/app: bd/' network/db.yaml")
	expect(t, "plan --base HEAD --fail-on harmful network", 0, "^default/db has endpoints only if containers match its new selector app=bd")
	expect(t, "plan --base HEAD --fail-on harmful --state state.json network", 1,
		"^Nodes apply this revision at once", "^default/db loses all its endpoints", `^On alpha: 0 to add, 1 to change, \d to delete`)
	expect(t, "plan --base HEAD --state state.json -v network", 1, `^  - element .* 5432 `)

	// No node publishes the pods of beta in the state.
	sh(t, "git checkout network; sed -i s/alpha/beta/ network/web.yaml"+commitEdits)
	sh(t, "sed -i '/^metadata/s/app: web/app: wbe/' network/web.yaml")
	expect(t, "plan --base HEAD --fail-on harmful --state state.json network", 1, "^default/web has no endpoints: its selector")
}

func TestPlanBaseThatIsHeldBack(t *testing.T) {
	inClone(t)
	sh(t, `for i in $(seq 9); do echo "--- {apiVersion: v1, kind: Service, metadata: {name: s$i}, spec: {ports: [{port: 80}]}}"; done \
		>network/more.yaml`)
	writeState(t, time.Now(), api.HistoryEntry{Revision: "4f2c9e1", Outcome: api.OutcomeHeldBack, Reason: "it removes 9"})

	sh(t, "rm network/more.yaml; "+addPort)
	expect(t, "plan --base HEAD --fail-on harmful --state state.json network", 1,
		"^This revision will be held back: it removes 9 of 13", "^Note: alpha holds back 4f2c9e1")
}

func TestPlanSaysAgeOfState(t *testing.T) {
	inClone(t)
	for written, want := range map[time.Time]string{
		time.Now():                     `^the state of alpha is [\d.]+ s old`,
		time.Now().Add(time.Hour):      `^the state of alpha is 0.0 s old`,
		time.Now().Add(-5 * time.Hour): `^Note: the state of alpha is 5 h old \(.*Z\); containers and the host may have changed`,
	} {
		writeState(t, written)
		expect(t, "plan --state state.json network", 1, want)
	}
}

func TestPlanMarkdown(t *testing.T) {
	p := samplePlan()
	p.HeldBack, p.Rollout = "it changes the clusterIP of default/web; add `clusterIP: 10.96.0.9` to keep it", "on probation"
	p.Consequences = []api.Consequence{{What: "Nodes: 1 added", Names: []string{"node-10"}, Severity: api.Warning}}
	for i := range 12 {
		p.Consequences = append(p.Consequences, api.Consequence{What: fmt.Sprint("web-", i, " is gone"), Severity: api.Harmful})
	}
	p.Notes = []string{"@all #1 <img src=x> [a](b) *c*.yaml", "``a`\n/close", strings.Repeat("long ", 100)}

	var out strings.Builder
	must(t, plan.WriteMarkdown(&out, p, false))
	golden(t, "plan-markdown", out.String())
}

func TestAnnotations(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("GITHUB_WORKSPACE", "..")
	here, err := os.Getwd()
	must(t, err)

	var out strings.Builder
	validate.WriteAnnotations(&out, "./network/", schema.Diagnostics{
		{Severity: schema.Error, File: "a,b:c.yaml", Line: 3, Column: 5, Width: 2, Message: "100% wrong\n::stop-commands::x"},
		{Severity: schema.Warning, Message: "about the tree"},
	})

	want := fmt.Sprintf("::error title=Poplin,file=%s/network/a%%2Cb%%3Ac.yaml,line=3,endLine=3,col=5,endColumn=6::", filepath.Base(here))
	lines := strings.Split(strings.TrimSpace(out.String()), "\n")
	if len(lines) != 2 || !strings.HasPrefix(lines[0], want) || !strings.Contains(lines[0], "100%25 wrong") ||
		lines[1] != "::warning title=Poplin::about the tree" {
		t.Error(out.String())
	}
}
