//go:build linux

package lab

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"
)

// keeper owns the processes and namespaces of a lab.
type keeper struct {
	lab      Lab
	log      *slog.Logger
	networks map[string]underlay // by site
	hosts    []*host
}

// RunKeeper runs the process that owns a lab. It reads a Lab as JSON from its
// standard input, builds it, and calls reportReady. Then it serves the lab's
// socket until the context ends. A keeper that is not detached also stops when
// its standard input is closed. The process must exit after RunKeeper returns,
// which removes the rest of the lab.
func RunKeeper(ctx context.Context, log *slog.Logger) error {
	k := &keeper{log: log, networks: map[string]underlay{}}
	if err := json.NewDecoder(os.Stdin).Decode(&k.lab); err != nil {
		return fmt.Errorf("keeper: no lab to keep: %w", err)
	}
	// The lab must survive when its terminal is closed.
	signal.Ignore(unix.SIGHUP, unix.SIGPIPE)
	listener, err := k.build()
	if err := reportReady(err); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if !k.lab.Detached {
		go func() {
			_, _ = io.Copy(io.Discard, os.Stdin)
			cancel()
		}()
	}
	return k.run(ctx, listener)
}

// build creates the namespaces and the network. If it fails, they disappear
// when the process exits.
func (k *keeper) build() (net.Listener, error) {
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
		return nil, fmt.Errorf("make mounts private: %w", explainDenied(err))
	}
	if err := mountProc(); err != nil {
		return nil, err
	}
	if _, err := k.network(""); err != nil {
		return nil, err
	}
	for _, spec := range k.lab.Hosts {
		h := &host{Host: spec, port: fmt.Sprintf("port-%d", len(k.hosts)+1)}
		if err := k.buildHost(h); err != nil {
			return nil, fmt.Errorf("host %s: %w", h.Name, err)
		}
		k.hosts = append(k.hosts, h)
	}
	return net.Listen("unix", filepath.Join(k.lab.Dir, socketFile))
}

func (k *keeper) buildHost(h *host) error {
	child, err := startChild("first", os.Stderr, &syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWUTS})
	if err != nil {
		return err
	}
	h.pid = child.Process.Pid
	if err := k.connect(h); err != nil {
		return err
	}
	if err := child.setUp(initHost{h.Host, k.lab.Key}); err != nil {
		return err
	}
	if len(h.Daemon) == 0 {
		return nil
	}
	store, err := openDescriptorStore(h, k.log.With("host", h.Name))
	h.daemon = &daemon{host: h, store: store, env: environment(k.lab.Env), log: logPath(k.lab.Dir, h.Name)}
	return err
}

// connect gives a host its link, and a router that to its site, too.
func (k *keeper) connect(h *host) (err error) {
	if h.network, err = k.network(h.Site); err != nil {
		return err
	}
	if err := h.network.connect(h.port, hostLink, h.pid); err != nil || h.Routes == "" {
		return err
	}

	site, err := k.network(h.Routes)
	if err != nil {
		return err
	}
	return site.connect(h.port+"-lan", siteLink, h.pid)
}

// run starts the daemons and serves until the context ends.
func (k *keeper) run(ctx context.Context, listener net.Listener) error {
	tasks, ctx := errgroup.WithContext(ctx)
	defer context.AfterFunc(ctx, func() { listener.Close() })()
	k.startDaemons(ctx, tasks)
	tasks.Go(func() error { return k.serve(ctx, listener) })
	for _, h := range k.hosts {
		log := k.log.With("host", h.Name)
		if h.Tree != "" && (k.lab.Servers || hasProxy(h)) {
			tasks.Go(func() error {
				if err := newServers(&k.lab, h, log).run(ctx); err != nil {
					log.Error("cannot start servers for the pods of this host", "error", err)
				}
				return nil
			})
		}
	}
	return tasks.Wait()
}

// startDaemons starts all daemons at once. Each is paused until the last one exists: beside
// a hundred that run, the keeper would get so little time that the others took minutes.
func (k *keeper) startDaemons(ctx context.Context, tasks *errgroup.Group) {
	for _, h := range k.hosts {
		if h.daemon == nil {
			continue
		}

		tasks.Go(func() error { return h.daemon.store.run(ctx) })
		if err := h.daemon.start(); err != nil {
			k.log.Error("cannot start the daemon", "host", h.Name, "error", err)
			continue
		}

		h.daemon.running.signal(unix.SIGSTOP)
		defer h.daemon.running.signal(unix.SIGCONT)
	}
}

// serviceManagerVariables are variables of the machine's service manager, which
// must not reach processes in the lab.
var serviceManagerVariables = []string{"NOTIFY_SOCKET", "WATCHDOG_USEC", "WATCHDOG_PID", "LISTEN_FDS", "LISTEN_PID",
	"LISTEN_FDNAMES", "JOURNAL_STREAM", "INVOCATION_ID"}

// environment returns the variables for processes in a host; poplin is in PATH.
func environment(env []string) []string {
	path := "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
	var out []string
	for _, e := range env {
		name, value, _ := strings.Cut(e, "=")
		if name == "PATH" {
			path = value
		} else if !slices.Contains(serviceManagerVariables, name) {
			out = append(out, e)
		}
	}
	return append(out, "PATH="+binFolder+":"+path)
}
