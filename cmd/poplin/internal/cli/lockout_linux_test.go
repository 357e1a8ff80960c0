package cli

import (
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/internal/author/provision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/setup"
	"github.com/poplin-net/poplin/schema"
)

// TestSetupDoesNotLockOut has the real program check the connection, behind a sudo that removes the variable and leaves no parent.
func TestSetupDoesNotLockOut(t *testing.T) {
	inWebCluster(t, nil)
	sh(t, "git init -q; sed -i 's/{mode: audit}/{mode: enforce, restrict: [2222]}/' cluster.yaml")
	answer, request := answeringHosts(t)

	self, err := os.Executable()
	must(t, err)
	scratch := os.Getenv("SCRATCH")
	sh(t, `cd "$SCRATCH"; mkdir real; ln -s `+self+` real/poplin
		sed -i '2i [ "$2" != check-ssh ] || exec "$SCRATCH/real/poplin" "$@"' poplin
		sed -i -e '2i export SSH_CONNECTION="$CONNECTION"' -e 's/-c "/&exec /' ssh
		sed -i '2c shift; exec env -u SSH_CONNECTION "$@"' sudo`)

	member := provision.Host{Node: "alpha", Addresses: []netip.Addr{netip.MustParseAddr("192.0.2.1")}}
	member.Setup = provision.Setup{URL: "/srv/git", GossipKey: []byte("key")}
	answer("alpha-describe", member)
	answer("beta-describe", provision.Host{Node: "beta"})

	enroll := []string{"enroll", "--host", "beta", "--sudo", "--take-ports", "."}
	const refusal = "drops SSH from 198.51.100.7 to port 2222"

	t.Setenv("CONNECTION", "198.51.100.7 50000 192.0.2.2 2222")
	expectCommand(t, exit.Runtime, "nothing was changed, because the firewall of "+cmdutil.DefaultNode(), enroll...)
	expectCommand(t, exit.Runtime, refusal, enroll...)
	expectCommand(t, exit.Runtime, refusal, "sync", "setup", "--host", "alpha", "--take-ports")

	t.Setenv("CONNECTION", "")
	expectCommand(t, exit.Runtime, "may lock you out", enroll...)

	for _, call := range []string{"beta-enroll", "beta-setup", "alpha-setup"} {
		if request(call) != "" {
			t.Errorf("a refused host got the call %s", call)
		}
	}

	const node = "{apiVersion: poplin/v1alpha1, kind: Node, metadata: {name: beta}, spec: {addresses: [192.0.2.2]}}\n"
	answer("beta-enroll", schema.File{Content: []byte(node)})
	answer("beta-setup", setup.SetupAnswer{})

	t.Setenv("CONNECTION", "198.51.100.7 50000 192.0.2.2 2222")
	sh(t, `sed -i 's/restrict:/allow: [{ports: [2222], from: ["198.51.100.7"]}], &/' cluster.yaml`)
	expectCommand(t, exit.Done, "Created nodes/beta.yaml", enroll...)

	// A host is not asked, unless it would enforce.
	must(t, os.Remove(filepath.Join(scratch, "real", "poplin")))
	sh(t, "rm -r nodes; sed -i 's/mode: enforce/mode: audit/' cluster.yaml")
	expectCommand(t, exit.Done, "Created nodes/beta.yaml", enroll...)

	if got := request("beta-setup"); !strings.Contains(got, "gossipKey") {
		t.Errorf("the setup is %s", got)
	}
}
