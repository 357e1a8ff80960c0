//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// isolatedVariable is set in the copy of this program that isolate starts.
const isolatedVariable = "POPLIN_BENCH_ISOLATED"

func isIsolated() bool { return os.Getenv(isolatedVariable) != "" && os.Getpid() == 1 }

// isolate runs this program again in new network, mount and PID namespaces. When it ends, the kernel
// removes everything that it has started.
func (b *bench) isolate(ctx context.Context, args []string, out io.Writer) error {
	if os.Geteuid() != 0 {
		return errors.New(args[0] + " needs root")
	}

	cmd := exec.CommandContext(ctx, b.self, slices.Concat(args[:1], []string{"--poplin", b.poplin}, args[1:])...)
	cmd.Env = append(os.Environ(), isolatedVariable+"=1", "TMPDIR="+b.dir, "XDG_RUNTIME_DIR=/run")
	cmd.Stdout, cmd.Stderr = out, os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags: unix.CLONE_NEWNET | unix.CLONE_NEWPID, Unshareflags: unix.CLONE_NEWNS, Pdeathsig: unix.SIGKILL,
	}
	return cmd.Run()
}

// network is the network namespace of this program. It has a bridge to the nodes, the API servers,
// and the addresses of all endpoints.
type network struct {
	dir      string
	nodes    int
	lastPort int
}

func newNetwork(dir string) (*network, error) {
	err := shell(dir, `mount -t proc none /proc; mount -t tmpfs none /run
		ip netns attach network 1
		ip link set lo up; ip link add lan up type bridge; ip link set lan address 02:00:00:00:00:01
		ip address add `+serverAddress+`/24 dev lan; ip route add local 172.0.0.0/7 dev lo`)
	if err != nil {
		return nil, err
	}

	// Each endpoint answers with its address.
	listener, err := net.Listen("tcp4", ":"+portSink)
	if err != nil {
		return nil, err
	}
	go func() {
		for c, err := listener.Accept(); err == nil; c, err = listener.Accept() {
			_, _ = c.Write(c.LocalAddr().(*net.TCPAddr).IP.To4()) // the client tries again
			c.Close()
		}
	}()
	return &network{dir: dir, lastPort: 6442}, nil
}

// ports returns the first of count unused ports.
func (w *network) ports(count int) int {
	w.lastPort += count
	return w.lastPort - count + 1
}

// node is a network namespace on the network's bridge, with a thread that is in it.
type node struct {
	address netip.Addr
	dir     string
	calls   chan func()
}

func (w *network) newNode() (*node, error) {
	if w.nodes++; w.nodes > 250 {
		return nil, errors.New("too many nodes; measure fewer sizes")
	}
	dir, err := os.MkdirTemp(w.dir, "node")
	if err != nil {
		return nil, err
	}

	n := &node{address: netip.AddrFrom4([4]byte{192, 0, 2, byte(w.nodes)}), dir: dir, calls: make(chan func())}
	go func() {
		runtime.LockOSThread() // never unlocked, so that no other goroutine gets the thread
		for call := range n.calls {
			call()
		}
	}()

	n.inside(func() {
		if err = unix.Unshare(unix.CLONE_NEWNET); err == nil {
			err = shell(dir, fmt.Sprintf(`ip link set lo up; ip link add eth0 up type veth peer node%[1]d netns network
				ip -n network link set node%[1]d up master lan
				ip address add %[2]s/24 dev eth0; ip route add default via %[3]s`, w.nodes, n.address, serverAddress))
		}
	})
	return n, err
}

// inside calls f in the node. Sockets and processes that f creates stay there.
func (n *node) inside(f func()) {
	done := make(chan struct{})
	n.calls <- func() { f(); close(done) }
	<-done
}

func (n *node) close() { close(n.calls) }

// path returns a path in the node's directory.
func (n *node) path(names ...string) string { return filepath.Join(n.dir, filepath.Join(names...)) }

func (n *node) start(env []string, program string, args ...string) (p *process, err error) {
	n.inside(func() { p, err = startProcess(n.dir, env, program, args...) })
	return p, err
}

// reach connects to a service. It returns the endpoint that answers at once, or the zero address.
func (n *node) reach(service netip.Addr) (endpoint netip.Addr) {
	n.inside(func() {
		dialer := net.Dialer{Deadline: time.Now().Add(10 * time.Millisecond)}
		c, err := dialer.DialTCP(context.Background(), "tcp", netip.AddrPort{}, netip.AddrPortFrom(service, 80))
		if err != nil {
			return
		}
		defer c.Close()

		var answer [4]byte
		if errors.Join(c.SetLinger(0), c.SetReadDeadline(time.Now().Add(time.Second))) != nil {
			return
		}
		if _, err := io.ReadFull(c, answer[:]); err == nil {
			endpoint = netip.AddrFrom4(answer)
		}
	})
	return endpoint
}

// shell runs a script in a directory.
func shell(dir, script string) error {
	cmd := exec.Command("sh", "-ec", script)
	cmd.Dir = dir
	if text, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", script, err, text)
	}
	return nil
}
