package daemon

import (
	"errors"
	"slices"

	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/reconciler/services"
	"github.com/poplin-net/poplin/schema"
)

// endpointHistory tells services that have lost their endpoints from those that never had any. It is saved, because
// containers may fail to return after all hosts have rebooted. It belongs to the rounds.
type endpointHistory struct {
	served  []schema.Name // the services that have had an endpoint, sorted
	unsaved bool
}

// record returns the services of a round that have lost all endpoints, sorted. It forgets those that are deleted.
func (h *endpointHistory) record(documents []*schema.Service, resolved []*services.Service) (lost []schema.Name) {
	if len(resolved) == 0 && len(documents) > 0 { // the round waits for something
		return nil
	}

	served := make([]schema.Name, 0, len(h.served))
	for _, s := range resolved {
		name := s.Document.Meta.Name
		if _, total := s.Counts(); total == 0 {
			if _, had := slices.BinarySearchFunc(h.served, name, schema.Name.Compare); !had || s.Document.Type == schema.ExternalName {
				continue
			}
			lost = append(lost, name)
		}
		served = append(served, name)
	}

	h.unsaved = h.unsaved || !slices.Equal(served, h.served)
	h.served = served
	return lost
}

// servedNames is the saved form: the names of services by namespace.
type servedNames map[string][]string

func (h *endpointHistory) load(spool *durable.Spool) error {
	var saved servedNames
	if err := spool.Load(durable.Served, &saved); err != nil {
		h.unsaved = !errors.Is(err, durable.ErrNewer)
		return err
	}

	for namespace, names := range saved {
		for _, name := range names {
			h.served = append(h.served, schema.Name{Namespace: namespace, Name: name})
		}
	}
	slices.SortFunc(h.served, schema.Name.Compare)
	return nil
}

// save writes the history if it has changed. The spool repeats a write that fails.
func (h *endpointHistory) save(spool *durable.Spool) error {
	if !h.unsaved {
		return nil
	}
	h.unsaved = false

	saved := servedNames{}
	for _, name := range h.served {
		saved[name.Namespace] = append(saved[name.Namespace], name.Name)
	}
	return spool.SaveWithoutSync(durable.Served, saved)
}
