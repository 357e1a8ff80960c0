package containers

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema/lists"
	"github.com/poplin-net/poplin/schema/text"
	"github.com/poplin-net/poplin/schema/wake"
)

const (
	// scanInterval is how often Plugins looks for containers that have ended.
	scanInterval = 2 * time.Second
	// labelsDelay is how long the labels of a container may be missing before that is a problem.
	labelsDelay = 10 * time.Second
)

// Plugins is the Source of the attached containers.
type Plugins struct {
	attached *Attached
	inodes   InodeReader
	detached Detached
	log      *slog.Logger
	wake     chan struct{}

	mu sync.Mutex
	// ended have lost their namespace without a call of the plugin, or were detached without a daemon.
	ended      []api.Attachment
	scanErr    error
	unlabelled map[string]missingLabels // by ID
}

// missingLabels describes a container that waits for its labels.
type missingLabels struct {
	since time.Time
	cause string // "" if the plugin's helper has reported none
}

// InodeReader returns the inodes of the network namespaces at paths, 0 if there is none.
type InodeReader func(paths ...string) (map[string]uint64, error)

// NewPlugins returns the source of the attached containers.
func NewPlugins(attached *Attached, inodes InodeReader, runDir string, log *slog.Logger) *Plugins {
	return &Plugins{
		attached: attached, inodes: inodes, detached: DetachedIn(runDir), log: log,
		wake: make(chan struct{}, 1), unlabelled: map[string]missingLabels{},
	}
}

// Run implements Source. No event reports the end of a namespace that the daemon keeps open, so it polls.
func (p *Plugins) Run(ctx context.Context) error {
	for wake.Wait(ctx, wake.NextTick(scanInterval)) {
		if _, ended := p.scan(); len(ended) > 0 {
			wake.Signal(p.wake)
		}
	}
	return nil
}

// Ended receives when Run has found a container that has ended.
func (p *Plugins) Ended() <-chan struct{} { return p.wake }

// Add attaches a container, or replaces the one with its ID.
func (p *Plugins) Add(c api.Attachment) error {
	p.mu.Lock()
	defer p.mu.Unlock()

	delete(p.unlabelled, c.ID)
	if err := p.detached.remove(markName(c.ID)); err != nil { // of an earlier run of the container
		return err
	}
	return p.attached.Update(func(all map[string]api.Attachment) { all[c.ID] = c })
}

// Containers implements Source. It returns the containers that have not ended.
func (p *Plugins) Containers() []round.Container {
	running, ended := p.scan()

	p.mu.Lock()
	defer p.mu.Unlock()
	p.ended = ended

	return lists.Map(running, FromPlugin)
}

// scan compares the attached containers with the kernel and the marks. In doubt, a container runs.
func (p *Plugins) scan() (running, ended []api.Attachment) {
	p.mu.Lock()
	defer p.mu.Unlock()

	all := p.attached.List()
	var paths []string
	for _, c := range all {
		paths = append(paths, c.Netns)
	}

	inodes, inodesErr := p.inodes(paths...)
	marks, marksErr := p.detached.names()
	p.scanErr = errors.Join(inodesErr, marksErr)

	unlabelled := map[string]missingLabels{}
	for _, c := range all {
		if inode, known := inodes[c.Netns]; known && inode != c.Inode || len(marks) > 0 && marks[markName(c.ID)] {
			ended = append(ended, c)
			continue
		}

		running = append(running, c)
		if c.LabelsFollow {
			unlabelled[c.ID] = cmp.Or(p.unlabelled[c.ID], missingLabels{since: time.Now()})
		}
	}
	p.unlabelled = unlabelled
	return running, ended
}

// ForgetEnded removes the containers that the last call of Containers left out, and returns them.
// It also removes the marks that belong to no attached container.
func (p *Plugins) ForgetEnded() []round.Container {
	p.mu.Lock()
	defer p.mu.Unlock()

	var out []round.Container
	var err error
	for _, c := range p.ended {
		out = append(out, FromPlugin(c))
		err = errors.Join(err, p.attached.Remove(c.ID))
	}
	p.ended = nil

	if marks, _ := p.detached.names(); len(marks) > 0 { // scan reports the error
		for _, c := range p.attached.List() {
			delete(marks, markName(c.ID))
		}
		for name := range marks {
			err = errors.Join(err, p.detached.remove(name))
		}
	}

	if err != nil {
		p.log.Warn("cannot forget the containers that have ended", "error", err)
	}
	return out
}

// LabelsFailed records why the engine did not tell the labels of a container.
func (p *Plugins) LabelsFailed(id, cause string) {
	p.mu.Lock()
	defer p.mu.Unlock()

	if missing, waits := p.unlabelled[id]; waits {
		missing.cause = cause
		p.unlabelled[id] = missing
	}
}

// Problems implements Source.
func (p *Plugins) Problems() []record.Problem {
	p.mu.Lock()
	defer p.mu.Unlock()

	var out []record.Problem
	if p.scanErr != nil {
		out = append(out, record.Problem{
			Code: "containers-unreadable", Subject: "host",
			What:   fmt.Sprintf("cannot tell which containers of podman or CNI have ended: %v", p.scanErr),
			Remedy: "make the path readable for the daemon, or remove the container with its engine",
		})
	}

	for _, c := range p.attached.List() {
		missing, waits := p.unlabelled[c.ID]
		if waits && c.LabelsFollow && (missing.cause != "" || time.Since(missing.since) >= labelsDelay) {
			out = append(out, labelsProblem(c, missing.cause))
		}

		if c.MAC != "" {
			out = append(out, record.Problem{
				Code: "container-mac-ignored", Subject: "container " + c.Name,
				What:   fmt.Sprintf("container %s does not have the MAC address %s that it asked for", c.Name, c.MAC),
				Remedy: "start it without one; on this network it follows from the IP address, so a fixed IP address keeps it the same",
			})
		}

		if wanted := c.Labels[round.LabelNamespace]; wanted != "" && wanted != c.Namespace {
			label := round.LabelNamespace + "=" + wanted
			out = append(out, record.Problem{
				Code: "container-label", Subject: "container " + c.Name,
				What:   fmt.Sprintf("the label %s of container %s is ignored: podman tells it only after the start", label, c.Name),
				Remedy: text.Command("start the container with --network %s", c.Network+":label."+label),
			})
		}
	}
	return out
}

func labelsProblem(c api.Attachment, cause string) record.Problem {
	remedy := text.Command("make that command work, or run `podman restart -- %s` with flags such as --root before the word restart", c.Name)
	if cause == "" {
		cause = "the plugin's process that reads them has not answered"
		remedy = text.Command("podman restart -- %s; a systemd unit that starts the container must not kill its other processes", c.Name)
	}

	return record.Problem{
		Code: "container-labels-missing", Subject: "container " + c.Name,
		What:   fmt.Sprintf("container %s is not ready, because its labels are unknown: %s", c.Name, cause),
		Remedy: remedy,
	}
}
