// Package systemd reads and changes the units of a host. systemd keeps all state of units in pods, so none is lost with a
// process of Poplin. That state is in three kinds of units, which have no process while they are active:
//
//	poplin-pod@NETNS.service    is active while a pod exists. The units in the pod depend on it
//	poplin-drain@NAME.service   is bound to NAME.service. It stops first, and drains the pod
//	poplin-resume@NAME.service  is the mark of a unit that is down only because a pod is missing; see marks.go
package systemd

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/coreos/go-systemd/v22/dbus"
	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/schema/wake"
)

const (
	// RunDir is the run directory that the units name. They cannot work for a daemon with another one.
	RunDir = "/run/poplin"
	// NetnsDir has the network namespaces of pods.
	NetnsDir = "/run/netns"
	// Timeout limits a conversation with systemd that waits for no job.
	Timeout = 10 * time.Second

	// socket exists while systemd runs.
	socket = "/run/systemd/private"
	// jobPoll is how often Await looks at a job.
	jobPoll = 50 * time.Millisecond

	podPrefix    = "poplin-pod@"
	drainPrefix  = "poplin-drain@"
	resumePrefix = "poplin-resume@"
)

// Serves reports whether systemd runs, and its units fit a daemon with a run directory.
func Serves(runDir string) bool { return durable.Exists(socket) && runDir == RunDir }

// HasNamespace reports whether the network namespace of a pod exists, with the file that units mount.
func HasNamespace(netns string) bool {
	var system unix.Statfs_t
	isBound := unix.Statfs(filepath.Join(NetnsDir, netns), &system) == nil && system.Type == unix.NSFS_MAGIC
	return isBound && durable.Exists(PodResolvConf(netns))
}

// PodUnit returns the name of the unit that stands for the pod in a network namespace.
func PodUnit(netns string) string { return podPrefix + netns + ".service" }

func drainUnit(service string) string { return drainPrefix + service }

// Manager is a connection to systemd, which only root gets.
type Manager struct{ *dbus.Conn }

// Connect returns a connection that lasts as long as ctx, or until it is closed.
func Connect(ctx context.Context) (Manager, error) {
	conn, err := dbus.NewSystemdConnectionContext(ctx)
	if err != nil {
		return Manager{}, fmt.Errorf("connect to systemd: %w", err)
	}
	return Manager{conn}, nil
}

// With calls use with a connection that lasts for Timeout.
func With(ctx context.Context, use func(context.Context, Manager) error) error {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()

	m, err := Connect(ctx)
	if err != nil {
		return err
	}
	defer m.Close()

	return use(ctx, m)
}

// Await waits until some units have no jobs.
func (m Manager) Await(ctx context.Context, names []string) error {
	for len(names) > 0 {
		list, err := m.ListUnitsByNamesContext(ctx, names)
		if err != nil || !slices.ContainsFunc(list, func(u dbus.UnitStatus) bool { return u.JobType != "" }) {
			return err
		}
		if !wake.Wait(ctx, time.After(jobPoll)) {
			return ctx.Err()
		}
	}
	return nil
}

// Stopping returns those of some units whose programs are being ended.
func (m Manager) Stopping(ctx context.Context, names []string) (stopping []string, _ error) {
	list, err := m.ListUnitsByNamesContext(ctx, names)
	for _, u := range list {
		if (Unit{State: u.ActiveState, Job: u.JobType}).IsStopping() {
			stopping = append(stopping, u.Name)
		}
	}
	return stopping, err
}

// Now returns the time of the clock in Unit.Started.
func Now() time.Duration {
	var now unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_MONOTONIC, &now) // that clock always exists
	return time.Duration(now.Nano())
}
