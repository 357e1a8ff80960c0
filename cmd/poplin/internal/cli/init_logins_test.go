package cli

import (
	"encoding/json"
	"os"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
)

func TestInitAsksHosts(t *testing.T) {
	answer, request := answeringHosts(t)
	t.Chdir(t.TempDir())

	answer("root@a.example.com-survey", json.RawMessage(`{"node": "alpha", "addresses": ["192.0.2.1"],
		"firewall": {"Open": [{"Protocol": 6, "First": 25, "Last": 25, "Program": "postfix"}]}}`))
	answer("root@b.example.com-survey", json.RawMessage(`{"node": "beta", "addresses": ["192.0.2.2"],
		"facts": {"links": [{"name": "eth1", "addresses": ["10.244.7.1/24"]}]}, "firewall": {"Doubts": ["it routes"]}}`))

	expect(t, "init network --node root@a.example.com --node root@b.example.com --node gamma=192.0.2.3", exit.Done,
		"Chose --pod-cidr", "beta only audits, because it routes", "gamma only audits", "poplin push network\n  ssh -n root@a.example.com ")
	if !strings.Contains(request("root@a.example.com-survey"), "cluster.yaml") {
		t.Error("the host was not inspected against the documents")
	}

	cluster, err := os.ReadFile("network/cluster.yaml")
	must(t, err)
	const login = `"alpha", annotations: {push.poplin/host: "root@a.example.com"}`
	for _, want := range []string{"mode: enforce", "{ports: [25/tcp]} # postfix", login} {
		if !strings.Contains(string(cluster), want) {
			t.Errorf("no %q in:\n%s", want, cluster)
		}
	}
	expect(t, "validate --strict network", exit.Done)

	expect(t, "init twice --node root@a.example.com --node root@a.example.com", exit.Runtime, "both have the name alpha")
	expect(t, "init --node root@a.example.com", exit.Usage, "needs DIR")
}
