package cli

import (
	"encoding/json"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
)

// projectHosts is a cluster of alpha, beta and gamma with the project shop. Its daemon answers with a list, and each host runs a
// script for its orders. takeOrders returns those since its last call.
func projectHosts(t *testing.T, shop api.Project, script string) (takeOrders func() []deploy.Order) {
	if !cmdutil.IsLinux {
		t.Skip("the hosts need Linux")
	}
	poplin, err := exec.LookPath("poplin")
	must(t, err)

	dir := fakeHosts(t, `echo Welcome; [ "$2" = order ] || exec `+poplin+` "$@"
		[ ! -e "$SCRATCH/$DESTINATION.down" ] || exit 255
		printf '%s\n' "$4" >>"$SCRATCH/orders"; echo 'poplin-remote/1 '; `+script)
	must(t, os.WriteFile(dir+"/ssh", []byte("#!/bin/sh\n"+`[ "$1" != -G ] || exit 0
		until [ "$1" = -- ]; do shift; done; DESTINATION=${2#ada@} exec sh -c "$3"`), 0o755))

	runDir, err := os.MkdirTemp("", "run") // the name of a socket must be short
	must(t, err)
	t.Cleanup(func() { os.RemoveAll(runDir) })
	t.Setenv("POPLIN_RUN_DIR", runDir)
	t.Setenv("POPLIN_NODE", "ignored")
	t.Setenv("POPLIN_FORCE", "true")

	listener, err := net.Listen("unix", filepath.Join(runDir, api.SocketName))
	must(t, err)
	t.Cleanup(func() { listener.Close() })

	shop.Name = schema.Name{Namespace: "default", Name: "shop"}
	version := "0.4.0" // it lists a path, but no compose name
	if shop.Path == "" {
		version = record.PreviousRelease
		shop.ComposeName = "store"
	}
	peers := []api.Peer{{Name: "beta", Address: "192.0.2.2"}, {Name: "gamma"}}
	answers := map[string]any{
		"/v1/status":   api.Status{Node: "alpha", Cluster: "poplin", Peers: peers, Version: version},
		"/v1/projects": api.Projects{Projects: []api.Project{shop}},
	}
	go http.Serve(listener, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		json.NewEncoder(w).Encode(answers[r.URL.Path])
	}))

	return func() (orders []deploy.Order) {
		content, _ := os.ReadFile(dir + "/orders")
		os.Remove(dir + "/orders")

		for line := range strings.Lines(string(content)) {
			order, err := deploy.DecodeOrder(line)
			must(t, err)
			orders = append(orders, order)
		}
		return orders
	}
}

func projectHost(node string, state api.ProjectState) api.ProjectHost {
	h := api.ProjectHost{Node: node, State: state, Selected: state != api.ProjectMoving}
	if state != api.ProjectStopped {
		h.Images = map[string]string{"web": "shop", "db": "postgres"}
	}
	return h
}

var shopEverywhere = api.Project{Hosts: []api.ProjectHost{
	projectHost("alpha", api.ProjectOK), projectHost("beta", api.ProjectOK), projectHost("gamma", api.ProjectFailed),
}}

func switchOff(t *testing.T, node string) {
	must(t, os.WriteFile(filepath.Join(os.Getenv("SCRATCH"), node+".down"), nil, 0o644))
}

func wantOrders(t *testing.T, orders []deploy.Order, want ...string) {
	t.Helper()
	var got []string
	for _, o := range orders {
		got = append(got, strings.Join(strings.Fields(string(o.Verb)+" "+o.Node+" "+o.Peer+map[bool]string{true: " force"}[o.Force]), " "))
	}

	if !slices.Equal(got, want) {
		t.Errorf("orders %q, want %q", got, want)
	}
}

func TestProjectLogs(t *testing.T) {
	takeOrders := projectHosts(t, shopEverywhere, `case $DESTINATION in
		alpha) printf '2027-01-04T10:00:01Z web-1 one\n2027-01-04T10:00:03Z web-1 \033[31mthree\033[0m\033[2J\n' ;;
		gamma) printf '2027-01-04T10:00:02.5Z db-1 two\n\n\n2027-01-04T10:00:00Z db-1 live' ;;
		esac`)
	switchOff(t, "beta")

	code, out, errs := commandWithInput(t, nil, "project", "logs", "shop", "--tail", "0", "--since", "2d")
	const want = "alpha web-1 | one\ngamma db-1 | two\nalpha web-1 | three\ufffd[2J\ngamma db-1 | live\n"
	if code != exit.Runtime || out != want || !strings.Contains(errs, "Host beta\n      HostName 192.0.2.2") {
		t.Errorf("code %d:\n%s%s", code, out, errs)
	}

	if o := takeOrders()[0]; o.ComposeName != "store" || o.Logs.Age.Hours() != 48 || o.Logs.Tail == nil || *o.Logs.Tail != 0 {
		t.Errorf("the order is %+v", o)
	}

	expectCommand(t, exit.Usage, "neither an age", "project", "logs", "shop", "--since", "yesterday")
	expectCommand(t, exit.Usage, "neither a number", "project", "logs", "shop", "--tail", "-1")
	expectCommand(t, exit.Usage, "it has shop", "project", "logs", "shpo")
	expectCommand(t, exit.Usage, "it has alpha, beta, gamma", "project", "logs", "shop", "--node", "")
}

func TestProjectOrders(t *testing.T) {
	takeOrders := projectHosts(t, shopEverywhere, `case $4 in *'"exec"'*) exit 255 ;; *'"adopt"'*) exit 4 ;; esac`)

	odd := []string{`a  b'; echo $(id) "` + "`id`" + ` \' !! * ~`, "", "two\nlines\x7f\u0085", "--node"}
	expectCommand(t, 255, "", append([]string{"project", "exec", "shop", "db", "--node", "beta", "--"}, odd...)...)
	expectCommand(t, 255, "", "project", "exec", "-it", "shop", "--node", "beta", "--", "db")
	if o := takeOrders(); o[0].Service != "db" || !slices.Equal(o[0].Process.Command, odd) || o[1].Service != "" {
		t.Errorf("the orders are %+v", o)
	}

	expectCommand(t, exit.Exec, "add --node with one of alpha, beta, gamma", "project", "exec", "shop")
	expectCommand(t, exit.Usage, "add --node", "project", "export", "shop")
	expectCommand(t, exit.Usage, "add --node", "project", "import", "shop")
	expectCommand(t, exit.Usage, "belong after --", "project", "exec", "shop", "db", "psql", "-U", "ada")
	expectCommand(t, exit.Runtime, "nothing was done on alpha, beta", "project", "adopt", "shop")
	wantOrders(t, takeOrders(), "adopt gamma")

	switchOff(t, "alpha")
	expectCommand(t, exit.Runtime, "cannot reach the node alpha", "project", "restart", "shop")
	wantOrders(t, takeOrders(), "restart gamma", "restart beta")

	expectCommand(t, exit.Done, "shop\n:4", "__complete", "project", "logs", "")
	expectCommand(t, exit.Done, "db\nweb\n:4", "__complete", "project", "exec", "shop", "")
	expectCommand(t, exit.Done, "gamma\n:4", "__complete", "project", "move", "shop", "--to", "g")
}

func TestProjectGoesBack(t *testing.T) {
	takeOrders := projectHosts(t, api.Project{
		Hosts:  []api.ProjectHost{projectHost("alpha", api.ProjectStopped), projectHost("gamma", api.ProjectMoving)},
		Copies: []api.ProjectCopy{{Node: "alpha", State: "moved", Peer: "beta"}, {Node: "beta", State: "importing", Peer: "alpha"}},
	}, `case $4 in *'"receive"'*) cat ;; esac`)

	// The target has no whole copy.
	expectCommand(t, exit.Done, "", "project", "move", "shop", "--to", "beta")
	if orders := takeOrders(); len(orders) != 2 {
		t.Errorf("the orders of the move are %+v", orders)
	}

	expectCommand(t, exit.Done, "", "project", "start", "shop")
	wantOrders(t, takeOrders(), "call-off beta alpha", "call-off gamma alpha", "start alpha beta")

	switchOff(t, "beta")
	expectCommand(t, exit.Runtime, "if it is gone for good, add --force", "project", "start", "shop")
	wantOrders(t, takeOrders())

	expectCommand(t, exit.Done, "Warning: beta was not reached", "project", "start", "shop", "--force")
	wantOrders(t, takeOrders(), "call-off gamma alpha force", "start alpha beta force")
}

func TestProjectDistrustsAnEmptyTarget(t *testing.T) {
	takeOrders := projectHosts(t, api.Project{
		Hosts:  []api.ProjectHost{projectHost("alpha", api.ProjectStopped)},
		Copies: []api.ProjectCopy{{Node: "alpha", State: "moved", Peer: "beta"}},
	}, "")

	expectCommand(t, exit.Runtime, "may have run on beta", "project", "start", "shop")
	expectCommand(t, exit.Runtime, "no other host is known", "project", "purge", "shop", "--node", "alpha", "--yes")
	wantOrders(t, takeOrders())
}

func TestProjectMoveEditsOnlyItsProject(t *testing.T) {
	const other = "--- {apiVersion: poplin/v1alpha1, kind: Project, metadata: {name: wiki}, spec: {path: wiki, nodeName: alpha}}\n"
	const shop = "---\napiVersion: poplin/v1alpha1\nkind: Project\nmetadata: {name: shop}\nspec:\n  path: shop\n  # nodeName: alpha\n"

	for spec, want := range map[string]string{
		"  nodeName: \"alpha\" # here\n": "  nodeName: \"beta\" # here\n",
		"  nodeSelector: {}\n":           "  nodeSelector: {}\n",
	} {
		t.Run("", func(t *testing.T) {
			inWebCluster(t, nil, "--node", "beta=192.0.2.2")
			must(t, os.WriteFile("projects.yaml", []byte(other+shop+spec+strings.Replace(other, "wiki", "blog", 2)), 0o644))
			projectHosts(t, api.Project{Hosts: []api.ProjectHost{projectHost("alpha", api.ProjectOK)}}, `case $DESTINATION in
				alpha) echo data; read -r answer; [ "$answer" = done ] ;;
				beta) read -r line; [ "$line" = data ] && echo done ;;
				esac`)

			expectCommand(t, exit.Usage, "on alpha already", "project", "move", "shop", "--to", "alpha")
			expectCommand(t, exit.Runtime, "the move has failed", "project", "move", "shop", "--to", "gamma")
			expectCommand(t, exit.Done, map[bool]string{true: "Now select beta", false: "Commit and push"}[spec == want],
				"project", "move", "shop", "--to", "beta")

			if got := filesHere(t)["projects.yaml"]; got != other+shop+want+strings.Replace(other, "wiki", "blog", 2) {
				t.Errorf("the documents are:\n%s", got)
			}
		})
	}
}

func TestProjectMoveLeavesTheSourceAloneWithoutItsTarget(t *testing.T) {
	takeOrders := projectHosts(t, api.Project{Hosts: []api.ProjectHost{projectHost("alpha", api.ProjectOK)}}, "")
	switchOff(t, "beta")

	expectCommand(t, exit.Runtime, "cannot reach the node beta", "project", "move", "shop", "--to", "beta")
	wantOrders(t, takeOrders())
}

func TestProjectGuessesNoNameForAnOlderDaemon(t *testing.T) {
	takeOrders := projectHosts(t, api.Project{Path: "compose/shop", Hosts: shopEverywhere.Hosts}, "")

	expectCommand(t, exit.Runtime, "alpha has Poplin 0.4.0, but this program works only with",
		"project", "purge", "shop", "--node", "beta", "--yes")
	wantOrders(t, takeOrders())
}

func TestHostRefusesTheOrderOfAnother(t *testing.T) {
	projectHosts(t, shopEverywhere, "")

	for _, meant := range []deploy.Order{{Cluster: "poplin", Node: "beta"}, {Cluster: "staging", Node: "alpha"}} {
		meant.Verb = deploy.Logs
		meant.Project = schema.Name{Namespace: "default", Name: "shop"}
		meant.ComposeName = "shop"

		expectCommand(t, exit.Runtime, "has led to the node alpha of the cluster poplin",
			"remote", deploy.OrderCommand, os.Getenv("POPLIN_RUN_DIR"), meant.Encode())
	}
}

func TestImportNeedsNoDaemon(t *testing.T) {
	takeOrders := projectHosts(t, shopEverywhere, "")
	t.Setenv("POPLIN_RUN_DIR", t.TempDir())

	expectCommand(t, exit.Done, "starts on alpha when", "project", "import", "shop", "--node", "alpha")
	wantOrders(t, takeOrders(), "import alpha")

	// Only the archive tells the project's name in Docker.
	expectCommand(t, exit.Runtime, "not reachable", "project", "purge", "shop", "--node", "alpha", "--yes")
	wantOrders(t, takeOrders())
}

func TestMoveStopsNothingWithoutSOPS(t *testing.T) {
	inCloneWithProject(t)
	t.Chdir("network")

	takeOrders := projectHosts(t, api.Project{Decrypt: true, Hosts: []api.ProjectHost{projectHost("alpha", api.ProjectOK)}}, "")
	for _, name := range []string{"sh", "env"} {
		program, err := exec.LookPath(name)
		must(t, err)
		must(t, os.Symlink(program, filepath.Join(os.Getenv("SCRATCH"), name)))
	}
	t.Setenv("PATH", os.Getenv("SCRATCH"))

	expectCommand(t, exit.Runtime, "needs the program sops", "project", "move", "shop", "--to", "beta")
	wantOrders(t, takeOrders())
}
