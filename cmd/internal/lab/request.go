//go:build linux

package lab

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// hangupTimeout is the time from SIGHUP to SIGKILL after the client has gone.
const hangupTimeout = 2 * time.Second

// serve accepts connections to the lab's socket until the listener is closed.
func (k *keeper) serve(ctx context.Context, listener net.Listener) error {
	var open sync.WaitGroup
	defer open.Wait()
	for {
		conn, err := listener.Accept()
		if errors.Is(err, net.ErrClosed) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("keeper: %w", err)
		}
		open.Go(func() {
			defer conn.Close()
			defer context.AfterFunc(ctx, func() { _ = conn.SetReadDeadline(time.Now()) })()
			if err := k.answer(ctx, conn.(*net.UnixConn)); err != nil {
				k.log.Warn("request failed", "error", err)
			}
		})
	}
}

// answer serves one connection.
func (k *keeper) answer(ctx context.Context, conn *net.UnixConn) error {
	_, streams, err := receive(conn, make([]byte, 1), 3)
	if err != nil {
		return err
	}
	decoder := json.NewDecoder(conn)
	var r Request
	if err := decoder.Decode(&r); err != nil {
		closeAll(streams)
		return err
	}
	var answer reply
	var command *process
	switch r.Action {
	case List:
		answer.Hosts = k.list()
	case Exec:
		command, err = k.exec(r, streams)
	default:
		err = k.change(ctx, r)
	}
	closeAll(streams) // readers of the command's output wait for this too
	if command != nil {
		answer.Code = command.await(ctx, decoder)
	}
	if err != nil {
		answer.Error = err.Error()
	}
	return json.NewEncoder(conn).Encode(answer)
}

// find returns a host by name.
func (k *keeper) find(name string) (*host, error) {
	var names []string
	for _, h := range k.hosts {
		if h.Name == name {
			return h, nil
		}
		names = append(names, h.Name)
	}
	return nil, fmt.Errorf("no host %q in lab %s; there are %s", name, k.lab.Name, strings.Join(names, ", "))
}

func (k *keeper) list() []HostInfo {
	var list []HostInfo
	for _, h := range k.hosts {
		info := HostInfo{Host: h.Host, PID: h.pid, Cut: h.network.isCut(h.port)}
		if h.daemon != nil {
			info.DaemonState = h.daemon.state()
		}
		list = append(list, info)
	}
	return list
}

// change carries out a request that changes a host.
func (k *keeper) change(ctx context.Context, r Request) error {
	h, err := k.find(r.Host)
	switch {
	case err != nil:
		return err
	case r.Action == Cut:
		return h.network.cut(h.port)
	case r.Action == Reconnect:
		return h.network.reconnect(h.port)
	case h.daemon == nil:
		return fmt.Errorf("%s runs no daemon", h.Name)
	}
	switch r.Action {
	case Start:
		return h.daemon.start()
	case Stop:
		return h.daemon.stop(ctx, unix.SIGTERM)
	case Drop:
		err := h.daemon.stop(ctx, unix.SIGTERM)
		h.daemon.store.remove(func(string) bool { return true })
		return err
	case Kill:
		return h.daemon.stop(ctx, unix.SIGKILL)
	}
	return fmt.Errorf("unknown action %q", r.Action)
}

// exec starts a command in a host, or with `poplin exec` in a pod. Like that,
// env(1) ends with 126 or 127 if it cannot run the command.
func (k *keeper) exec(r Request, streams []int) (p *process, err error) {
	h, err := k.find(r.Host)
	if err != nil {
		return nil, err
	}
	c := command{path: "/usr/bin/env", args: append([]string{"env"}, r.Args...), env: environment(r.Env), dir: r.Dir, files: streams}
	if r.Pod != "" {
		c.path, c.args = binaryPath, append([]string{"poplin", "exec", r.Pod, "--"}, r.Args...)
	}
	err = h.run(func() error {
		if info, err := os.Stat(c.dir); err != nil || !info.IsDir() {
			c.dir = "/" // the host may not have the client's working directory
		}
		p, err = c.start()
		return err
	})
	return p, err
}

// await waits for a process and returns its exit code. It forwards signals from
// the client to the process group. When the client disconnects, the group gets
// SIGHUP, and soon after SIGKILL.
func (p *process) await(ctx context.Context, signals *json.Decoder) int {
	hangup := make(chan struct{})
	go func() {
		defer close(hangup)
		var s syscall.Signal
		for signals.Decode(&s) == nil {
			p.signal(s)
		}
	}()
	select {
	case <-p.done:
		return p.exitCode()
	case <-ctx.Done():
	case <-hangup:
	}
	p.signal(unix.SIGHUP)
	p.signal(unix.SIGCONT)
	select {
	case <-p.done:
	case <-time.After(hangupTimeout):
		p.signal(unix.SIGKILL)
		<-p.done
	}
	return p.exitCode()
}
