package docker

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// answers has the JSON of each path.
type answers map[string]string

func (a answers) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	fmt.Fprint(w, a[r.URL.Path])
	return w.Result(), nil
}

func TestContainerOfAHookIsNoneOfItsService(t *testing.T) {
	c := &Client{http.Client{Transport: answers{
		"/containers/json":      `[{"Id": "web"}, {"Id": "hook"}]`,
		"/containers/web/json":  `{"Id": "web"}`,
		"/containers/hook/json": `{"Id": "hook", "Config": {"Labels": {"com.docker.compose.hook": "pre_start"}}}`,
	}}}

	if got, err := c.Containers(t.Context(), "shop"); err != nil || len(got) != 1 || got[0].ID != "web" {
		t.Errorf("got %+v, %v", got, err)
	}
}

func TestErrorLacksTheOutputOfAHook(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("PATH", dir)
	if err := os.WriteFile(filepath.Join(dir, "docker"), []byte("#!/bin/sh\necho \"$2\" >&2\nexit 1"), 0o755); err != nil {
		t.Fatal(err)
	}

	for stderr, want := range map[string]string{
		"service \"web\" pre_start[1] exited with code 3: a\nhunter2": "its hook pre_start[1] has exited with code 3",
		"web hook exited with status 2: hunter2":                      "its hook post_start has exited with code 2",
	} {
		if _, err := new(Client).Run(t.Context(), dir, "up", stderr); fmt.Sprint(err) != want {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

func TestHasContentOf(t *testing.T) {
	const text = `{"Id": "id", "RootFS": {"Layers": ["layer"]},
		"Config": {"StopSignal": "TERM", "Labels": {"app": "shop", "com.docker.compose.version": "2.26"}}}`

	parse := func(text string) (i Image) {
		if err := json.Unmarshal([]byte(text), &i); err != nil {
			t.Fatal(err)
		}
		return i
	}

	for value, want := range map[string]bool{"id": true, "2.26": true, "layer": false, "TERM": false, "shop": false} {
		if got := parse(text).HasContentOf(parse(strings.Replace(text, value, "other", 1))); got != want {
			t.Errorf("with another %s: got %t", value, got)
		}
	}
}

func TestExecReturnsTheExitCode(t *testing.T) {
	c := &Client{http.Client{Transport: answers{"/containers/web/exec": `{"Id": "1"}`, "/exec/1/json": `{"ExitCode": 7}`}}}

	if code, err := c.Exec(t.Context(), "web", Process{Cmd: []string{"flush"}}); code != 7 || err != nil {
		t.Errorf("got %d, %v", code, err)
	}
}

func TestPauseMakesNoContainerUnhealthy(t *testing.T) {
	for result, want := range map[string]Health{
		`{"ExitCode": -1, "Output": "exec failed: cannot exec in a paused container"}`: "healthy",
		`{"ExitCode": 1}`: Unhealthy,
	} {
		c := &Client{http.Client{Transport: answers{"/containers/web/json": `{"Config": {"Healthcheck": {"Retries": 1}},
			"State": {"Health": {"Status": "unhealthy", "FailingStreak": 1, "Log": [{"ExitCode": 0}, ` + result + `]}}}`}}}

		if got, err := c.Container(t.Context(), "web"); err != nil || got.State.Health.Status != want {
			t.Errorf("after %s: got %q, %v", result, got.State.Health.Status, err)
		}
	}
}
