package systemd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/fsnotify/fsnotify"

	"github.com/poplin-net/poplin/schema/wake"
)

const (
	resolvConf = "/etc/resolv.conf"
	// resolverResync is the interval of the checks that do not depend on events.
	resolverResync = time.Minute
)

// PodResolvConf returns the file that the units of a pod mount as their resolv.conf.
func PodResolvConf(netns string) string { return filepath.Join(RunDir, "pods", netns, "resolv.conf") }

// MountsResolvConf reports whether the unit has asked for the resolv.conf of its pod.
func (u Unit) MountsResolvConf() bool {
	mounts, _ := u.Properties["BindReadOnlyPaths"].([][]any)
	return slices.ContainsFunc(mounts, func(m []any) bool { return m[0] == PodResolvConf(u.Netns()) && m[1] == resolvConf })
}

// Resolvers keeps the resolv.conf of their pods mounted in some services. The kernel removes that mount when a program of
// the host, such as NetworkManager, replaces the file below it. A restart of a service would end its connections.
type Resolvers struct {
	changed chan struct{}
	// futile belongs to Run. It has the main process of each service that does not see a new mount, because it has changed its root.
	futile map[string]uint32

	mu       sync.Mutex
	services map[string]string
	err      error
}

// NewResolvers returns Resolvers without services.
func NewResolvers() *Resolvers {
	return &Resolvers{changed: make(chan struct{}, 1), futile: map[string]uint32{}}
}

// Set gives the network namespace of each service.
func (r *Resolvers) Set(services map[string]string) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if !maps.Equal(services, r.services) {
		r.services = services
		wake.Signal(r.changed)
	}
}

// Err returns why the last repair has failed, or nil.
func (r *Resolvers) Err() error {
	r.mu.Lock()
	defer r.mu.Unlock()

	if len(r.services) == 0 {
		return nil
	}
	return r.err
}

// Run works until ctx ends.
func (r *Resolvers) Run(ctx context.Context) {
	for ctx.Err() == nil {
		r.mu.Lock()
		services := r.services
		r.mu.Unlock()

		if len(services) == 0 {
			wake.Wait(ctx, r.changed)
			continue
		}

		stopWatching := watchResolvConf(r.changed)
		err := With(ctx, func(ctx context.Context, m Manager) error { return r.restore(ctx, m, services) })

		r.mu.Lock()
		r.err = err
		r.mu.Unlock()

		select {
		case <-ctx.Done():
		case <-r.changed:
		case <-time.After(resolverResync):
		}
		stopWatching()
	}
}

// watchResolvConf signals a replacement of the host's resolv.conf, or of the file that it links to. Without inotify, it does nothing.
func watchResolvConf(changed chan struct{}) (stop func()) {
	watcher, err := fsnotify.NewWatcher()
	if err != nil {
		return func() {}
	}

	_ = watcher.Add(filepath.Dir(resolvConf))
	target, err := filepath.EvalSymlinks(resolvConf)
	if err == nil {
		_ = watcher.Add(filepath.Dir(target))
	}

	go func() {
		for event := range watcher.Events {
			if event.Has(fsnotify.Create) && (event.Name == resolvConf || event.Name == target) {
				wake.Signal(changed)
			}
		}
	}()
	go func() {
		for range watcher.Errors { // events are lost
			wake.Signal(changed)
		}
	}()
	return func() { watcher.Close() }
}

// restore mounts the resolv.conf of its pod in each running service that has lost it.
func (r *Resolvers) restore(ctx context.Context, m Manager, services map[string]string) error {
	var errs []error
	for name, netns := range services {
		properties, err := m.GetAllPropertiesContext(ctx, name)
		errs = append(errs, err)

		pid, _ := properties["MainPID"].(uint32)
		source := PodResolvConf(netns)
		if properties["ActiveState"] != "active" || r.futile[name] == pid || !hasOwnMounts(pid) || usesResolvConf(pid, source) {
			continue
		}

		// go-systemd lacks the method BindMountUnit.
		bind := exec.CommandContext(ctx, "systemctl", "bind", "--read-only", "--mkdir", name, source, resolvConf)
		output, err := bind.CombinedOutput()

		// A service that has ended meanwhile gets the file at its next start.
		if err != nil && hasOwnMounts(pid) {
			errs = append(errs, fmt.Errorf("%s: %w: %s", bind, err, bytes.TrimSpace(output)))
		}
		if err == nil && !usesResolvConf(pid, source) && hasChangedRoot(pid, properties) {
			r.futile[name] = pid
		}
	}
	return errors.Join(errs...)
}

// hasChangedRoot reports whether a process has called chroot(2), or its unit has a root of its own.
func hasChangedRoot(pid uint32, properties map[string]any) bool {
	root, _ := os.Readlink(fmt.Sprintf("/proc/%d/root", pid))
	return root != "/" || properties["RootDirectory"] != "" || properties["RootImage"] != ""
}

// hasOwnMounts reports whether a process exists, and has left the mount namespace of systemd. A simple service is active before that.
func hasOwnMounts(pid uint32) bool {
	own, err := os.Stat(fmt.Sprintf("/proc/%d/ns/mnt", pid))
	first, _ := os.Stat("/proc/1/ns/mnt")
	return err == nil && !os.SameFile(own, first)
}

// usesResolvConf reports whether a file is the resolv.conf of a process.
func usesResolvConf(pid uint32, path string) bool {
	// Below /proc, an absolute link would lead back into this mount namespace.
	target, err := filepath.EvalSymlinks(resolvConf)
	if err != nil {
		return true // there is nothing to mount on, and no resolver of the host
	}

	used, _ := os.Stat(fmt.Sprintf("/proc/%d/root%s", pid, target))
	wanted, _ := os.Stat(path)
	return os.SameFile(used, wanted)
}
