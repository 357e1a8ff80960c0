//gate:norace The package has no goroutines.

package reach_test

import (
	"fmt"
	"net/netip"
	"net/url"
	"strconv"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/internal/reach"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects"
	"github.com/poplin-net/poplin/reconciler/goldentest"
	"github.com/poplin-net/poplin/schema"
)

// TestAnswers compares the answers from documents alone with testdata.
func TestAnswers(t *testing.T) {
	goldentest.Run(t, "testdata/answers*.txtar", func(t *testing.T, c goldentest.Case) map[string]string {
		documents, _ := c.Section("all.yaml")
		questions, _ := c.Section("questions")
		n := reach.Assume(goldentest.Config(t, documents), subjects.Firewalls)

		var out strings.Builder
		for line := range strings.Lines(questions) {
			from, to, _ := strings.Cut(strings.TrimSpace(line), " > ")
			answer := n.Ask(parseClient(from), parseTarget(t, to)).API()

			fmt.Fprintf(&out, "%s > %s: %s\n", from, to, answer.Verdict)
			for _, w := range answer.Ways {
				fmt.Fprintf(&out, "  %s [%s]: %s\n", w.Verdict, w.Server, w.Reason)
				if w.Remedy != "" {
					fmt.Fprintf(&out, "    %s\n", w.Remedy)
				}
			}
		}
		return map[string]string{"answers": out.String()}
	})
}

func parseClient(text string) reach.Client {
	if a, err := netip.ParseAddr(text); err == nil {
		return reach.Client{Address: a}
	}
	if namespace, name, isPod := strings.Cut(text, "/"); isPod {
		return reach.Client{Pod: schema.Name{Namespace: namespace, Name: name}}
	}
	return reach.Client{Node: text}
}

func parseTarget(t *testing.T, text string) reach.Target {
	if u, err := url.Parse(text); err == nil && u.Host != "" {
		return reach.Target{URL: schema.URL{TLS: u.Scheme == "https", Host: u.Host, Path: u.Path}}
	}

	target := reach.Target{Protocol: schema.TCP}
	if rest, isUDP := strings.CutSuffix(text, "/udp"); isUDP {
		text, target.Protocol = rest, schema.UDP
	}

	name, port, _ := strings.CutLast(text, ":")
	number, err := strconv.ParseUint(port, 10, 16)
	if err != nil {
		t.Fatal(err)
	}
	target.Port = uint16(number)

	kind, rest, _ := strings.Cut(name, "/")
	switch a, err := netip.ParseAddr(strings.Trim(name, "[]")); {
	case err == nil:
		target.Address = a
	case kind == "pod":
		target.Pod = schema.Name{Namespace: "default", Name: rest}
	case kind == "svc":
		target.Service = schema.Name{Namespace: "default", Name: rest}
	default:
		target.Node = name
	}
	return target
}
