package cli

import (
	"bytes"
	"encoding/binary"
	"io"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/setup"
	"github.com/poplin-net/poplin/schema/source"
)

// asUTF16 returns ASCII text as PowerShell saves it.
func asUTF16(s string) []byte {
	out, _ := binary.Append(nil, binary.LittleEndian, utf16.Encode([]rune("\ufeff"+strings.ReplaceAll(s, "\n", "\r\n"))))
	return out
}

// endless is a reader without an end.
type endless struct{}

func (endless) Read(p []byte) (int, error) { return len(p), nil }

func TestStandardInputLimits(t *testing.T) {
	_, err := cmdutil.ReadStdin(endless{})
	if code, text := exit.Status(err); code != exit.Invalid || !strings.Contains(text, "limit of a tree") {
		t.Errorf("exit code %d: %s", code, text)
	}

	if tree, err := cmdutil.ReadStdin(bytes.NewReader(make([]byte, source.MaxFile+1))); err != nil || len(tree.Warnings) != 1 {
		t.Errorf("larger than a file: warnings %v, error %v", tree.Warnings, err)
	}
}

func TestReadLineWaitsForNoMore(t *testing.T) {
	for in, want := range map[string]string{"\n": "", "a\n": "a", string(asUTF16("a😊b\n")): "a😊b"} {
		rest := readerFunc(func() { t.Errorf("it waits after %q", in) })
		if got := cmdutil.ReadLine(io.MultiReader(strings.NewReader(in), rest)); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

// readerFunc is an empty input that tells when it is read.
type readerFunc func()

func (f readerFunc) Read([]byte) (int, error) {
	f()
	return 0, io.EOF
}

func TestReadLine(t *testing.T) {
	for _, in := range []string{"a:b", "\ufeffa:b\r\nc", string(asUTF16("a:b\nc")), string(asUTF16("a:b"))} {
		if got := cmdutil.ReadLine(strings.NewReader(in)); got != "a:b" {
			t.Errorf("%q: got %q", in, got)
		}
	}
}

func TestValidateNamesSkippedFile(t *testing.T) {
	dir := documents(t, "")
	if err := os.WriteFile(filepath.Join(dir, "db.YML"), nil, 0o644); err != nil {
		t.Fatal(err)
	}

	for flag, want := range map[string]int{"--strict=false": 0, "--strict": exit.Invalid} {
		if code, out, _ := command(t, "validate", flag, dir); code != want || !strings.Contains(out, "db.YML") {
			t.Errorf("%s: exit code %d\n%s", flag, code, out)
		}
	}
}

// TestNextStepsInShell runs the commands of init where a file matches the brackets of an IPv6 address as a pattern.
func TestNextStepsInShell(t *testing.T) {
	var out strings.Builder
	setup.WriteNextSteps(&out, []netip.Addr{netip.MustParseAddr("fd00::1"), netip.MustParseAddr("fd00::2")}, 0, "vxlan")
	_, commands, _ := strings.Cut(out.String(), "here:\n")

	sh := exec.Command("sh", "-c", `mkdir -p root@f:/etc/poplin http:/f:30000
		scp() { echo "$4"; }; ssh() { :; }; systemctl() { :; }; curl() { echo "$5"; }`+commands)
	sh.Dir = t.TempDir()
	if got, err := sh.CombinedOutput(); err != nil || string(got) != "root@[fd00::2]:/etc/poplin/\nhttp://[fd00::1]:30000\n" {
		t.Errorf("%s\ngot %s, %v", commands, got, err)
	}
}

func TestValidateHelpAsksForWholeTree(t *testing.T) {
	if _, out, _ := command(t, "validate", "--help"); !strings.Contains(out, "whole tree") {
		t.Error(out)
	}
}
