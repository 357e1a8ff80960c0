package project

import (
	"fmt"
	"slices"
	"testing"
)

func TestServerWithMountedSourceIsDrainedAndReplaced(t *testing.T) {
	for order, want := range map[string][]string{"": {"stop php", "start php"}, startFirst: {"start php", "stop php"}} {
		simulate(t, func(t *testing.T, f *fake) {
			web := "php, volumes: [{type: bind, source: ./, target: /app}]" + order
			f.deploy(stack("db", "job", web), "")
			old := f.of("web")[0]

			for range 2 {
				f.begin(stack("db", "crash", web), Request{})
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
