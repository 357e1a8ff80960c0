package plugin

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"net/url"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/containernetworking/cni/pkg/skel"
	"github.com/containernetworking/cni/pkg/types"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/containers"
)

// fakeDaemon answers all requests with the error of answer.
type fakeDaemon struct {
	answer   func(context.Context) error
	detached []string
	labels   map[string]string
	cause    string
	// inNetns is the result of what the plugin does in the container, and entered counts that.
	inNetns error
	entered int
}

func (f *fakeDaemon) AttachContainer(ctx context.Context, _ api.Attachment) (api.ContainerNetwork, error) {
	return f.ContainerNetwork(ctx, "")
}

func (f *fakeDaemon) ContainerNetwork(ctx context.Context, _ string) (api.ContainerNetwork, error) {
	return api.ContainerNetwork{}, f.answer(ctx)
}

func (f *fakeDaemon) DetachContainer(ctx context.Context, id string) error {
	f.detached = append(f.detached, id)
	return f.answer(ctx)
}

func (f *fakeDaemon) LabelContainer(ctx context.Context, _ string, labels map[string]string) (err error) {
	if err = f.answer(ctx); err == nil {
		f.labels = labels
	}
	return err
}

func (f *fakeDaemon) LabelsFailed(ctx context.Context, _, cause string) error {
	f.cause = cause
	return f.answer(ctx)
}

func (f *fakeDaemon) Containers(ctx context.Context, _ string) ([]api.Attachment, error) {
	return nil, f.answer(ctx)
}

func (f *fakeDaemon) connect(t *testing.T) daemon {
	enter := func(string, func() error) error {
		f.entered++
		return f.inNetns
	}
	return daemon{client: f, detached: containers.DetachedIn(t.TempDir()), enter: enter}
}

func always(err error) func(context.Context) error { return func(context.Context) error { return err } }

func hangs(ctx context.Context) error {
	<-ctx.Done()
	return &url.Error{Err: ctx.Err()}
}

// restarts exits during the first request, and answers again after a while.
func restarts(after time.Duration) func(context.Context) error {
	var back time.Time
	return func(context.Context) error {
		switch {
		case back.IsZero():
			back = time.Now().Add(after)
			return &url.Error{Err: io.EOF}
		case time.Now().Before(back):
			return api.ErrUnreachable
		}
		return nil
	}
}

// inBubble runs a subtest with a fake clock.
func inBubble(t *testing.T, name string, test func(*testing.T)) {
	t.Run(name, func(t *testing.T) { synctest.Test(t, test) })
}

func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if (err == nil) != (text == "") || err != nil && !strings.Contains(err.Error(), text) {
		t.Errorf("the error is %v, want %q", err, text)
	}
}

func TestAttach(t *testing.T) {
	for name, c := range map[string]struct {
		answer   func(context.Context) error
		want     string
		detaches bool
	}{
		"daemon restarts":   {answer: restarts(5 * time.Second)},
		"daemon is stopped": {answer: always(api.ErrUnreachable), want: "systemctl start poplin", detaches: true},
		"daemon hangs":      {answer: hangs, want: "no answer within 30s", detaches: true},
		"daemon refuses":    {answer: always(errors.New("not allowed")), want: "not allowed"},
	} {
		inBubble(t, name, func(t *testing.T) {
			f := &fakeDaemon{answer: c.answer}
			_, err := f.connect(t).attach(request{link: link})

			wantError(t, err, c.want)
			if got := len(f.detached)+f.entered > 0; got != c.detaches {
				t.Errorf("detached: %v, want %v", got, c.detaches)
			}
		})
	}
}

func TestDetach(t *testing.T) {
	for name, c := range map[string]struct {
		daemon fakeDaemon
		alone  int
	}{
		"daemon answers":    {fakeDaemon{answer: always(nil)}, 0},
		"daemon is stopped": {fakeDaemon{answer: always(api.ErrUnreachable)}, 1},
		"daemon hangs":      {fakeDaemon{answer: hangs}, 1},
		"daemon fails":      {fakeDaemon{answer: always(errors.New("no space left on device"))}, 1},
		"namespace is gone": {fakeDaemon{answer: always(api.ErrUnreachable), inNetns: fs.ErrNotExist}, 1},
	} {
		inBubble(t, name, func(t *testing.T) {
			d := c.daemon.connect(t)
			wantError(t, d.detach("a", "/run/netns/a"), "")

			if marks, _ := os.ReadDir(string(d.detached)); len(marks) != c.alone || c.daemon.entered != c.alone {
				t.Errorf("%d marks and %d deleted links, want %d", len(marks), c.daemon.entered, c.alone)
			}
		})
	}
}

func TestCheck(t *testing.T) {
	broken := errors.New("eth0 is down")
	for name, c := range map[string]struct {
		daemon fakeDaemon
		want   string
		again  bool
	}{
		"daemon restarts":       {daemon: fakeDaemon{answer: restarts(5 * time.Second), inNetns: broken}},
		"daemon is stopped":     {daemon: fakeDaemon{answer: always(api.ErrUnreachable)}},
		"daemon hangs":          {daemon: fakeDaemon{answer: hangs}},
		"daemon starts":         {daemon: fakeDaemon{answer: always(errors.New("the node is not configured yet"))}},
		"unknown container":     {daemon: fakeDaemon{answer: always(&api.UnknownError{Message: "unknown"})}, want: "unknown"},
		"broken with no daemon": {daemon: fakeDaemon{answer: always(api.ErrUnreachable), inNetns: broken}, want: "is down", again: true},
	} {
		inBubble(t, name, func(t *testing.T) {
			err := cni{c.daemon.connect(t)}.check(&skel.CmdArgs{StdinData: []byte(`{"cniVersion": "1.1.0"}`)})
			wantError(t, err, c.want)

			coded, ok := errors.AsType[*types.Error](err)
			if got := ok && coded.Code == types.ErrTryAgainLater; got != c.again {
				t.Errorf("try again later: %v, want %v", got, c.again)
			}
		})
	}
}

func TestSendLabels(t *testing.T) {
	// hangsFor is a podman that answers no call that starts before a time.
	hangsFor := func(d time.Duration) func(context.Context, string) (map[string]string, error) {
		back := time.Now().Add(d)
		return func(ctx context.Context, _ string) (map[string]string, error) {
			if time.Now().Before(back) {
				return nil, hangs(ctx)
			}
			return map[string]string{"app": "web"}, nil
		}
	}

	for name, c := range map[string]struct {
		answer           func(context.Context) error
		hangs            time.Duration
		runs, sent, told bool
	}{
		"podman hangs for an hour":      {answer: always(nil), hangs: time.Hour, runs: true, sent: true, told: true},
		"daemon is stopped for an hour": {answer: restarts(time.Hour), runs: true, sent: true},
		"container is detached":         {answer: always(&api.UnknownError{}), hangs: time.Hour, runs: true},
		"container ends with no daemon": {answer: always(api.ErrUnreachable)},
	} {
		inBubble(t, name, func(t *testing.T) {
			f, start := &fakeDaemon{answer: c.answer}, time.Now()
			f.connect(t).sendLabels("a", hangsFor(c.hangs), func() bool { return c.runs })

			if (f.labels["app"] == "web") != c.sent || (f.cause != "") != c.told {
				t.Errorf("the daemon has the labels %v and the cause %q", f.labels, f.cause)
			}
			if took := time.Since(start); took > time.Hour+30*time.Second || !c.sent && took > 30*time.Second {
				t.Errorf("the helper ended after %v of the fake clock", took)
			}
		})
	}
}
