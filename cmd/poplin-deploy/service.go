package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"syscall"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/cmd/internal/companion"
	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/agent"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/files"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/hold"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/project"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/state"
	"github.com/poplin-net/poplin/schema"
)

// The commands reach the service on a socket in its state directory, with deploy.ReportPath and this route.
const applyPath = "/v1/apply"

// application is the body of applyPath.
type application struct {
	Name schema.Name `json:"name"`
	state.Request
}

// run is the service.
func (o *options) run(ctx context.Context, host *project.Host) (err error) {
	if host.StateDir, err = filepath.Abs(o.stateDir); err != nil {
		return err
	}

	lock, err := lockDir(o.stateDir)
	if err != nil {
		return err
	}
	defer lock.Close()

	saved, err := host.Names()
	if err != nil {
		return err
	}

	host.CloseProjectsDir()

	daemon := companion.NewClient(o.runDir, deploy.Program)
	a := agent.New(agent.Options{
		Log: host.Log, Saved: saved, Identity: identityOf(o.stateDir),
		Holds: hold.In(host.StateDir), GiveBack: o.transfers(host).GiveBack,
		Commit: (&files.Source{Dir: o.syncDir}).Commit,
		Exchange: func(ctx context.Context, r deploy.Report) (*deploy.Feed, error) {
			r.Readable = host.Readable()
			return deploy.Exchange(ctx, daemon, r)
		},
		Open: func(name string, b project.Balancer) (agent.Project, error) { return host.Open(name, b) },
		HasData: func(name string) bool {
			_, stateErr := os.Stat(deploy.ProjectStateDir(host.StateDir, name))
			_, dirErr := os.Stat(filepath.Join(host.ProjectsDir, name))
			return stateErr == nil && dirErr == nil
		},
	})

	tasks, ctx := errgroup.WithContext(ctx)
	tasks.Go(func() error { return companion.Serve(ctx, o.stateDir, deploy.Program, routes(a)) })
	a.Run(ctx)
	return tasks.Wait()
}

// identityOf returns the deploy.Report.Identity of a state directory, or "" if the disk is too full for a new one.
// It is the time at which the inode of an empty file has changed, because no backup can restore that.
func identityOf(stateDir string) string {
	f, err := os.OpenFile(filepath.Join(stateDir, "identity"), os.O_RDONLY|os.O_CREATE, 0o600)
	if err != nil {
		return ""
	}
	defer f.Close()

	var stat unix.Stat_t
	if unix.Fstat(int(f.Fd()), &stat) != nil {
		return ""
	}
	return strconv.FormatInt(stat.Ctim.Nano(), 36)
}

func lockDir(dir string) (io.Closer, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	f, err := os.Open(dir)
	if err != nil {
		return nil, err
	}

	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		return nil, errors.Join(fmt.Errorf("another deployer uses %s: %w", dir, err), f.Close())
	}
	return f, nil
}

func routes(a *agent.Agent) http.Handler {
	mux := http.NewServeMux()

	mux.HandleFunc("GET "+deploy.ReportPath, func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(a.Report()) // fails only if the command has gone
	})

	mux.HandleFunc("PUT "+applyPath, func(w http.ResponseWriter, r *http.Request) {
		var body application
		err := json.NewDecoder(r.Body).Decode(&body)
		if err == nil {
			err = a.Apply(body.Name, body.Request)
		}

		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
		}
	})
	return mux
}
