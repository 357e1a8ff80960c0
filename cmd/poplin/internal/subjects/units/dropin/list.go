package dropin

import (
	"context"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/units/systemd"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// Entry is a unit that is in a pod.
type Entry struct {
	Unit string
	Pod  schema.Name
	// State is that of systemd, "waiting" or "template".
	State string
	// File puts the unit into the pod.
	File string
	IsUp bool
}

// List returns the units that are in pods, sorted. It lacks those with lines by hand that are neither enabled nor started.
func List(ctx context.Context, m systemd.Manager) ([]Entry, error) {
	units, err := m.Members(ctx)
	if err != nil {
		return nil, err
	}

	for _, name := range Units() {
		if !slices.ContainsFunc(units, func(u systemd.Unit) bool { return u.Name == name }) {
			unit, _, _ := load(ctx, m, name) // one that is gone or masked is listed with that state
			units = append(units, unit)
		}
	}

	entries := lists.Map(lists.Filter(units, func(u systemd.Unit) bool { return u.Name != "" }), entryOf)
	slices.SortFunc(entries, func(a, b Entry) int { return strings.Compare(a.Unit, b.Unit) })
	return slices.Compact(entries), nil
}

func entryOf(u systemd.Unit) Entry {
	netns := strings.ReplaceAll(u.Netns(), strings.Trim(sampleInstance, "@."), "%i")
	e := Entry{Unit: strings.Replace(u.Name, sampleInstance, "@.", 1), Pod: systemd.PodName(netns), State: u.State, IsUp: u.IsUp()}
	e.File, _ = Source(u)

	switch {
	case u.Load != "loaded":
		e.State, e.File = u.Load, Path(e.Unit)
	case isTemplate(e.Unit):
		e.State = "template"
	case u.IsWaiting:
		e.State = "waiting"
	}
	return e
}
