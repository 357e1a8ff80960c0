package plugin

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/url"
	"time"

	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/containers"
	"github.com/poplin-net/poplin/reconciler/linux"
)

const (
	// restartTimeout is how long a plugin waits for a daemon that restarts.
	restartTimeout = 10 * time.Second
	// callTimeout limits a call of the daemon or of podman.
	callTimeout = 10 * time.Second
	// attachTimeout limits the call that attaches a container. The daemon gives up after 20 seconds.
	attachTimeout = 30 * time.Second
	// redialPause is the time between two attempts to reach the daemon.
	redialPause = 100 * time.Millisecond
)

// daemonClient has the methods of api.Client that plugins use.
type daemonClient interface {
	AttachContainer(ctx context.Context, c api.Attachment) (api.ContainerNetwork, error)
	DetachContainer(ctx context.Context, id string) error
	LabelContainer(ctx context.Context, id string, labels map[string]string) error
	LabelsFailed(ctx context.Context, id, cause string) error
	Containers(ctx context.Context, engine string) ([]api.Attachment, error)
	ContainerNetwork(ctx context.Context, id string) (api.ContainerNetwork, error)
}

// daemon sends requests to the daemon, which may be stopped, restart or hang.
type daemon struct {
	client   daemonClient
	detached containers.Detached
	// enter is linux.EnterPath, except in tests.
	enter func(netns string, fn func() error) error
}

// call sends one request. The error is api.ErrUnreachable if the daemon gave no answer.
func call(timeout time.Duration, request func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()

	err := request(ctx)
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		return fmt.Errorf("%w: no answer within %v", api.ErrUnreachable, timeout)
	case errors.As(err, new(*url.Error)) || errors.Is(err, io.ErrUnexpectedEOF): // it has exited meanwhile
		return fmt.Errorf("%w: %v", api.ErrUnreachable, err)
	}
	return err
}

// callAndWait is like call, but repeats the request while the daemon may be restarting.
func callAndWait(timeout time.Duration, request func(context.Context) error) error {
	var deadline time.Time
	for {
		started := time.Now()
		err := call(timeout, request)
		if !errors.Is(err, api.ErrUnreachable) || time.Since(started) >= timeout {
			return err
		}

		if deadline.IsZero() {
			deadline = time.Now().Add(restartTimeout)
		}
		if !time.Now().Before(deadline) {
			return err
		}
		time.Sleep(redialPause)
	}
}

// request is what an engine asks for.
type request struct {
	api.Attachment
	link string // name of the interface
}

// attach asks the daemon for the network of a container.
func (d daemon) attach(r request) (n api.ContainerNetwork, err error) {
	if r.link != link {
		return n, fmt.Errorf("the interface on this network must be %s, not %s; podman: --network poplin:interface_name=%[1]s",
			link, r.link)
	}

	err = callAndWait(attachTimeout, func(ctx context.Context) (err error) {
		n, err = d.client.AttachContainer(ctx, r.Attachment)
		return err
	})
	if errors.Is(err, api.ErrUnreachable) {
		// A daemon that has exited during the request may have saved the container.
		return n, errors.Join(fmt.Errorf("%w; start it with `systemctl start poplin`", err), d.detachAlone(r.ID, r.Netns))
	}
	return n, err
}

// detach removes the network of a container, and returns when its interface is gone. netns may be "".
func (d daemon) detach(id, netns string) error {
	if call(callTimeout, func(ctx context.Context) error { return d.client.DetachContainer(ctx, id) }) == nil {
		return nil
	}
	return d.detachAlone(id, netns)
}

// detachAlone is detach without a daemon. The mark keeps the daemon from repairing the interface.
func (d daemon) detachAlone(id, netns string) error {
	err := d.detached.Mark(id)
	if errors.Is(err, fs.ErrPermission) { // only root has attached containers
		return nil
	}
	if err != nil {
		return fmt.Errorf("cannot tell the daemon that container %s has ended: %w", id, err)
	}

	err = d.enter(netns, func() error { return linux.DeletePodLink(link) })
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.EINVAL) { // the namespace is gone, or only its file is left
		return nil
	}
	return err
}

// containers returns the attached containers of an engine.
func (d daemon) containers(engine string) (all []api.Attachment, err error) {
	err = call(callTimeout, func(ctx context.Context) (err error) {
		all, err = d.client.Containers(ctx, engine)
		return err
	})
	return all, err
}
