package cli

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/explain"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/plan"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/status"
	"github.com/poplin-net/poplin/cmd/poplin/internal/display"
)

// hostile is text that erases a line, reverses the direction of text, and adds a
// line and a column.
const hostile = "a\x1b[2K\r\u009b1A\u202e\xff\x7f\nforged\tb"

// checkText reports characters with which text could control a terminal, and
// lines that hostile has added.
func checkText(t *testing.T, what, text string) {
	t.Helper()
	if !strings.Contains(text, "forged b") {
		t.Errorf("%s does not print the text:\n%q", what, text)
	}
	control := func(r rune) bool { return r != '\n' && !unicode.IsGraphic(r) || r == unicode.ReplacementChar }
	if strings.ContainsFunc(text, control) || strings.Contains(text, "\nforged") {
		t.Errorf("%s is not escaped:\n%q", what, text)
	}
}

// TestTextIsEscaped checks that text from pods, other nodes, the kernel and file
// names cannot control the operator's terminal.
func TestTextIsEscaped(t *testing.T) {
	attack := func(what string, write func(io.Writer) error) {
		var out bytes.Buffer
		must(t, write(&out))
		checkText(t, what, out.String())
	}
	checkPart := func(what, part string, change func(*api.Status)) {
		s := sampleStatus()
		change(&s)
		attack(what, func(w io.Writer) error { return status.Write(w, s, part, statusNow) })
	}
	checkPart("the reason of a pod", "pods", func(s *api.Status) { s.Pods[1].Reason = hostile })
	checkPart("the name of a peer", "peers", func(s *api.Status) { s.Peers[0].Name = hostile })
	checkPart("the zone of an address", "pods", func(s *api.Status) { s.Pods[1].Addresses[0] = netip.MustParseAddr("fe80::1%" + hostile) })
	checkPart("an error of a peer", "", func(s *api.Status) { s.Peers[2].Rejected.Error = hostile })
	checkPart("the version of a peer", "peers", func(s *api.Status) { s.Peers[0].Version = hostile })
	checkPart("a problem of a peer", "peers", func(s *api.Status) { s.Peers[0].Health.Worst.What = hostile })
	attack("a pod of a peer", func(w io.Writer) error {
		return status.WriteClusterPods(w, api.Pods{Pods: []api.ClusterPod{{Engine: hostile}}})
	})
	checkPart("a problem", "", func(s *api.Status) { s.Problems[0].What = hostile })

	p := samplePlan()
	p.Operations[0].Origin.File = hostile
	attack("a file name in a plan", func(w io.Writer) error { return plan.Write(w, p, false) })
	p = samplePlan()
	p.Operations[0].Verb, p.Operations[0].After = "add", "sysctl "+hostile
	attack("a sysctl in a plan", func(w io.Writer) error { return plan.Write(w, p, false) })

	packet := samplePacket()
	packet.Paths[0].Reason = hostile
	attack("the path of a packet", func(w io.Writer) error { return explain.WritePacket(w, packet) })
	service := explainedWeb()
	service.Ports[0].Endpoints[0].Reason = hostile
	attack("an endpoint", func(w io.Writer) error { return explain.WriteServiceExplanation(w, service) })
	attack("an error", func(w io.Writer) error {
		display.PrintError(w, errors.Join(io.EOF, errors.New(hostile)).Error())
		return nil
	})
}

// TestFileNamesAreEscaped validates a file whose name and content are hostile.
func TestFileNamesAreEscaped(t *testing.T) {
	dir := documents(t, podDocument)
	must(t, os.WriteFile(filepath.Join(dir, hostile+".yaml"), []byte("kind: \u009b\u202e\n"), 0o644))
	_, out, _ := command(t, "validate", dir)
	checkText(t, "validate", out)
}

// TestJSONIsEscaped checks that JSON has no control characters and keeps the
// value.
func TestJSONIsEscaped(t *testing.T) {
	var out bytes.Buffer
	must(t, display.WriteJSON(&out, hostile))
	if strings.ContainsFunc(strings.TrimSpace(out.String()), func(r rune) bool { return !unicode.IsGraphic(r) }) {
		t.Errorf("not escaped: %q", out.String())
	}
	var got string
	if err := json.Unmarshal(out.Bytes(), &got); err != nil || got != strings.ToValidUTF8(hostile, "\ufffd") {
		t.Errorf("%q, %v", got, err)
	}
}

func TestJournalPriorities(t *testing.T) {
	t.Setenv("JOURNAL_STREAM", "1:2")
	var out strings.Builder
	log, err := cmdutil.NewLogger(&out, "debug", "auto")
	must(t, err)
	log.With("node", "a").Error("it failed")
	log.Warn("w")
	log.Info("i")
	log.Debug("d")
	if want := "<3>msg=\"it failed\" node=a\n<4>msg=w\n<6>msg=i\n<7>msg=d\n"; out.String() != want {
		t.Errorf("got %q, want %q", out.String(), want)
	}
}
