package docker

import (
	"testing"

	"github.com/poplin-net/poplin/schema/healthcheck"
)

func TestPauseMakesNoContainerUnhealthy(t *testing.T) {
	d := newFake(t, "testdata/docker-26.1.json")
	d.timing = quick
	d.start()
	d.run(&poplin)
	d.await("web-1")

	logResults := func(name string, log ...healthcheck.Result) {
		d.change("web-1", func(summary, details map[string]any) {
			summary["Status"] = "Up 2 hours (unhealthy)"
			details["State"].(map[string]any)["Health"] = healthcheck.State{Status: "unhealthy", FailingStreak: len(log), Log: log}
			details["Config"].(map[string]any)["Labels"] = map[string]string{"log": name}
		})
		eventually(t, "web-1 is inspected", func() bool { return d.client.Containers()[0].Labels["log"] == name })
	}

	refused := healthcheck.Result{ExitCode: -1, Output: "exec failed: cannot exec in a paused container"}
	logResults("paused", refused, refused, refused, refused, refused)

	lists := len(d.sent("GET /containers/json"))
	eventually(t, "more lists have come", func() bool {
		if got := d.health(); got != "healthy" {
			t.Fatalf("after a pause, web-1 is %s", got)
		}
		return len(d.sent("GET /containers/json")) > lists+2
	})

	// Docker sends no event for this, because its status stays the same.
	logResults("failed", refused, refused, refused, refused, healthcheck.Result{ExitCode: 1})
	if got := d.health(); got != "unhealthy" {
		t.Errorf("after a failed check, web-1 is %s", got)
	}
}
