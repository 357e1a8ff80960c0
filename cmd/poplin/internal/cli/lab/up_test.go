//go:build linux

//gate:norace The lab scripts that say race cover the commands.

package lab

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/lab"
)

func TestLabTimeoutFollowsTheNodes(t *testing.T) {
	for _, test := range []struct {
		documents, flag int
		want            time.Duration
	}{{0, 3, time.Minute}, {0, 40, 80 * time.Second}, {40, 3, 80 * time.Second}, {2, 40, time.Minute}} {
		text := []byte(`{apiVersion: poplin/v1alpha1, kind: Cluster, metadata: {name: a},
  spec: {podCIDRs: [10.244.0.0/16], serviceCIDRs: [10.96.0.0/16], overlay: {backend: vxlan}}}`)
		for n := 1; n <= test.documents; n++ {
			text = fmt.Appendf(text,
				"\n---\n{apiVersion: poplin/v1alpha1, kind: Node, metadata: {name: node-%d}, spec: {addresses: [192.0.2.%d]}}", n, n)
		}

		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, "all.yaml"), text, 0o644); err != nil {
			t.Fatal(err)
		}

		spec, _, err := lab.Plan(lab.Options{Name: "test", Tree: dir, Count: test.flag})
		if err != nil {
			t.Fatal(err)
		}
		if got := defaultLabTimeout(spec); got != test.want {
			t.Errorf("%d Node documents and --nodes %d: %s, want %s", test.documents, test.flag, got, test.want)
		}
	}
}
