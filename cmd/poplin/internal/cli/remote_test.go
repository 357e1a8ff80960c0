package cli

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/internal/author/provision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/setup"
	"github.com/poplin-net/poplin/schema"
)

// fakeHosts replaces ssh by a shell, in which poplin is a script. $DESTINATION is the host. It returns a scratch directory.
func fakeHosts(t *testing.T, poplin string) string {
	dir := t.TempDir()
	for name, script := range map[string]string{
		"ssh":    `until [ "$1" = -- ]; do shift; done; DESTINATION=$2 exec sh -c "$3"`,
		"sudo":   `echo "sudo: a password is required" >&2; exit 1`,
		"poplin": poplin,
	} {
		must(t, os.WriteFile(filepath.Join(dir, name), []byte("#!/bin/sh\n"+script), 0o755))
	}

	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	t.Setenv("SCRATCH", dir)
	t.Setenv("POPLIN_HOST", "ada@alpha")
	return dir
}

func TestHostGetsArgumentsAsText(t *testing.T) {
	fakeHosts(t, `printf '<%s>' "$DESTINATION" "$POPLIN_HOST" "$@"; printf '\033[2J'; exit 7`)

	const odd = `a b'; echo $(id) "` + "`id`" + ` \' !! * ~`
	expectCommand(t, 7, "<ada@alpha><><status><--selector="+odd+"><--><pods>\ufffd[2J", "status", "pods", "-l", odd)
	expectCommand(t, 7, "<ssh://[::1]:22><><wait><--all=true><--><revision><-x>",
		"wait", "--all", "--host", "ssh://[::1]:22", "--", "revision", "-x")
	expectCommand(t, 7, "<explain><service><--><>", "explain", "service", "")
	expectCommand(t, exit.Usage, "control character", "wait", "revision", "a\nb")

	for _, host := range []string{"-oProxyCommand=id", "a@-b", "a b", "$(id)", "alpha:2222", "ada@", "tcp://alpha"} {
		expectCommand(t, exit.Usage, "a host is [USER@]HOST", "status", "--host", host)
	}
}

func TestHostFailures(t *testing.T) {
	fakeHosts(t, `case $DESTINATION-$1 in
		down-*) exit 255 ;;
		unknown-*) echo 'Host key verification failed.' >&2; exit 255 ;;
		new-*) echo '`+cmdutil.NoNodeNote+`' >&2; exec sleep 600 ;;
		stopped-*) echo '`+cmdutil.AskHostHint+`' >&2; exit 4 ;;
		bare-*) exit 127 ;;
		mute-*) echo 'This account is not available' ;;
		closed-*) echo 'poplin: connect: permission denied' >&2; exit 4 ;;
		serving-*) echo 'poplin-remote/1 0.4.0'; exec cat ;;
		other-version) echo 'poplin 9.0.0 go1.26 linux/amd64' ;;
		*-version) echo 'poplin 0.2.0 go1.26 linux/amd64' ;;
		*) echo "poplin: unknown command \"$1\" for \"poplin\"" >&2; exit 2 ;;
		esac`)

	expectCommand(t, exit.Runtime, "`ssh down true`", "status", "--host", "down")
	expectCommand(t, exit.Runtime, "run `poplin sync setup` for it", "wait", "deployed", "--host", "new")
	expectCommand(t, exit.Runtime, "once in a terminal", "status", "--host", "unknown")
	expectCommand(t, exit.Runtime, "That node is stopped", "status", "--host", "stopped")
	expectCommand(t, exit.Runtime, "install", "ui", "--host", "bare")
	expectCommand(t, exit.Runtime, "has not answered as Poplin does", "ui", "--host", "mute")
	expectCommand(t, exit.Runtime, "has not answered as Poplin does", "init", "--host", "mute")
	expectCommand(t, exit.Runtime, "add --sudo", "status", "--host", "closed")
	expectCommand(t, exit.Runtime, "without a password", "status", "--check", "--sudo")
	expectCommand(t, exit.Usage, "other has Poplin 9.0.0", "retry", "--host", "other")
	expectCommand(t, exit.Runtime, "ada@alpha has Poplin 0.2.0, but this program works only with", "retry")
	expectCommand(t, exit.Runtime, "old has Poplin 0.2.0, but", "init", "--host", "old")
	expectCommand(t, exit.Runtime, "old has Poplin 0.2.0, but", "project", "logs", "shop", "--host", "old")
	expectCommand(t, exit.Runtime, "serving has Poplin 0.4.0, but", "ui", "--host", "serving")
	expectCommand(t, exit.Runtime, "has Poplin 0.2.0, but this program works only with", "plan", repository+"/examples/quickstart")
}

func TestHostVariableSparesLocalCommands(t *testing.T) {
	fakeHosts(t, "exit 9")
	dir := t.TempDir()

	expectCommand(t, exit.Done, "Created", "init", dir, "--node", "a=192.0.2.1")
	expectCommand(t, exit.Done, "", "plan", "--base", dir, dir)
	expectCommand(t, exit.Usage, "ask no node", "plan", "--base", dir, dir, "--host", "beta")
	expectCommand(t, exit.Usage, "acts on this machine", "leave", "--run-dir", dir)
	expectCommand(t, exit.Runtime, "add --host [USER@]HOST", "status", "--host", "", "--run-dir", dir)
	expectCommand(t, exit.Runtime, "add --host [USER@]HOST", "wait", "ready", "--timeout", "1ms", "--host", "", "--run-dir", dir)
}

// answeringHosts returns a function that sets what a host answers to a call, and one that returns the request that it got.
func answeringHosts(t *testing.T) (answer func(call string, value any), request func(call string) string) {
	dir := fakeHosts(t, `cd "$SCRATCH"; cat >"$DESTINATION-$2.in"; echo "poplin-remote/1 $(cat "$DESTINATION-$2")"`)
	t.Setenv("POPLIN_HOST", "alpha")

	answer = func(call string, value any) {
		content, err := json.Marshal(value)
		must(t, err)
		must(t, os.WriteFile(filepath.Join(dir, call), content, 0o644))
	}
	request = func(call string) string {
		content, _ := os.ReadFile(filepath.Join(dir, call+".in"))
		return string(content)
	}
	return answer, request
}

func TestInitTakesOnlyDocumentsFromHost(t *testing.T) {
	answer, _ := answeringHosts(t)
	t.Chdir(t.TempDir())

	answer("alpha-describe", provision.Host{Node: "alpha"})
	for _, path := range []string{"../a.yaml", ".github/workflows/a.yaml", "Makefile"} {
		answer("alpha-init", []schema.File{{Path: path}})
		expectCommand(t, exit.Runtime, "which is no document", "init")
	}

	answer("alpha-describe", provision.Host{Node: "alpha", Setup: provision.Setup{URL: "/srv/git"}})
	expectCommand(t, exit.Runtime, "belongs to a cluster", "init")
}

func TestInitMentionsFirewallOnlyIfHostDraftsIt(t *testing.T) {
	const cluster = `{apiVersion: poplin/v1alpha1, kind: Cluster, metadata: {name: a},
  spec: {podCIDRs: [10.244.0.0/16], serviceCIDRs: [10.96.0.0/16], %s}}`

	answer, _ := answeringHosts(t)
	answer("alpha-describe", provision.Host{Node: "alpha"})

	for field, want := range map[string]bool{"firewall: {mode: audit}": true, "networkPolicy: enforce": false} {
		t.Chdir(t.TempDir())
		answer("alpha-init", []schema.File{{Path: "cluster.yaml", Content: fmt.Appendf(nil, cluster, field)}})

		if out := expect(t, "init", exit.Done); strings.Contains(out, "poplin status ports") != want {
			t.Errorf("%s:\n%s", field, out)
		}
	}
}

func TestEnrollChecksBeforeItSendsSecrets(t *testing.T) {
	inWebCluster(t, nil)
	answer, request := answeringHosts(t)
	enroll := []string{"enroll", "--host", "beta", "."}

	alpha := provision.Host{Node: "alpha", Setup: provision.Setup{URL: "/srv/git", GossipKey: []byte("key"), Deploy: true}}
	answer("alpha-describe", alpha)
	answer("beta-describe", provision.Host{Node: "beta"})
	expectCommand(t, exit.Runtime, "name one of their nodes in --from", enroll...)

	alpha.Addresses = []netip.Addr{netip.MustParseAddr("192.0.2.1")}
	answer("alpha-describe", alpha)
	answer("beta-describe", provision.Host{Node: "alpha"})
	expectCommand(t, exit.Runtime, "both hosts have the name", enroll...)

	answer("beta-describe", provision.Host{Node: "beta", Setup: provision.Setup{GossipKey: []byte("other")}})
	expectCommand(t, exit.Runtime, "another cluster", enroll...)

	const node = "---\n{apiVersion: poplin/v1alpha1, kind: Node, metadata: {name: beta}, spec: {addresses: [192.0.2.2]}}\n"
	answer("beta-describe", provision.Host{Node: "beta"})
	answer("beta-enroll", schema.File{Content: []byte(node + strings.NewReplacer("beta", "gamma", ".2]", ".3]").Replace(node))})
	expectCommand(t, exit.Runtime, "other documents than its own", enroll...)
	if request("beta-setup") != "" || filesHere(t)["nodes/beta.yaml"] != "" {
		t.Fatal("a refused host was set up, or has its file")
	}

	answer("beta-enroll", schema.File{Content: []byte(node)})
	answer("beta-setup", setup.SetupAnswer{})
	expectCommand(t, exit.Done, "Created nodes/beta.yaml", append(enroll, "--deploy=false")...)
	if got := request("beta-setup"); !strings.Contains(got, "gossipKey") || strings.Contains(got, "deploy") {
		t.Errorf("the setup is %s", got)
	}
}

func TestEnrollAsksForABackendBetweenPublicAddresses(t *testing.T) {
	const node = "--- {apiVersion: poplin/v1alpha1, kind: Node, metadata: {name: %s}, spec: {addresses: [%s]}}\n"
	const remedy = "set spec.overlay.backend to wireguard"

	t.Chdir(t.TempDir())
	must(t, os.WriteFile("cluster.yaml", fmt.Appendf(nil, `{apiVersion: poplin/v1alpha1, kind: Cluster, metadata: {name: a},
  spec: {podCIDRs: [10.244.0.0/16], serviceCIDRs: [10.96.0.0/16]}}
`+node, "alpha", "203.0.113.1"), 0o644))

	answer, request := answeringHosts(t)
	alpha := provision.Host{Node: "alpha", Addresses: []netip.Addr{netip.MustParseAddr("203.0.113.1")}}
	alpha.Setup = provision.Setup{URL: "/srv/git", GossipKey: []byte("key")}
	answer("alpha-describe", alpha)
	answer("beta-describe", provision.Host{Node: "beta"})
	answer("beta-enroll", schema.File{Content: fmt.Appendf(nil, node, "beta", "203.0.113.2")})
	answer("beta-setup", setup.SetupAnswer{})

	expectCommand(t, exit.Runtime, remedy, "enroll", "--host", "beta", ".")
	if request("beta-setup") != "" || filesHere(t)["nodes/beta.yaml"] != "" {
		t.Fatal("a refused host was set up, or has its file")
	}

	sh(t, "sed 's/spec: {pod/spec: {overlay: {backend: vxlan}, pod/' cluster.yaml >edited; mv edited cluster.yaml")
	expectCommand(t, exit.Done, "Created nodes/beta.yaml", "enroll", "--host", "beta", ".")
}

func TestSetupDistrustsHostVariable(t *testing.T) {
	inWebCluster(t, nil)
	must(t, exec.Command("git", "init", "-q").Run())
	answer, request := answeringHosts(t)
	answer("alpha-setup", setup.SetupAnswer{})

	setup := provision.Setup{URL: "/srv/other", Trust: provision.Trust{SSHSigners: []byte("a"), GPGKeys: []byte("b")}}
	for _, node := range []string{"alpha", "prod"} {
		answer("alpha-describe", provision.Host{Node: node, Setup: setup})
		expectCommand(t, exit.Usage, "name it with --host", "sync", "setup", "--deploy")
	}

	expectCommand(t, exit.Done, "as the node prod", "sync", "setup", "--host", "alpha", "--gpg-keys", "")
	if got := request("alpha-setup"); !strings.Contains(got, "sshSigners") || strings.Contains(got, "gpgKeys") {
		t.Errorf("the setup is %s", got)
	}
}
