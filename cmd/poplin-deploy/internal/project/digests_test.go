package project

import (
	"context"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
)

const printedByV2 = `
  db:
    image: db
    healthcheck:
      test: [CMD, ready]
      start_period: 5s
    secrets: [{source: s, mode: 288}]
    volumes: [{type: bind, source: ./data, target: /data, bind: {create_host_path: true}}]
  migrate: {image: job%d, environment: {A: "yes"}, volumes: [{type: bind, source: ./log, target: /log, bind: {create_host_path: true}}]}
volumes: {v: {name: v, labels: {backup: "yes"}}}`

// upgradeCompose changes how compose prints all files.
func (f *fake) upgradeCompose(pairs ...string) {
	f.intercept(func(_ context.Context, _ []string, out *docker.Output) error {
		out.Stdout = strings.NewReplacer(pairs...).Replace(out.Stdout)
		return nil
	})
}

func TestUpgradeOfComposeChangesNothing(t *testing.T) {
	for _, hasHistory := range []bool{true, false} {
		simulate(t, func(_ *testing.T, f *fake) {
			f.volumes = []docker.Resource{{Name: "v"}}
			f.deploy(fmt.Sprintf(printedByV2, 1), "")
			f.deploy(fmt.Sprintf(printedByV2, 2), "")
			if !hasHistory {
				f.must(os.RemoveAll(f.path("history.json")))
			}

			f.upgradeCompose(`"yes"`, `'yes'`, "create_host_path: true", "", "mode: 288", `mode: "0440"`)
			for _, version := range []int{2, 1, 2} {
				f.open("shop")
				f.deploy(fmt.Sprintf(printedByV2, version), "")
				f.wantEvents()
			}

			f.deploy(strings.Replace(fmt.Sprintf(printedByV2, 2), `A: "yes"`, `A: "no"`, 1), "")
			f.wantEvents("start job2")
		})
	}
}

func TestUnknownDefaultsOfComposeChangeNothing(t *testing.T) {
	simulate(t, func(_ *testing.T, f *fake) {
		f.volumes = []docker.Resource{{Name: "v"}}
		f.deploy(fmt.Sprintf(printedByV2, 1), "")
		f.must(os.RemoveAll(f.path("history.json")))

		for _, pairs := range [][]string{
			{"{type: bind", "{future: 1, type: bind"}, {"{future: 1", "{future: one", "{name: v", "{a: b, name: v"},
		} {
			f.upgradeCompose(pairs...)
			for range 2 {
				f.open("shop")
				f.deploy(fmt.Sprintf(printedByV2, 1), "")
				f.wantEvents()
			}
		}

		f.deploy(strings.Replace(fmt.Sprintf(printedByV2, 1), "5s", "6s", 1), "")
		f.wantEvents("stop db", "start db")
	})
}
