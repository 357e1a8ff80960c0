package project

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/internal/places"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/files"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/inventory"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/state"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/schema/lists"
)

// This file has what the commands that export, import or restart a project need of its state.

// Naturalize turns the state that another host has written into that of a removed project, whose data is in some volumes.
// The project starts only when the places that the archive lacks have data again, unless givesUpGaps is set.
func (h *Host) Naturalize(name string, volumes []string, givesUpGaps bool) error {
	p, err := h.load(name)
	if err != nil || !durable.Exists(p.path(state.File)) {
		return err
	}

	p.state.Outcome = state.Outcome{}
	p.state.Adopted = false
	p.state.Instance = ""
	p.state.Drain = nil
	p.history.Starting = nil
	p.history.Imported = nil
	for _, images := range p.state.Images {
		own := lists.Filter(slices.Sorted(maps.Values(images)), func(id string) bool { return p.history.Origins[id] == "" })
		p.history.Imported = append(p.history.Imported, own...)
	}
	for _, byPath := range p.state.Volumes {
		maps.DeleteFunc(byPath, func(_, volume string) bool { return !slices.Contains(volumes, volume) })
	}

	p.record.IsImported = true
	p.record.IsStopped = false
	p.record.Policies = nil
	p.record.Mounts = lists.Filter(p.record.Mounts, func(m inventory.Mount) bool {
		_, isInside := files.Below(inventory.Resolve(p.dir().Path), inventory.Resolve(m.Place.Name()))
		hasArrived := slices.Contains(volumes, m.Volume) || (m.Place.Kind() == places.Path && isInside)
		return hasArrived || (m.Content == inventory.Filled && !givesUpGaps)
	})

	if err := os.RemoveAll(p.path(state.PrivateDir)); err != nil {
		return err
	}
	if err := cmp.Or(p.closeImportedDir(), p.saveHistory(), p.saveRecord()); err != nil {
		return err
	}
	return p.save()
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
	for _, s := range p.state.Servers() {
		names = append(names, s.Name)
	}

	switch {
	case slices.Contains(names, service):
		return nil
	case slices.ContainsFunc(p.state.Plan.Services, func(s state.Service) bool { return s.Name == service }):
		return fmt.Errorf("%s is a job; to run it again, change one of its labels", service)
	}
	return fmt.Errorf("the project has no service %s; it has %s", service, strings.Join(names, ", "))
}
