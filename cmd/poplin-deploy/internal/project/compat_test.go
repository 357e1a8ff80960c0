package project

import (
	"maps"
	"slices"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/state"
)

// Release 0.4.0 has stored these digests. With others, an upgrade would replace all containers and run finished migrations again.
func TestCompatibleDigests(t *testing.T) {
	const project = `
  db: {image: db, environment: {B: "2", A: "1"}, volumes: [{type: volume, source: data, target: /data}]}
  migrate: {image: job, command: [migrate, up], depends_on: {db: {condition: service_started}}}
  web: {image: web, networks: {poplin: null}, healthcheck: {test: [CMD, check]}, depends_on: {
    db: {condition: service_started, restart: true}, migrate: {condition: service_completed_successfully}}}
networks: {poplin: {name: poplin, external: true}}
volumes: {data: {name: shop_data}}`

	want := map[string]string{
		"the target":       "feb8d867bd970455e2e6cf8f4065c333",
		"db":               "ff0b718c71319053299ec554d0627ac7",
		"migrate":          "f8574171be44e29059b4b60515d73b8a",
		"web":              "27813bb9922d267fe1834d61df8c3250",
		"volume shop_data": "8babb87d91a3eb90e53d745c8c14eb8a",
	}

	simulate(t, func(t *testing.T, f *fake) {
		plan, err := f.prepare(project, state.Request{})
		f.must(err)

		got := map[string]string{"the target": plan.Target.Digest()}
		maps.Copy(got, plan.Definitions)
		for _, service := range plan.Services {
			got[service.Name] = service.Digest
		}

		if !maps.Equal(got, want) {
			t.Errorf("got %#v", got)
		}
	})
}

func TestCompatibleSecrets(t *testing.T) {
	simulate(t, func(t *testing.T, f *fake) {
		f.write(f.path("private/secrets.json"), `["correct horse", "battery staple"]`)
		f.open("shop")

		if !slices.Equal(f.secrets, []string{"correct horse", "battery staple"}) {
			t.Errorf("got %q", f.secrets)
		}
	})
}

// Release 0.4.0 has stored this key with Compose 2.26. A build without its cache would replace the container.
func TestCompatibleKeyOfABuild(t *testing.T) {
	const project = `{app: {build: {context: ./, dockerfile: Dockerfile, args: {A: "yes"}}}}`

	simulate(t, func(t *testing.T, f *fake) {
		f.host.ProjectsDir = "/nonexistent"
		f.committed = map[string]string{"Dockerfile": "FROM scratch"}
		f.state.Images = []map[string]string{{"app built from 8efd889b7c59e0b2d7ea1759909d4012": "old"}}
		f.upgradeCompose(`"yes"`, `'yes'`)

		plan, err := f.prepare(project, state.Request{})
		f.must(err)

		if !maps.Equal(plan.Images, map[string]string{"app built from 6b2f6ff66dec40816bd639bdf5404ef6": "old"}) {
			t.Errorf("got %v", plan.Images)
		}
	})
}
