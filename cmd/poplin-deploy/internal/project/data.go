package project

import (
	"context"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
)

// This file has what the commands that export, import or restart a project need of its state.

// Memory is what the deployer knows about the data of a project, also after the removal of its containers.
type Memory struct {
	// Volumes are the named ones that its turns have created, and the anonymous ones that its next turn would mount.
	Volumes []string
	// Mounts are those of the containers that were removed last.
	Mounts []docker.Mount
	// HasRun says that the project has had a turn here, or on the host from which it was imported.
	HasRun bool
}

// Recall returns the memory of a project, which is empty for an unknown one.
func (h *Host) Recall(name string) (Memory, error) {
	p, err := h.load(name)
	if err != nil {
		return Memory{}, err
	}

	m := Memory{Mounts: p.history.Mounts, HasRun: exists(p.path(stateFile))}
	for _, byPath := range p.state.Volumes {
		m.Volumes = slices.AppendSeq(m.Volumes, maps.Values(byPath))
	}
	for key := range p.state.Definitions {
		if volume, isVolume := strings.CutPrefix(key, resource{kind: "volume"}.String()); isVolume {
			m.Volumes = append(m.Volumes, volume)
		}
	}
	return m, nil
}

// PrivateDir is the entry of a project's state directory that no archive needs.
const PrivateDir = privateDir

// Naturalize turns the state that another host has written into that of a removed project, whose data is in some volumes.
func (h *Host) Naturalize(name string, volumes []string) error {
	p, err := h.load(name)
	if err != nil || !exists(p.path(stateFile)) {
		return err
	}

	p.state.Outcome = Outcome{}
	p.state.Adopted = false
	p.state.Instance = ""
	p.state.Drain = nil
	p.history.Starting = nil
	p.history.Imported = nil
	for _, images := range p.state.Images {
		own := filter(slices.Sorted(maps.Values(images)), func(id string) bool { return p.history.Origins[id] == "" })
		p.history.Imported = append(p.history.Imported, own...)
	}
	for _, byPath := range p.state.Volumes {
		maps.DeleteFunc(byPath, func(_, volume string) bool { return !slices.Contains(volumes, volume) })
	}

	if err := os.RemoveAll(p.path(privateDir)); err != nil {
		return err
	}
	if err := p.saveHistory(); err != nil {
		return err
	}
	return p.save()
}

// recordMounts keeps the mounts of containers that are about to be removed.
func (p *Project) recordMounts(containers []docker.Container) {
	if len(containers) == 0 {
		return
	}

	// An interrupted removal has taken some containers already.
	if !p.state.Removing {
		p.history.Mounts = nil
	}
	for _, c := range containers {
		p.history.Mounts = append(p.history.Mounts, c.Mounts...)
	}
	_ = p.saveHistory() // a full disk must not keep the containers
}

// Yield drains the project's pods before a pause. The drain ends when the project is opened again.
func (p *Project) Yield(ctx context.Context) error {
	if p.state.Plan == nil {
		return nil
	}

	containers, err := p.containers(ctx)
	if err != nil {
		return err
	}

	t := &turn{Project: p, plan: p.state.Plan, drained: p.state.Drain}
	return t.drain(ctx, t.pods(containers))
}

// CheckRestart returns an error if a Request to restart a service would do nothing.
func (h *Host) CheckRestart(name, service string) error {
	p, err := h.load(name)
	if err != nil || service == "" || p.state.Plan == nil {
		return err
	}

	var names []string
	for _, s := range p.servers() {
		names = append(names, s.Name)
	}

	switch {
	case slices.Contains(names, service):
		return nil
	case slices.ContainsFunc(p.state.Plan.Services, func(s Service) bool { return s.Name == service }):
		return fmt.Errorf("%s is a job; to run it again, change one of its labels", service)
	}
	return fmt.Errorf("the project has no service %s; it has %s", service, strings.Join(names, ", "))
}
