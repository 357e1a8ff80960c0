package project

import (
	"path/filepath"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/state"
)

func TestContainerDoesNotDecideTheVariables(t *testing.T) {
	const project = "{app: {image: a, labels: {tag: '${TAG:-1}'}, volumes: [{type: bind, source: ./., target: /app}]}}"

	simulate(t, func(_ *testing.T, f *fake) {
		dotEnv := filepath.Join(f.dir().Path, ".env")
		f.deploy(project, "")
		f.containers[0].Mounts[0].Source = f.dir().Path

		f.write(dotEnv, "APP_KEY=generated")
		_, err := f.prepare(project, state.Request{})
		f.must(err)

		f.write(dotEnv, "COMPOSE_PROFILES=debug")
		f.refuses(project, state.Request{}, "COMPOSE_PROFILES has changed")
		f.write(dotEnv, "TAG=2")
		f.refuses(project, state.Request{Restart: true}, "TAG has changed")

		f.containers[0].Mounts[0].RW = false
		_, err = f.prepare(project, state.Request{})
		f.must(err)

		f.containers[0].Mounts[0].RW = true
		f.write(dotEnv, "TAG=3")
		f.begin(project, state.Request{Env: true})
		f.deploy(project, "")
	})
}

func TestContainerDoesNotDecideTheVariablesThroughALink(t *testing.T) {
	const project = "{app: {image: a, labels: {tag: '${TAG:-1}'}, volumes: [{type: bind, source: ./config, target: /config}]}}"

	simulate(t, func(_ *testing.T, f *fake) {
		f.links = map[string]string{".env": "config/env"}
		env := filepath.Join(f.dir().Path, "config/env")
		f.write(env, "TAG=1")
		f.deploy(project, "")
		f.containers[0].Mounts[0].Source = filepath.Dir(env)

		f.write(env, "TAG=2")
		f.refuses(project, state.Request{}, "TAG has changed")
	})
}
