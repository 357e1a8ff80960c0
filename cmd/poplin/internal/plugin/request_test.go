package plugin

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/containernetworking/cni/pkg/skel"
)

func summary(r request, err error) string {
	if err != nil {
		return err.Error()
	}
	return fmt.Sprint(r.Name, " ", r.Labels, r.IPs, " "+r.MAC+" ", r.Ports)
}

func TestCNIRequest(t *testing.T) {
	for _, c := range []struct{ config, args, engine, want string }{
		{want: "id map[] []  []"},
		{args: "IP=10.244.1.7/24,fd00::7;MAC=02-00-00-00-00-0A", want: "[10.244.1.7 fd00::7] 02:00:00:00:00:0a"},
		{args: "IP=10.244.1.7", config: `"runtimeConfig": {"ips": ["fd00::8"]}`, want: "[fd00::8 10.244.1.7]"},
		{args: "IP=10.244.1.7", config: `"args": {"cni": {"ips": ["10.244.1.8"]}}`, want: "[10.244.1.8]"},
		{config: `"runtimeConfig": {"mac": "02:00:00:00:00:01"}`, want: "02:00:00:00:00:01"},
		{args: "IP=web", want: `invalid IP address "web"`},
		{args: "MAC=web", want: "invalid MAC address"},
		{args: "K8S_POD_NAME=web;K8S_POD_NAMESPACE=shop", want: "web map[poplin/namespace:shop]"},
		{args: "K8S_POD_NAMESPACE=shop;poplin_label_poplin/namespace=own", want: "map[poplin/namespace:own]"},
		{args: "K8S_POD_NAME=web;K8S_POD_NAMESPACE=web", engine: "/usr/bin/podman", want: "web map[]"},
		{
			config: `"runtimeConfig": {"portMappings": [{"hostPort": 8080, "containerPort": 80, "protocol": "udp", "hostIP": ""}]}`,
			want:   "[{invalid IP 8080 80 udp}]",
		},
		{ // containerd and nerdctl
			config: `"runtimeConfig": {"portMappings": [{"HostPort": 8080, "ContainerPort": 80, "Protocol": "tcp", "HostIP": "0.0.0.0"}]}`,
			want:   "[{0.0.0.0 8080 80 tcp}]",
		},
	} {
		n, err := readNetwork([]byte("{" + c.config + "}"))
		if err != nil {
			t.Fatal(err)
		}

		got := summary(n.request(&skel.CmdArgs{ContainerID: "id", Args: c.args}, process{program: c.engine}))
		if !strings.Contains(got, c.want) {
			t.Errorf("%s %s: got %s, want %s", c.args, c.config, got, c.want)
		}
	}
}

func TestNetavarkRequest(t *testing.T) {
	const port = `"port_mappings": [{"host_ip": "192.0.2.1", "container_port": 80, `
	for input, want := range map[string]string{
		`"port_mappings": null, "network_options": {"static_mac": null}`:      " map[] []  []",
		`"network_options": {"static_mac": "02:00:00:00:00:01"}`:              "02:00:00:00:00:01",
		`"network_options": {"options": {"label.app": "web", "mtu": "1400"}}`: "map[app:web]",
		port + `"host_port": 65534, "protocol": "udp", "range": 2}]`:          "[{192.0.2.1 65534 80 udp} {192.0.2.1 65535 81 udp}]",
		port + `"host_port": 8080, "protocol": "tcp,udp"}]`:                   "[{192.0.2.1 8080 80 tcp} {192.0.2.1 8080 80 udp}]",
		port + `"host_port": 65535, "protocol": "tcp", "range": 2}]`:          "the last port is 65535",
	} {
		var c netavarkInput
		if err := json.Unmarshal([]byte("{"+input+"}"), &c); err != nil {
			t.Fatal(err)
		}
		if got := summary(c.request("")); !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", input, got, want)
		}
	}
}

func TestStoreFlags(t *testing.T) {
	for args, want := range map[string]string{
		"run -d nginx":                            "",
		"--root /a --runroot=/b run nginx":        "--root /a --runroot=/b",
		"--log-level debug --root /a start web":   "--root /a",
		"--transient-store --syslog run nginx":    "--transient-store",
		"container run -d --root /a nginx":        "--root /a",
		"run --rm nginx --root /www":              "",
		"run --name web nginx serve --root /www":  "",
		"--root /a kube play --tmpdir /t pod.yml": "--root /a --tmpdir /t",
		"--root": "",
	} {
		if got := strings.Join(storeFlags(strings.Fields(args)), " "); got != want {
			t.Errorf("podman %s: got %q, want %q", args, got, want)
		}
	}
}

func TestPodmanLabels(t *testing.T) {
	t.Setenv(labelsOf, "1f")
	t.Setenv("CNI_COMMAND", "ADD")

	for script, want := range map[string]string{
		`echo '[{"Config": {"Labels": {"app": "web"}}}]'`:                                  "map[app:web] <nil>",
		`[ $0 = pod ] && echo '{"Labels": {"app": "pod"}}' || echo '[{"Pod": "2f"}]'`:      "map[app:pod] <nil>",
		`printf '[{"Config": {"Labels": {"env": "%s"}}}]' "$POPLIN_LABELS_OF$CNI_COMMAND"`: "map[env:] <nil>",
		`printf 'warning\nError: no such container\n' >&2; exit 1`:                         "inspect 1f`: Error: no such container",
		`echo text`: "invalid character",
	} {
		labels, err := podman{"sh", "-c", script}.labels(t.Context(), "1f")
		if got := fmt.Sprint(labels, err); !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", script, got, want)
		}
	}

	ctx, cancel := context.WithTimeout(t.Context(), redialPause)
	defer cancel()
	_, err := podman{"sh", "-c", "exec tail -f /dev/null"}.labels(ctx, "1f")
	wantError(t, err, "no answer in time")
}
