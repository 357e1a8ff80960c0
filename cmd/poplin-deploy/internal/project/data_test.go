package project

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/state"
)

func TestRestart(t *testing.T) {
	const project = `
  db: {image: db, restart: always, networks: {default: null}, volumes: [{type: volume, source: data, target: /data}]}
  migrate: {image: job, depends_on: {db: {condition: service_started}}}
  web: {image: web, depends_on: {db: {condition: service_started}, migrate: {condition: service_completed_successfully}}}
volumes: {data: {name: shop_data}}`

	simulate(t, func(t *testing.T, f *fake) {
		f.deploy(project, "")

		all := []string{"stop db", "start db", "stop web", "start web"}
		for service, want := range map[string][]string{"web": all[2:], "db": all, "": all} {
			f.must(f.host.CheckRestart("shop", service))
			f.begin(project, state.Request{Restart: true, Service: service})
			f.Deploy(t.Context())
			f.wantEvents(want...)
		}

		for service, want := range map[string]string{"migrate": "is a job", "wbe": "it has db, web"} {
			if err := f.host.CheckRestart("shop", service); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: %v", service, err)
			}
		}
	})
}

func TestEditedEnvFileIsAWarning(t *testing.T) {
	const project = `{db: {image: db}}`

	simulate(t, func(t *testing.T, f *fake) {
		f.deploy(project, "")

		for _, content := range []string{"PASSWORD=new", "PASSWORD=edited"} {
			f.write(filepath.Join(f.dir().Path, ".env"), content)
			f.open("shop")
			if w := f.Watch(t.Context()).Warnings; len(w) != 1 || w[0].Remedy != "run `poplin project apply shop`" {
				t.Errorf("%s: %v", content, w)
			}

			f.deploy(project, "")
			if w := f.Watch(t.Context()).Warnings; len(w) > 0 {
				t.Errorf("%s was applied: %v", content, w)
			}
		}
	})
}

func TestRemovalKeepsTheMounts(t *testing.T) {
	simulate(t, func(t *testing.T, f *fake) {
		f.deploy(`{db: {image: db, volumes: [{type: volume, target: /data}]}}`, "")
		mounts := f.containers[0].Mounts
		f.must(f.Remove(t.Context()))

		m, err := f.host.Recall("shop")
		if err != nil || !m.HasRun || len(m.Mounts) != 1 || m.Mounts[0].Volume != mounts[0].Name ||
			!slices.Equal(m.Anonymous, []string{mounts[0].Name}) {
			t.Errorf("got %+v, %v", m, err)
		}
	})
}

func TestImportRepeatsNoJob(t *testing.T) {
	const project = "{app: {build: {context: ./, dockerfile: Dockerfile}}, job: {build: {context: ./, dockerfile: Dockerfile}}}"

	simulate(t, func(t *testing.T, f *fake) {
		s := f.withStore()
		f.committed = map[string]string{"Dockerfile": "FROM scratch"}
		f.deploy(project, "")

		for range 2 { // there and back
			f.containers = nil
			s.prune()
			f.must(f.host.Naturalize("shop", nil, false))
			f.open("shop")

			f.deploy(project, "")
			if len(f.events) != 1 || !strings.HasPrefix(f.events[0], "start app") {
				t.Errorf("events: %q", f.events)
			}
		}

		f.committed["Dockerfile"] = "FROM other"
		if f.deploy(project, ""); !slices.ContainsFunc(f.events, func(e string) bool { return strings.HasPrefix(e, "start job") }) {
			t.Errorf("a new version has the events %q", f.events)
		}
	})
}
