package project

import (
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/state"
)

func TestRestoredFileIsNamed(t *testing.T) {
	simulate(t, func(_ *testing.T, f *fake) {
		f.committed = map[string]string{"install.php": ""}
		installer := filepath.Join(f.dir().Path, "install.php")
		f.deploy("{app: {image: a}}", "")
		f.must(os.Remove(installer))
		f.wantWarning("the next deployment restores what was deleted on this host: " + installer)

		f.deploy("{app: {image: b}}", "")
		f.wantWarning("the deployment restores what was deleted on this host: " + installer)

		f.committed = nil
		f.deploy("{app: {image: b}}", "")
		f.wantWarning("")
	})
}

func TestDirectoryInPlaceOfAFileIsNamed(t *testing.T) {
	for name, want := range map[string]string{"settings.yml": "has an empty directory at /m", "data": "", "conf.d": ""} {
		simulate(t, func(_ *testing.T, f *fake) {
			f.deploy("{app: {image: a, volumes: [{type: bind, source: ./"+name+", target: /m}]}}", "")
			f.must(os.Mkdir(filepath.Join(f.dir().Path, name), 0o755))
			f.wantWarning(want)
		})
	}
}

func TestDirectoryOfRootIsNamed(t *testing.T) {
	simulate(t, func(t *testing.T, f *fake) {
		uploads := filepath.Join(f.dir().Path, "uploads")
		f.committed = map[string]string{"uploads/.gitkeep": ""}
		f.deploy("{app: {image: a, volumes: [{type: bind, source: ./uploads, target: /u}]}}", "")
		f.wantWarning("")

		f.containers[0].Config.User = "1000:1000"
		f.wantWarning("chown -R 1000:1000 " + uploads)

		f.containers[0].Image = "crash"
		f.wantDown(0, "service app has exited with code 3")
		if remedy := f.Outcome().Down.Remedy; !strings.Contains(remedy, "chown -R 1000:1000 "+uploads) {
			t.Errorf("remedy: %s", remedy)
		}

		f.must(os.Chmod(uploads, 0o777))
		f.wantWarning("")
	})
}

func TestPortOfTheClusterDNS(t *testing.T) {
	simulate(t, func(_ *testing.T, f *fake) {
		f.dns = []netip.Addr{netip.MustParseAddr("10.96.0.10")}
		f.refuses("{dns: {image: a, ports: [{published: '53', target: 53, protocol: udp}]}}", state.Request{}, "Poplin's DNS")
	})
}

func TestContainerFromComposeUpIsNamed(t *testing.T) {
	simulate(t, func(_ *testing.T, f *fake) {
		f.deploy(`{app: {image: a, labels: {net.poplin.proxy-only.80: "true"}}}`, "")
		f.containers = nil
		c := f.add("app", "a", f.dir().Path)
		f.act("start", c)

		c.NetworkSettings.Ports = map[string][]docker.Binding{"80/tcp": {{HostIP: "127.0.0.1", HostPort: "8080"}}}
		f.wantWarning("service app was started by hand")
		f.wantDown(minFaultTime, "")

		c.NetworkSettings.Ports["80/tcp"][0].HostIP = "0.0.0.0"
		f.wantDown(0, "service app is open at port 8080, past the proxy and without its passwords, as after `docker compose up`")
	})
}

func TestWorkerThatEndsLateIsNoJob(t *testing.T) {
	const project = "{import: {image: import}, retry: {image: slow job, restart: on-failure}, " +
		"worker: {image: worker, restart: on-failure}}"

	simulate(t, func(_ *testing.T, f *fake) {
		f.deploy(project, "")
		f.wantDown(10*time.Minute, "")
		f.wantWarning("")

		for _, name := range []string{"import", "worker"} {
			f.of(name)[0].State.Status = docker.Exited
			f.of(name)[0].State.FinishedAt = time.Now()
		}
		f.wantDown(minFaultTime, "service worker has exited with code 0")
		f.wantWarning("service import has exited with code 0 after 10m")

		f.deploy(project, "")
		f.wantEvents("start worker")
	})
}

func TestAwaitedHealthCheckIsNotHastened(t *testing.T) {
	for _, c := range []struct {
		interval, condition string
		want                time.Duration
	}{{"30s", "healthy", 0}, {"10m", "healthy", 90 * time.Second}, {"30s", "started", time.Second}} {
		simulate(t, func(t *testing.T, f *fake) {
			f.begin("{db: {image: db, healthcheck: {test: [CMD, ready], interval: "+c.interval+"}}, "+
				"app: {image: a, depends_on: {db: {condition: service_"+c.condition+"}}}}", state.Request{})

			config, err := f.paths().Resolved()
			f.must(err)
			if got := config.Services["db"].Healthcheck.StartInterval; got != c.want {
				t.Errorf("%+v: start_interval is %s", c, got)
			}
		})
	}
}
