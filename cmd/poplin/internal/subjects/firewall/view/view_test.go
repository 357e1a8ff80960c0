//gate:norace The package has no goroutines.

package view

import (
	"strings"
	"testing"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/api"
)

func TestRangesAndRulesForAllPortsAreShownOnce(t *testing.T) {
	vpn := Rule{From: "everybody on wg*", Reason: "allow", Origin: api.Origin{File: "cluster.yaml", Line: 9}, AllPorts: true}
	n := NodePorts{Node: "beta", Mode: "enforce", Inside: []string{"lo", "docker0"}}

	n.Ports = []Port{{Port: 22, Protocol: "tcp", Program: "sshd", Access: Everybody, Rules: []Rule{{From: "everybody", Reason: "SSH"}, vpn}}}
	for _, port := range []uint16{5000, 5001, 5002, 5004} {
		n.Ports = append(n.Ports, Port{Port: port, Protocol: "udp", Program: "voice", Project: "chat", Access: Some, Rules: []Rule{vpn}})
	}

	var out strings.Builder
	if err := write(&out, Ports{Nodes: []NodePorts{n}}, time.Now()); err != nil {
		t.Fatal(err)
	}

	const want = `beta: firewall enforce
PORT           ADDRESS  PROGRAM                OPEN TO           BECAUSE OF  DENIED
22/tcp         *        sshd                   everybody         SSH         -
5000-5002/udp  *        voice of project chat  only those below  -           -
5004/udp       *        voice of project chat  only those below  -           -
All ports are open to everybody on wg*: allow (cluster.yaml:9)
Links inside: lo, docker0
`
	if !strings.HasPrefix(out.String(), want) {
		t.Errorf("got\n%s", &out)
	}
}
