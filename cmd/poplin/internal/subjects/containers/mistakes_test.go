package containers

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/reconciler/docker"
	"github.com/poplin-net/poplin/reconciler/goldentest"
	"github.com/poplin-net/poplin/reconciler/hosttest"
)

func TestMistakes(t *testing.T) {
	config := goldentest.Config(t, `apiVersion: poplin/v1alpha1
kind: Cluster
metadata: {name: c}
spec: {podCIDRs: [10.244.0.0/16], serviceCIDRs: [10.96.0.0/16], runtimePods: [docker]}
`)
	asking := func(servers string) docker.Container {
		c := container("web", "", "", "poplin 10.244.1.130")
		c.ResolvConf = filepath.Join(t.TempDir(), "resolv.conf")
		if err := os.WriteFile(c.ResolvConf, []byte("nameserver 127.0.0.11\n# ExtServers: "+servers+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
		return c
	}
	unrelated := container("other", "", "", "bridge 172.17.0.2")
	unrelated.Labels = nil

	for _, test := range []struct {
		container docker.Container
		want      string
	}{
		{asking("[10.96.0.10]"), ""},
		{asking("[host(127.0.0.53)]"), "--dns 10.96.0.10"},
		{container("web", "shop", "shop", "shop_poplin 172.18.0.2"), "{external: true}"},
		{container("web", "shop", "shop", "shop_default 172.18.0.2"), "network_mode: poplin"},
		{unrelated, ""},
	} {
		d, client := newFake(func(string, routing) error { return nil })
		client.running = []docker.Container{test.container}
		if got := d.Mistakes(config); (len(got) == 0) != (test.want == "") || !strings.Contains(fmt.Sprint(got), test.want) {
			t.Errorf("problems %v, want %q", got, test.want)
		}
	}
}

func TestOneOffContainerIsNotReady(t *testing.T) {
	d, client := newFake(func(string, routing) error { return nil })
	for oneOff, want := range map[string]bool{"True": false, "False": true} {
		c := container("shop-db-run-1", "shop", "shop", "poplin 10.244.1.130")
		c.Health, c.Labels[composeOneOff] = "healthy", oneOff
		client.running = []docker.Container{c}

		if got := d.Containers()[0].Health; (got == "healthy") != want {
			t.Errorf("oneoff=%s: the container is %s", oneOff, got)
		}
	}
}

func TestKernelContainersWithoutDocker(t *testing.T) {
	if !hosttest.Fresh(t) {
		return
	}
	d, client := newFake(func(string, routing) error { return nil })
	client.stopped = true

	for _, step := range []struct {
		command  string
		problems int
	}{
		{"link set lo up", 0}, {"link add docker0 up type bridge", 0},
		{"link add port up master docker0 type veth peer name inside", 0}, {"link set inside up", 1},
	} {
		if out, err := exec.Command("ip", strings.Fields(step.command)...).CombinedOutput(); err != nil {
			t.Fatal(string(out))
		}
		if got := d.Problems(); len(got) != step.problems {
			t.Errorf("after %s: %v", step.command, got)
		}
	}

	if client.stopped = false; len(d.Problems()) > 0 {
		t.Errorf("while Docker runs: %v", d.Problems())
	}
}
