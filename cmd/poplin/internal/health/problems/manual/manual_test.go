//gate:norace The package has no goroutines.

package manual

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func textOf(t *testing.T, code string) string {
	t.Helper()

	e, err := Lookup(code)
	must(t, err)

	var b strings.Builder
	must(t, e.WriteText(&b))
	return b.String()
}

func TestText(t *testing.T) {
	const want = `Problem:  peer-failed
Severity: warning, and an alert
Meaning:  Some nodes do not answer, but fewer than half.
Remedy:   Check the host and its network, and run ` + "`systemctl status poplin`" + `
          there. If it is gone for good, remove the node
          (docs/guides/remove-node.md).
Causes:   gossip-key-unusable, gossip-not-started, gossip-source, node-unlisted
See:      docs/reference/problems.md#peer-failed
`
	if diff := cmp.Diff(want, textOf(t, "peer-failed")); diff != "" {
		t.Error(diff)
	}
}

func TestSeverities(t *testing.T) {
	for code, want := range map[string]string{
		"file-ignored": "warning",
		"no-endpoints": "warning, and an alert",
		"conflict":     "critical",
		"cut-off":      "critical, but no alert, because it sums up alerts",
		"sync-failed":  "either critical or a warning",
	} {
		if got := textOf(t, code); !strings.Contains(got, "Severity: "+want+"\n") {
			t.Errorf("the severity is not %q:\n%s", want, got)
		}
	}
}

func TestEachTextFitsATerminal(t *testing.T) {
	for _, code := range Codes() {
		for line := range strings.SplitSeq(textOf(t, code), "\n") {
			if len(line) > lineWidth || strings.Contains(line, "](") || strings.Count(line, "`")%2 != 0 {
				t.Errorf("%s: the line is too long, has a link or splits a command: %s", code, line)
			}
		}
	}
}

func TestProblemIsNotItsOwnCause(t *testing.T) {
	if got := textOf(t, "state-unsaved"); strings.Contains(got, "Causes:") {
		t.Error(got)
	}
}

func TestJSON(t *testing.T) {
	e, err := Lookup("address-unannounced")
	must(t, err)
	got, err := json.Marshal(e)
	must(t, err)

	const want = `{"apiVersion":"poplin/v1alpha1","kind":"ProblemExplanation","code":"address-unannounced",` +
		`"severity":"warning","alert":false,"meaning":"No node can announce a load-balancer address.",` +
		"\"remedy\":\"Remove `spec.drain` from a Node, or check the nodes with `poplin status peers`.\"," +
		`"causes":["node-unlisted"],"page":"docs/reference/problems.md#address-unannounced"}`
	if diff := cmp.Diff(want, string(got)); diff != "" {
		t.Error(diff)
	}
}

func TestUnknownCode(t *testing.T) {
	for code, want := range map[string]string{
		"no-endpoint": `unknown problem code "no-endpoint"; did you mean "no-endpoints"?`,
		"CUT_OFF":     `unknown problem code "CUT_OFF"; did you mean "cut-off"?`,
		"banana":      `unknown problem code "banana"; docs/reference/problems.md lists the codes of this release`,
		"":            `unknown problem code ""; docs/reference/problems.md lists the codes of this release`,
	} {
		if _, err := Lookup(code); err == nil || err.Error() != want {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}
