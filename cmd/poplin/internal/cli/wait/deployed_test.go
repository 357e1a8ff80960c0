package wait

import (
	"context"
	"encoding/json"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/syncstate"
	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/waiting"
	projects "github.com/poplin-net/poplin/cmd/poplin/internal/subjects/projects/view"
	"github.com/poplin-net/poplin/schema"
)

// watchedLog calls found when it has a text.
type watchedLog struct {
	strings.Builder
	text  string
	found func()
}

func (l *watchedLog) Write(p []byte) (int, error) {
	n, err := l.Builder.Write(p)
	if strings.Contains(l.String(), l.text) {
		l.found()
	}
	return n, err
}

func TestWaitSaysWhatItWaitsFor(t *testing.T) {
	t.Parallel()

	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()

	const want = "Waiting: the daemon is not reachable\n"
	var stdout strings.Builder
	stderr := &watchedLog{text: want, found: cancel}

	c := NewCommand()
	c.SilenceErrors, c.SilenceUsage = true, true
	c.SetArgs([]string{"ready", "--run-dir", t.TempDir()})
	c.SetOut(&stdout)
	c.SetErr(stderr)

	if err := c.ExecuteContext(ctx); err == nil || stderr.String() != want || stdout.Len() > 0 {
		t.Errorf("got %v after %q, and the output %q", err, stderr, &stdout)
	}
}

func TestWaitDeployedSaysWhatItWaitsFor(t *testing.T) {
	t.Parallel()

	hosts := []api.ProjectHost{{Node: "beta", State: api.ProjectPending}}
	shop := api.Project{Name: schema.Name{Namespace: "web", Name: "shop"}, Hosts: hosts}
	answers := map[string]any{
		"/v1/status":   api.Status{Ready: true, Sync: &syncstate.Status{}},
		"/v1/projects": api.Projects{Revision: "main@2222222", Projects: []api.Project{shop}},
	}
	daemon := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_ = json.NewEncoder(w).Encode(answers[r.URL.Path])
	}))
	defer daemon.Close()
	client := api.NewClientOver(func(context.Context) (net.Conn, error) { return net.Dial("tcp", daemon.Listener.Addr().String()) })

	for revision, want := range map[string]string{
		"2222222": "web/shop on beta: the deployer has not reported",
		"":        "`poplin sync run` is not running",
	} {
		if revision == "" && !cmdutil.IsLinux {
			continue
		}

		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
		log := &watchedLog{text: want, found: cancel}
		fetch := &syncWait{client: client, dir: t.TempDir(), reasons: waiting.Start(log, waiting.ForDaemon)}
		err := awaitDeployment(ctx, projects.Deployment{Revision: revision}, fetch, log)
		fetch.reasons.Stop()
		cancel()

		if err == nil || !strings.Contains(log.String(), want) {
			t.Errorf("got %v after %q, want %q", err, log, want)
		}
	}
}
