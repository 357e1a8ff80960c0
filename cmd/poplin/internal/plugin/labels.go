package plugin

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/api"
)

const (
	// labelsOf is the variable with the ID of a container whose labels a process should send.
	labelsOf = "POPLIN_LABELS_OF"
	// maxLabelsPause limits the time between two attempts to read labels.
	maxLabelsPause = 10 * time.Second
	// maxCause limits the bytes of podman's error message that status shows.
	maxCause = 300
)

// startLabels starts a process that sends the container's labels to the daemon. Podman
// gives plugins no labels, and answers nobody about the container until it runs.
func startLabels(c api.Attachment, p podman) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}

	helper := exec.Command(self, append([]string{c.Netns}, p...)...)
	helper.Env = append(os.Environ(), labelsOf+"="+c.ID)
	helper.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	return helper.Start()
}

// runLabels is the process that startLabels starts.
func runLabels(d daemon, id string, args []string) {
	netns, p := "", podman{"podman"}
	if len(args) > 1 { // a plugin from before an upgrade passes none
		netns, p = args[0], args[1:]
	}

	started, _ := os.Stat(netns)
	runs := func() bool {
		now, err := os.Stat(netns)
		return err == nil && os.SameFile(started, now)
	}
	d.sendLabels(id, p.labels, runs)
}

// sendLabels sends the labels of a container, or why it cannot read them. It tries until the
// daemon has them, or the container has ended.
func (d daemon) sendLabels(id string, read func(ctx context.Context, id string) (map[string]string, error), runs func() bool) {
	for pause := time.Second; ; pause = min(2*pause, maxLabelsPause) {
		ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
		labels, readErr := read(ctx, id)
		cancel()

		err := callAndWait(callTimeout, func(ctx context.Context) error {
			if _, err := d.client.ContainerNetwork(ctx, id); errors.As(err, new(*api.UnknownError)) {
				return err
			}
			if readErr != nil {
				_ = d.client.LabelsFailed(ctx, id, readErr.Error()) // the next attempt reports it again
				return nil
			}
			return d.client.LabelContainer(ctx, id, labels)
		})
		if err == nil && readErr == nil || errors.As(err, new(*api.UnknownError)) || !runs() {
			return
		}
		time.Sleep(pause)
	}
}

// inspected is what podman says about a container or pod.
type inspected struct {
	Labels map[string]string // of a pod
	Pod    string
	Config struct{ Labels map[string]string }
}

// labels returns the labels of a container or, if it is in a pod, those of the pod.
func (p podman) labels(ctx context.Context, id string) (map[string]string, error) {
	c, err := p.inspect(ctx, "container", id)
	if err != nil || c.Pod == "" {
		return c.Config.Labels, err
	}

	pod, err := p.inspect(ctx, "pod", c.Pod)
	return pod.Labels, err
}

func (p podman) inspect(ctx context.Context, kind, id string) (out inspected, err error) {
	command := exec.CommandContext(ctx, p[0], slices.Concat(p[1:], []string{kind, "inspect", "--format", "json", id})...)
	command.WaitDelay = time.Second // its children can keep the pipes open

	// Podman calls plugins to check its networks. They must not take that for this request.
	command.Env = slices.DeleteFunc(os.Environ(), func(v string) bool {
		return strings.HasPrefix(v, labelsOf+"=") || strings.HasPrefix(v, "CNI_")
	})

	text, err := command.Output()
	if err == nil {
		out, err = parseInspected(text)
	}

	if exit, ok := errors.AsType[*exec.ExitError](err); err != nil && ctx.Err() != nil {
		err = errors.New("no answer in time")
	} else if ok && len(bytes.TrimSpace(exit.Stderr)) > 0 {
		lines := strings.Split(strings.TrimSpace(string(exit.Stderr)), "\n")
		err = fmt.Errorf("%.*s", maxCause, lines[len(lines)-1])
	}
	if err != nil {
		return out, fmt.Errorf("`%s %s inspect %.12s`: %w", strings.Join(p, " "), kind, id, err)
	}
	return out, nil
}

func parseInspected(text []byte) (out inspected, err error) {
	var list []inspected // podman 4 prints one pod without a list
	if json.Unmarshal(text, &list) == nil && len(list) > 0 {
		return list[0], nil
	}

	err = json.Unmarshal(text, &out)
	return out, err
}
