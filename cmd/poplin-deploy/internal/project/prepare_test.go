package project

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/files"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/state"
)

func TestRefusalsStopNothing(t *testing.T) {
	const port = `, ports: [{published: "8080", protocol: sctp}]`

	simulate(t, func(t *testing.T, f *fake) {
		f.open("blog")
		f.deploy("{web: {image: a, container_name: front}, db: {image: a}}", "")
		f.containers[0].NetworkSettings.Ports = map[string][]docker.Binding{"80/sctp": {{HostIP: "0.0.0.0", HostPort: "8080"}}}

		f.networks[0].IPAM.Config = []struct{ Subnet string }{{"10.244.0.0/24"}}

		f.open("shop")
		f.volumes = append(f.volumes, docker.Resource{Name: "v"})
		f.deploy("{web: {image: a, volumes: [{type: bind, source: ./data, target: /d}]}}\nvolumes: {v: {name: v}}", "")
		f.write(filepath.Join(f.dir().Path, ".env"), "PASSWORD=hunter2")
		f.write(filepath.Join(f.dir().Path, "data/rows"), "")
		f.must(os.Symlink("/etc", filepath.Join(f.dir().Path, "data/planted")))

		for _, c := range [][2]string{
			{"{}", "no active service"},
			{"{web: {image: typo}}", "cannot get the image typo: denied for ***"},
			{"{web: {image: a, network_mode: host}}", "cannot be a pod"},
			{"{web: {image: a, container_name: x" + startFirst + "}}", "cannot run twice"},
			{"{web: {image: a" + port + startFirst + "}}", "cannot run twice"},
			{"{web: {image: a" + port + "}}", "the compose project blog has it"},
			{"{web: {image: a" + port + ", scale: 2}}", "several containers"},
			{`{web: {image: a, labels: {net.poplin.proxy-only.81: "true"}, ports: [{target: 81, protocol: tcp}]}}`, "past the proxy"},
			{"{web: {image: a, container_name: front}}", "taken by the compose project blog"},
			{"{web: {image: a, hostname: db}}", "blog would reach it in place of its own service db"},
			{"{db: {image: a, networks: {p: }}}\nnetworks: {p: {name: poplin, external: true}}", "blog would reach it"},
			{"{web: {image: a}, front: {image: a, networks: {default: }}}", "shop would reach it in place of its own service front"},
			{"{app: {image: a, network_mode: 'container:vpn'}}", "the container vpn"},
			{"{web: {image: a, devices: [/dev/missing]}}", "needs /dev/missing"},
			{"{web: {image: a, volumes: [{type: bind, source: ../data , target: /d}]}}", "the path ../data"},
			{"{web: {image: a, volumes: [{type: bind, source: ./data/planted/cron.d, target: /d}]}}", "a container may have made"},
			{"{web: {image: a, volumes: [{type: bind, source: ./shop/data, target: /d}]}}", "without its data"},
			{"{web: {image: a}}\nnetworks: {n: {name: n, ipam: {config: [{subnet: 10.0.0.0/8}]}}}", "overlaps that of poplin"},
			{`{web: {image: a, ports: [{published: "80", protocol: tcp}]}}`, "the hostPort of a Pod"},
			{"{web: {image: a, env_file: data/planted/passwd}}", "link"},
			{"{web: {image: a}}\nnetworks: {n: {name: proxy, external: true}}", "external network proxy does not exist"},
			{"{web: {image: a}}\nvolumes: {v: {name: v, driver: nfs}}", "cannot change the volume v"},
		} {
			f.refuses(c[0], state.Request{}, c[1])
		}

		f.write(filepath.Join(f.dir().Path, "compose.yaml"), "changed by a container")
		f.refuses("{web: {image: a}}", state.Request{}, "compose.yaml")
	})
}

const withData = "{db: {image: latest, volumes: [{type: bind, source: ./data, target: /data}]}}"

// addForeign adds a stopped project with data and an env file.
func (f *fake) addForeign(dir string) {
	f.write(filepath.Join(dir, "data/rows"), "rows")
	f.write(filepath.Join(dir, ".env"), "")

	c := f.add("db", "older", dir)
	c.State.Status = docker.Exited
	c.Config.Image = "latest"
	c.Mounts = []docker.Mount{{Type: "bind", Source: filepath.Join(dir, "data"), Destination: "/data", RW: true}}
}

func TestAdoption(t *testing.T) {
	simulate(t, func(t *testing.T, f *fake) {
		dir := t.TempDir()
		f.addForeign(dir)

		f.open("live_shop")
		f.refuses(withData, state.Request{}, "would start beside it without its data")

		f.open("shop")
		f.refuses(withData, state.Request{}, "already runs from "+dir)
		if f.must(f.Remove(t.Context())); len(f.containers) != 1 {
			t.Fatal("the removal of a refused Project has removed a container")
		}

		f.refuses("{db: {image: latest}}", state.Request{Adopt: true}, "would lose the data")
		f.deploy(withData, "")
		f.wantEvents("start older")
		if !files.AreSame(filepath.Join(dir, "data/rows"), filepath.Join(f.dir().Path, "data/rows")) {
			t.Error("the data has not moved")
		}
		if info, err := os.Stat(dir); err != nil || info.Mode().Perm() != 0o700 {
			t.Errorf("a directory from a private parent is open to all: %v, %v", info, err)
		}
	})
}

func TestAdoptionFromTheCheckoutNeedsItsData(t *testing.T) {
	simulate(t, func(t *testing.T, f *fake) {
		dir := filepath.Join(f.host.ConfigDir, "shop")
		f.addForeign(dir)
		f.must(os.Mkdir(f.dir().Path, 0o755))

		for _, name := range []string{".env", "data"} {
			f.refuses(withData, state.Request{}, filepath.Join(dir, name))
			f.must(os.Rename(filepath.Join(dir, name), filepath.Join(f.dir().Path, name)))
		}
		f.deploy(withData, "")
	})
}

func TestUnreadableStateIsNotReplaced(t *testing.T) {
	simulate(t, func(t *testing.T, f *fake) {
		for content, want := range map[string]string{`{"version": 3}`: "has version 3", `{"vers`: "state.json"} {
			f.write(f.path(state.File), content)
			if _, err := f.host.Open("shop", f); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: got %v", content, err)
			}
		}
	})
}

func TestCompatibleState(t *testing.T) {
	simulate(t, func(t *testing.T, f *fake) {
		fixture, err := os.ReadFile("testdata/state-1.json")
		f.must(err)
		f.write(f.path(state.File), string(fixture))

		f.open("shop")
		f.must(f.save())

		var want, got map[string]any
		f.must(errors.Join(json.Unmarshal(fixture, &want), readJSON(f.path(state.File), &got)))
		want["version"] = float64(state.FileVersion)
		if !reflect.DeepEqual(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
	})
}

func TestRemedyForTooManyNetworks(t *testing.T) {
	for _, cause := range []string{
		"could not find an available, non-overlapping IPv4 address pool among the defaults to assign to the network",
		"all predefined address pools have been fully subnetted",
	} {
		if e := Explain(errors.New("cannot create service web: " + cause)); !strings.Contains(e.Remedy, "default-address-pools") {
			t.Errorf("%+v", e)
		}
	}
}

func TestAdoptionKeepsTheValuesOfVariables(t *testing.T) {
	// The fake does not interpolate, so the remark has the variables.
	const project = "{db: {volumes: [{type: bind, source: ./data, target: /data}], %s}}\n" +
		"x-remark: ${PW:-changeme} ${TAG:-edge} ${BIND:-0.0.0.0} ${KEY:-}"

	simulate(t, func(t *testing.T, f *fake) {
		f.addForeign(t.TempDir())
		f.containers[0].Config.Env = []string{"PASSWORD=hunter2", "SAME=changeme$"}

		for fields, want := range map[string]string{
			"image: edge": "TAG",
			"image: latest, command: [--password, changeme]":                "PW",
			"image: latest, environment: {PASSWORD: changeme}":              "PW",
			"image: latest, environment: {PASSWORD: ''}":                    "KEY",
			"image: latest, environment: {PASSWORD: null}":                  "PASSWORD",
			"image: latest, ports: [{host_ip: 0.0.0.0, published: '5432'}]": "BIND",
		} {
			f.refuses(fmt.Sprintf(project, fields), state.Request{Adopt: true}, "would get the defaults of "+want)
		}

		f.write(filepath.Join(f.dir().Path, ".env"), "TAG=edge")
		f.deploy(fmt.Sprintf(project, "image: edge, environment: {PASSWORD: other, SAME: changeme$$}"), "")
	})
}

func TestChangedNetworkDetachesNoVolumeOfAReplica(t *testing.T) {
	const project = "{kv: {image: a, scale: 2, volumes: [{type: volume, target: /data}]}}\nnetworks: {n: {name: default, internal: %t}}"

	simulate(t, func(_ *testing.T, f *fake) {
		f.networks = append(f.networks, docker.Resource{ID: "n", Name: "default", Labels: map[string]string{docker.ProjectLabel: "shop"}})
		f.deploy(fmt.Sprintf(project, false), "")
		f.refuses(fmt.Sprintf(project, true), state.Request{}, "would lose their anonymous volumes")
	})
}

func TestComposeFileVariableIsNotIgnored(t *testing.T) {
	simulate(t, func(_ *testing.T, f *fake) {
		f.write(filepath.Join(f.dir().Path, ".env"), "COMPOSE_FILE=compose.yaml:live.yaml")
		f.refuses(withData, state.Request{}, "sets COMPOSE_FILE")

		f.write(filepath.Join(f.dir().Path, ".env"), "COMPOSE_FILE=./compose.yaml")
		f.deploy(withData, "")
	})
}
