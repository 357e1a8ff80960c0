//go:build linux

package lab

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"

	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/schema/text"
)

// Action is what the keeper does for a Request.
type Action string

// Actions. Those for nodes need one with a daemon.
const (
	List      Action = "list"      // list the hosts
	Exec      Action = "exec"      // run a command in a host
	Start     Action = "start"     // start the daemon of a node if it is not running
	Stop      Action = "stop"      // end the daemon with SIGTERM, and keep its stored descriptors for Start
	Drop      Action = "drop"      // like Stop, but close the stored descriptors
	Kill      Action = "kill"      // end the daemon with SIGKILL
	Cut       Action = "cut"       // disconnect a host from the underlay; its addresses and routes stay
	Reconnect Action = "reconnect" // connect the host again
)

// Request asks the keeper for something. It is the first JSON value of a
// connection, after one byte that carries the client's standard streams. The
// keeper answers with a reply.
type Request struct {
	Action Action
	Host   string
	// The rest is for Exec.
	Pod  string // [NAMESPACE/]NAME; empty: the host itself
	Args []string
	Env  []string
	Dir  string // working directory, or "/" if the host does not have it
}

// reply is the only reply to a request.
type reply struct {
	Error string
	Code  int        // Exec: the exit code
	Hosts []HostInfo // List
}

// HostInfo is the keeper's view of one host.
type HostInfo struct {
	Host
	PID         int    // process 1, in the keeper's PID namespace
	DaemonState string // running, stopped, exited N; empty without a daemon
	Cut         bool
}

// Client sends requests to the keeper of a running lab.
type Client struct {
	directory Directory
	keeper    int // PID
}

// Open returns a client of a running lab, or ErrNotRunning if there is none.
func Open(name string) (*Client, error) {
	d, err := OpenDirectory(name)
	if err != nil {
		return nil, err
	}
	return d.Client()
}

// Client returns a client of the lab, or ErrNotRunning if it does not run.
func (d Directory) Client() (*Client, error) {
	keeper, err := d.keeper()
	if errors.Is(err, ErrNotRunning) {
		err = fmt.Errorf("%w; `%s` starts it", err, text.Command("poplin lab up --name %s DIR", d.name))
	}
	return &Client{d, keeper.PID}, err
}

// Running reports whether the lab still runs. Another lab of the same name does not count.
func (c *Client) Running() bool {
	keeper, err := c.directory.keeper()
	return err == nil && keeper.PID == c.keeper
}

// Hosts returns the hosts of the lab.
func (c *Client) Hosts(ctx context.Context) ([]HostInfo, error) {
	r, err := c.ask(ctx, Request{Action: List}, nil)
	return r.Hosts, err
}

// Status returns the status of a node's daemon, or api.ErrUnreachable if the
// daemon does not answer.
func (c *Client) Status(ctx context.Context, h HostInfo) (api.Status, error) {
	daemon := c.Daemon(h)
	defer daemon.Close()
	return daemon.Status(ctx)
}

// Daemon returns a client of a node's daemon.
func (c *Client) Daemon(h HostInfo) *api.Client { return api.NewClient(c.Path(h, daemonRun)) }

// Path returns the path of a host's file for this process. It leads through the root directories of the keeper and of the host.
func (c *Client) Path(h HostInfo, file string) string {
	return fmt.Sprintf("/proc/%d/root/proc/%d/root%s", c.keeper, h.PID, file)
}

// Do asks for an action that changes a host.
func (c *Client) Do(ctx context.Context, action Action, host string) error {
	_, err := c.ask(ctx, Request{Action: action, Host: host}, nil)
	return err
}

// Streams are the standard streams of a command.
type Streams struct{ In, Out, Err *os.File }

// Exec runs a command and returns its exit code. Signals are forwarded to the
// command's process group. When the context ends, the command gets SIGHUP, and
// SIGKILL two seconds later.
func (c *Client) Exec(ctx context.Context, r Request, s Streams, signals <-chan os.Signal) (int, error) {
	r.Action = Exec
	reply, err := c.ask(ctx, r, signals, int(s.In.Fd()), int(s.Out.Fd()), int(s.Err.Fd()))
	return reply.Code, err
}

// ask sends a request and returns the reply.
func (c *Client) ask(ctx context.Context, r Request, signals <-chan os.Signal, streams ...int) (reply, error) {
	var answer reply
	if err := c.exchange(ctx, r, signals, streams, &answer); err != nil {
		return answer, fmt.Errorf("lab %s: keeper: %w", c.directory.name, err)
	}
	if answer.Error != "" {
		return answer, errors.New(answer.Error)
	}
	return answer, nil
}

func (c *Client) exchange(ctx context.Context, r Request, signals <-chan os.Signal, streams []int, answer *reply) error {
	conn, err := net.DialUnix("unix", nil, &net.UnixAddr{Name: c.directory.Socket(), Net: "unix"})
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	if _, _, err := conn.WriteMsgUnix([]byte{0}, unix.UnixRights(streams...), nil); err != nil {
		return err
	}
	encoder := json.NewEncoder(conn)
	if err := encoder.Encode(r); err != nil {
		return err
	}
	answered := make(chan struct{})
	defer close(answered)
	go func() {
		for {
			select {
			case <-answered:
				return
			case s := <-signals:
				_ = encoder.Encode(s) // if the keeper has gone, Decode fails too
			}
		}
	}()
	return json.NewDecoder(conn).Decode(answer)
}
