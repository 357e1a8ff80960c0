//go:build linux

//gate:norace The tests are measurements.

package main

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"regexp"
	"testing"

	"github.com/poplin-net/poplin/reconciler/hosttest"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/parser"
)

func TestMain(m *testing.M) { hosttest.Main(m, map[string]func(){"poplin-bench": main}) }

// TestBenchmarks checks that the benchmarks fill every cell of their tables.
func TestBenchmarks(t *testing.T) {
	if os.Getenv("POPLIN_TEST_LONG") != "1" {
		t.Skip("keeps all processors busy: set POPLIN_TEST_LONG=1")
	}
	hosttest.NeedNamespaces(t)
	t.Run("services", func(t *testing.T) {
		hosttest.Need(t, "nft", "curl")
		runBenchmark(t, "services", 7, 2)
	})
	t.Run("kube-proxy", func(t *testing.T) {
		if _, err := exec.LookPath("kube-proxy"); err != nil || os.Geteuid() != 0 {
			hosttest.Skip(t, errors.New("needs root, and kube-proxy, kube-apiserver and etcd in one directory of PATH"))
		}
		hosttest.Need(t, "nft", "iptables-legacy", "openssl")
		runBenchmark(t, "kube-proxy", 6, 3) // the other rows have only Poplin's cell
	})
	t.Run("overlay", func(t *testing.T) {
		hosttest.NeedTUN(t)
		runBenchmark(t, "overlay", 9, 3)
	})
	t.Run("sync", func(t *testing.T) {
		hosttest.Need(t, "ssh-keygen")
		runBenchmark(t, "sync", 3, 1)
	})
	t.Run("firewall", func(t *testing.T) {
		runBenchmark(t, "firewall", 1, 2) // the mode off has no ratio
	})
	t.Run("cost", func(t *testing.T) {
		runBenchmark(t, "cost", 8, 1)
	})
	t.Run("scale", func(t *testing.T) {
		runBenchmark(t, "scale", len(inputs)*len(scaleCommands), 6)
	})
	t.Run("policy", func(t *testing.T) {
		hosttest.Need(t, "nft")
		runBenchmark(t, "policy", 4, 2) // the mode off has no cells for remote pods and ratios
	})
	t.Run("ingress", func(t *testing.T) {
		if os.Geteuid() != 0 {
			hosttest.Skip(t, errors.New("needs root"))
		}
		hosttest.Need(t, "caddy", "nginx", "openssl")
		runBenchmark(t, "ingress", 22, 3) // the rows about changes have only Poplin's cell
	})
	t.Run("page", func(t *testing.T) {
		hosttest.Need(t, "chromium", "nft", "curl")
		hosttest.NeedTUN(t)
		dir := t.TempDir()
		runBenchmark(t, "page", 7, 2, "--screenshots", dir)
		if pictures, _ := os.ReadDir(dir); len(pictures) != 2*8 {
			t.Errorf("%d screenshots, want 8 of each column", len(pictures))
		}
	})
	t.Run("dns", func(t *testing.T) {
		hosttest.Need(t, "dnsperf")
		columns := 2
		if _, err := exec.LookPath("unbound"); err == nil {
			columns *= 2
		}
		runBenchmark(t, "dns", 2, columns)
	})
}

func runBenchmark(t *testing.T, name string, rows, columns int, flags ...string) {
	runtime := t.TempDir()
	cmd := exec.Command("poplin-bench", append([]string{name, "--quick"}, flags...)...)
	cmd.Env = append(os.Environ(), "XDG_RUNTIME_DIR="+runtime)
	table, err := cmd.Output()
	if err != nil {
		t.Fatalf("%v\n%s", err, err.(*exec.ExitError).Stderr)
	}
	t.Logf("\n%s", table)
	complete := regexp.MustCompile(fmt.Sprintf(`(?m)^\S.*\)(  +[0-9.]+){%d}$`, columns))
	if lines := complete.FindAll(table, -1); len(lines) != rows {
		t.Errorf("%d complete rows, want %d", len(lines), rows)
	}
	if left, _ := os.ReadDir(runtime + "/poplin-lab"); len(left) > 0 {
		t.Errorf("%s was not removed", left[0].Name())
	}
}

// TestDocuments checks that the documents are valid and have all services.
func TestDocuments(t *testing.T) {
	p := parser.New()
	s := size{700, 4}
	var files []schema.File
	for name, text := range s.documents(firstNode) {
		files = append(files, schema.File{Path: name, Content: []byte(text)})
	}
	config, diagnostics := p.Parse(files)
	if config == nil || len(diagnostics) > 0 || len(config.Services) != s.services {
		t.Errorf("%v", diagnostics)
	}
}

// TestShopDocuments checks that the documents of node-1 are valid and have all services and pods.
func TestShopDocuments(t *testing.T) {
	s := shop{nodes: 50, services: 700}
	var files []schema.File
	for name, text := range s.allDocuments() {
		files = append(files, schema.File{Path: name, Content: []byte(text)})
	}

	config, diagnostics := parser.New().Parse(files)
	if config == nil || len(config.Services) != s.services || len(config.Pods) != maxDaemons*len(shopApps) {
		t.Errorf("%v", diagnostics)
	}
}

// TestScaleDocuments checks that both revisions of each input are valid, and that they differ.
// A long run takes the large size, which must be within the limits of the parser.
func TestScaleDocuments(t *testing.T) {
	for _, in := range inputs {
		items := min(10*in.usual, 200)
		if os.Getenv("POPLIN_TEST_LONG") == "1" {
			items = 10 * in.usual
		}

		base, edited := in.files(items, false), in.files(items, true)
		if maps.Equal(base, edited) {
			t.Errorf("%s: nothing is edited", in.name)
		}

		for _, documents := range []map[string]string{base, edited} {
			var files []schema.File
			for name, text := range documents {
				files = append(files, schema.File{Path: name, Content: []byte(text)})
			}
			if config, diagnostics := parser.New().Parse(files); config == nil {
				t.Errorf("%s: %v", in.name, diagnostics)
			}
		}
	}
}

func TestParseSize(t *testing.T) {
	for text, want := range map[string]size{"10": {10, 1}, "10000x10": {10000, 10}, "1": {}, "x": {}, "10x": {10, 1}, "10x101": {}, "99999999": {}} {
		got, err := parseSize(text)
		if (err == nil) != (want != size{}) || err == nil && got != want {
			t.Errorf("%s: %v %v", text, got, err)
		}
	}
}

func TestPairedRatio(t *testing.T) {
	if ratio, spread := pairedRatio([]float64{1, 4, 2}, []float64{2, 8, 4}); ratio != 0.5 || spread != 0 {
		t.Errorf("on a machine whose speed changes: %v ± %v, want 0.5 ± 0", ratio, spread)
	}
	if ratio, spread := pairedRatio([]float64{1, 3}, []float64{2, 2}); ratio != 1 || spread != 0.5 {
		t.Errorf("with samples that scatter: %v ± %v, want 1 ± 0.5", ratio, spread)
	}
}
