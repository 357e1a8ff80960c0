//go:build linux

package lab

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"os"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/reconciler/linux"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/parser"
	"github.com/poplin-net/poplin/schema/source"
	"github.com/poplin-net/poplin/schema/wake"
)

// treeQuiet is how long a tree must be unchanged before the servers read it.
// The daemons wait longer, so the servers are ready first.
const treeQuiet = 200 * time.Millisecond

// mountsPoll is the timeout of a poll for changes of a host's mounts. Only the
// end of the lab has to wait for it.
const mountsPoll = time.Second

// endpoint is one port of a pod that the lab answers on, or the whole pod of a proxy.
type endpoint struct {
	pod         schema.Name
	hostNetwork bool
	isProxy     bool
	protocol    schema.Protocol
	port        uint16
	// inode is that of the network namespace. A new namespace with the same name
	// needs new sockets.
	inode uint64
}

// servers answers on the ports that the pods of one host declare. The keeper
// owns the sockets: a socket stays in the network namespace of the thread that
// opened it, and any thread can use it.
type servers struct {
	lab    *Lab
	host   *host
	log    *slog.Logger
	config *schema.Config // the last valid documents, as for the daemon
	open   map[endpoint]io.Closer
	// failed has the last logged error of each endpoint.
	failed map[endpoint]string
	// exited signals that a proxy has ended a moment ago.
	exited chan struct{}
}

func newServers(lab *Lab, h *host, log *slog.Logger) *servers {
	return &servers{
		lab: lab, host: h, log: log, config: &schema.Config{},
		open: map[endpoint]io.Closer{}, failed: map[endpoint]string{}, exited: make(chan struct{}, 1),
	}
}

// run opens and closes sockets as the documents and the host's /run/netns
// change, until the context ends.
func (s *servers) run(ctx context.Context) error {
	parser := parser.New()
	documents := source.New(source.Options{Root: s.host.Tree, Quiet: treeQuiet, Log: s.log})
	mounted := make(chan struct{}, 1)
	tasks, ctx := errgroup.WithContext(ctx)
	tasks.Go(func() error { return documents.Run(ctx) })
	tasks.Go(func() error { return s.host.watchMounts(ctx, mounted) })
	tasks.Go(func() error {
		digest := ""
		for {
			if tree := documents.Latest().Tree; tree.Digest != digest {
				digest = tree.Digest
				if config, _ := parser.Parse(tree.Files); config != nil {
					s.config = config
				}
			}
			retry := s.syncSockets()
			select {
			case <-ctx.Done():
				return nil
			case <-mounted:
			case <-documents.Changes():
			case <-s.exited:
			case <-retry:
			}
		}
	})
	return tasks.Wait()
}

// syncSockets opens missing sockets and closes unwanted ones. After a failure it
// returns a channel that fires when it is time to try again, else nil.
func (s *servers) syncSockets() <-chan time.Time {
	desired := s.desired()
	for e, c := range s.open {
		if p, isProxy := c.(proxy); !desired[e] || isProxy && p.ended() {
			c.Close()
			delete(s.open, e)
		}
	}
	maps.DeleteFunc(s.failed, func(e endpoint, _ string) bool { return !desired[e] || s.open[e] != nil })
	for e := range desired {
		if s.open[e] != nil {
			continue
		}
		c, err := s.listen(e)
		if err == nil {
			s.open[e] = c
		} else if text := err.Error(); s.failed[e] != text {
			s.failed[e] = text
			s.log.Warn("cannot start a server", "pod", e.pod, "port", e.port, "protocol", e.protocol, "error", err)
		}
	}
	if len(s.open) < len(desired) {
		return time.After(time.Second)
	}
	return nil
}

// desired returns the ports of all pods whose network namespace exists. If a pod
// is no longer in the documents, it keeps its ports until the daemon removes
// it, because the daemon may hold that revision back.
func (s *servers) desired() map[endpoint]bool {
	desired := map[endpoint]bool{}
	documented := map[schema.Name]bool{}
	for _, pod := range s.config.Pods {
		if pod.NodeName != s.host.Name {
			continue
		}
		documented[pod.Name] = true
		e := endpoint{pod: pod.Name, hostNetwork: pod.HostNetwork}
		if !pod.HostNetwork {
			inode, err := s.host.inode(e.namespace())
			if err != nil {
				continue // watchMounts reports the mount when it appears
			}
			e.inode = inode
		}
		if e.isProxy = s.config.Cluster.Ingress.ClassOf(pod) != nil; e.isProxy {
			desired[e] = true
		} else if s.lab.Servers {
			for _, p := range pod.Ports {
				e.protocol, e.port = p.Protocol, p.Port
				desired[e] = true
			}
		}
	}
	for e := range s.open {
		if !e.hostNetwork && !documented[e.pod] {
			if inode, err := s.host.inode(e.namespace()); err == nil && inode == e.inode {
				desired[e] = true
			}
		}
	}
	return desired
}

// namespace returns the name of the pod's network namespace in /run/netns.
func (e endpoint) namespace() string { return e.pod.Namespace + "_" + e.pod.Name }

// answer returns the reply to a client.
func (e endpoint) answer(client string) string { return e.pod.String() + " " + client + "\n" }

// listen opens the socket of an endpoint in its network namespace.
func (s *servers) listen(e endpoint) (c io.Closer, err error) {
	if e.isProxy {
		return s.startProxy(e)
	}

	path := s.host.path("/run/netns/" + e.namespace())
	if e.hostNetwork {
		path = fmt.Sprintf("/proc/%d/ns/net", s.host.pid)
	}
	ns, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer ns.Close()
	err = linux.OnThread(func() error {
		if err := unix.Setns(int(ns.Fd()), unix.CLONE_NEWNET); err != nil {
			return fmt.Errorf("enter %s: %w", path, err)
		}
		switch e.protocol {
		case schema.UDP:
			c, err = serveUDP(e)
		case schema.SCTP:
			c, err = serveSCTP(e)
		default:
			c, err = serveTCP(e)
		}
		return err
	})
	return c, err
}

// inode returns the inode of a network namespace in the host's /run/netns, which
// identifies it.
func (h *host) inode(name string) (uint64, error) {
	var st unix.Stat_t
	err := unix.Stat(h.path("/run/netns/"+name), &st)
	return st.Ino, err
}

// watchMounts sends to changed whenever something is mounted or unmounted in the
// host. A mount gives a network namespace its name. inotify does not report
// mounts, but poll(2) on mountinfo does (proc(5)).
func (h *host) watchMounts(ctx context.Context, changed chan<- struct{}) error {
	// os.Open would add the file to the runtime's poller, which would consume
	// events: each open file reports a change only once.
	path := fmt.Sprintf("/proc/%d/mountinfo", h.pid)
	fd, err := unix.Open(path, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return &os.PathError{Op: "open", Path: path, Err: err}
	}
	defer unix.Close(fd)
	// The first signal is for what was mounted before the file was opened.
	for n := 1; ctx.Err() == nil; {
		if n > 0 {
			wake.Signal(changed)
		}
		if n, err = unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLPRI}}, int(mountsPoll.Milliseconds())); err != nil && !errors.Is(err, unix.EINTR) {
			return err
		}
	}
	return nil
}
