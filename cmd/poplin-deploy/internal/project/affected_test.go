package project

import (
	"fmt"
	"slices"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/state"
)

const withSource = ", volumes: [{type: bind, source: ./, target: /app}]"

const sharedStartFirst = startFirst + `, labels: {net.poplin.shared-data: "true"}`

func TestServerWithMountedSourceIsDrainedAndReplaced(t *testing.T) {
	for order, want := range map[string][]string{"": {"stop php", "start php"}, sharedStartFirst: {"start php", "stop php"}} {
		simulate(t, func(t *testing.T, f *fake) {
			web := "php" + withSource + order
			f.deploy(stack("db", "job", web), "")
			old := f.of("web")[0]

			for range 2 {
				f.begin(stack("db", "crash", web), state.Request{})
				if !slices.Contains(f.drained, old.ID) {
					t.Error("the files have changed without a drain")
				}

				f.Deploy(t.Context())
				f.wantEvents("start crash")
				if !slices.Equal(f.draining, []string{old.ID}) {
					t.Errorf("drained after the failure: %q", f.draining)
				}
			}

			f.deploy(stack("db", "job", web), "")
			f.wantEvents(want...)
			if old.Runs() || len(f.draining) > 0 {
				t.Errorf("after the revert: %+v, drained: %q", old.State, f.draining)
			}
		})
	}
}

func TestWorkerWithoutRestartPolicyFollowsItsDependency(t *testing.T) {
	const project = "{kv: {image: %s, networks: {default: null}}, worker: {image: w, depends_on: {kv: {condition: service_started}}}}"

	simulate(t, func(_ *testing.T, f *fake) {
		f.deploy(fmt.Sprintf(project, "kv1"), "")
		f.deploy(fmt.Sprintf(project, "kv2"), "")
		f.wantEvents("stop kv1", "start kv2", "stop w", "start w")

		f.deploy(fmt.Sprintf(project, "kv2"), "")
		f.wantEvents()
	})
}

func TestRevertDoesNotWaitForTheServerThatItReplaces(t *testing.T) {
	const web = "php" + withSource + sharedStartFirst

	simulate(t, func(t *testing.T, f *fake) {
		f.deploy(stack("db", "job", web), "")
		f.deploy(stack("db", "crash", web), "job migrate has exited with code 3")

		f.begin(stack("db", "job", web), state.Request{})
		f.of("web")[0].Image = "deaf" // it has loaded the bad code
		f.Deploy(t.Context())
		f.wantEvents("start php", "stop deaf")
	})
}

func TestExposedServerStaysDrainedBesideItsSuccessor(t *testing.T) {
	const web = "php" + withSource + sharedStartFirst

	simulate(t, func(t *testing.T, f *fake) {
		f.deploy(stack("db", "job", web), "")
		f.deploy(stack("db", "crash", web), "job migrate has exited with code 3")

		old := f.of("web")[0]
		f.balancer = drainObserver{f, func(ids []string) {
			if old.Runs() && !slices.Contains(ids, old.ID) {
				t.Error("the server that has seen the bad code gets requests again")
			}
		}}
		f.deploy(stack("db", "job", web), "")
	})
}

type drainObserver struct {
	Balancer
	observe func(ids []string)
}

func (o drainObserver) Drain(ids []string) {
	o.observe(ids)
	o.Balancer.Drain(ids)
}

func TestNewMountDoesNotExposeTheOldServer(t *testing.T) {
	simulate(t, func(t *testing.T, f *fake) {
		f.deploy(stack("db", "job", "php"), "")
		f.deploy(stack("db", "crash", "php"+withSource), "job migrate has exited with code 3")
		if len(f.draining) > 0 {
			t.Errorf("drained after the failure: %q", f.draining)
		}

		f.deploy(stack("db", "job", "php"), "")
		f.wantEvents()
	})
}

func TestVolumeThatBindsSourceExposesTheServer(t *testing.T) {
	const volumes = "\nvolumes: {source: {name: shop_source, driver_opts: {o: bind, device: ./}}}"
	const web = "php, volumes: [{type: volume, source: source, target: /app}]"

	simulate(t, func(t *testing.T, f *fake) {
		f.deploy(stack("db", "job", web)+volumes, "")

		f.deploy(stack("db", "crash", web)+volumes, "job migrate has exited with code 3")
		if len(f.draining) != 1 {
			t.Errorf("drained after the failure: %q", f.draining)
		}
	})
}
