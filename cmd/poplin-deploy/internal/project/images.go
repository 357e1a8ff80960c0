package project

import (
	"context"
	"maps"
	"path/filepath"

	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/images"
)

func (h *Host) ledger() images.Ledger {
	return images.Ledger{Path: filepath.Join(h.StateDir, images.LedgerFile), Lock: &h.ledgerLock, Log: h.Log}
}

func (p *Project) imageStore() images.Store {
	return images.Store{Project: p.name, Docker: p.host.Docker, Run: p.run, Ledger: p.host.ledger(), Log: p.log}
}

// releaseImages removes the images that the project has brought, and that nothing needs any more.
func (p *Project) releaseImages(ctx context.Context) {
	p.imageStore().Release(ctx, p.past().NeededImages(), p.host.usedImages)
}

// usedImages returns the IDs of the images that a container has, or that a project needs. A prune may have taken their private tags.
func (h *Host) usedImages(ctx context.Context) (ids []string, err error) {
	names, err := h.Names()
	if err != nil {
		return nil, err
	}

	for _, name := range names {
		p, err := h.load(name)
		if err != nil {
			return nil, err
		}
		ids = append(ids, p.past().NeededImages()...)
	}

	containers, err := h.Docker.Containers(ctx, "")
	for _, c := range containers {
		ids = append(ids, c.Image)
	}
	return ids, err
}

// releaseEarlierAttempts keeps only the newest images of preparations that fail, which may go on for weeks.
func (p *Project) releaseEarlierAttempts(ctx context.Context, newest map[string]string) {
	if len(newest) == 0 || maps.Equal(newest, p.history.Prepared) || ctx.Err() != nil {
		return
	}

	p.history.Prepared = newest
	if p.saveHistory() == nil {
		p.releaseImages(ctx)
	}
}
