package web

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/coreos/go-systemd/v22/dbus"
	"github.com/fsnotify/fsnotify"

	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema/wake"
)

const (
	resolvConf = "/etc/resolv.conf"
	// resolverResync is the interval of the checks that do not depend on events.
	resolverResync = time.Minute
)

// keepResolvers keeps the resolv.conf of its pod mounted in each proxy, until ctx ends. The kernel removes that mount when
// a program of the host, such as NetworkManager, replaces the file below it. A restart of the proxy would end its websockets.
func (u *units) keepResolvers(ctx context.Context) {
	for usesSystemd(u.runDir) && ctx.Err() == nil {
		u.mu.Lock()
		namespaces := u.wanted
		u.mu.Unlock()

		if len(namespaces) == 0 {
			wake.Wait(ctx, u.resolverChanged)
			continue
		}

		stopWatching := watchResolvConf(u.resolverChanged)
		err := restoreResolvers(ctx, namespaces)

		u.mu.Lock()
		u.resolverErr = err
		u.mu.Unlock()

		select {
		case <-ctx.Done():
		case <-u.resolverChanged:
		case <-time.After(resolverResync):
		}
		stopWatching()
	}
}

// resolverProblems reports that the last attempt of keepResolvers has failed.
func (u *units) resolverProblems() []record.Problem {
	u.mu.Lock()
	defer u.mu.Unlock()

	if u.resolverErr == nil || len(u.wanted) == 0 {
		return nil
	}
	return []record.Problem{{
		Code: "proxy-resolver-lost", Subject: "host",
		What:   fmt.Sprintf("a proxy may use the host's resolver instead of the cluster's: %v", u.resolverErr),
		Remedy: "run `systemctl restart 'poplin-ingress@*'`; this is checked again within a minute",
	}}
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

// restoreResolvers mounts the resolv.conf of its pod in each running proxy that has lost it.
func restoreResolvers(ctx context.Context, namespaces []string) error {
	ctx, cancel := context.WithTimeout(ctx, managerTimeout)
	defer cancel()

	manager, err := dbus.NewSystemdConnectionContext(ctx)
	if err != nil {
		return fmt.Errorf("connect to systemd: %w", err)
	}
	defer manager.Close()

	var errs []error
	for _, netns := range namespaces {
		properties, err := manager.GetAllPropertiesContext(ctx, unitName(netns))
		errs = append(errs, err)

		pid, _ := properties["MainPID"].(uint32)
		source := filepath.Join(unitRunDir, "pods", netns, "resolv.conf")
		if properties["ActiveState"] != "active" || usesResolvConf(pid, source) {
			continue
		}

		// go-systemd lacks the method BindMountUnit.
		bind := exec.CommandContext(ctx, "systemctl", "bind", "--read-only", "--mkdir", unitName(netns), source, resolvConf)
		output, err := bind.CombinedOutput()

		// A proxy that has ended meanwhile gets the file at its next start.
		if _, ended := os.Stat(fmt.Sprintf("/proc/%d/root", pid)); err != nil && ended == nil {
			errs = append(errs, fmt.Errorf("%s: %w: %s", bind, err, bytes.TrimSpace(output)))
		}
	}
	return errors.Join(errs...)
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
