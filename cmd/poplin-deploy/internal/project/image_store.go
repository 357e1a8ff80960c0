package project

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/internal/jsonfile"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/schema/lists"
)

// tagRepository keeps the images of projects from `docker image prune`. No registry can have that name.
const tagRepository = "poplin.invalid/kept"

// keptTurns is the number of successful turns with different images whose images stay: the current one and the previous one.
const keptTurns = 2

// ledgerFile is in the state directory of the host, because one project may pull an image and another be the last to use it.
const (
	ledgerFile    = "images.json"
	ledgerVersion = 1
)

// ledger has the images that the host lacked until the deployer got them. It removes no others.
type ledger struct {
	Version int `json:"version"`
	// Images has, by ID, the tags and digests that came with each. Any other tag keeps the image.
	Images map[string][]string `json:"images"`
}

func (l *ledger) Versions() (saved, newest int) { return l.Version, ledgerVersion }

func (h *Host) readLedger() (ledger, error) {
	l := ledger{Version: ledgerVersion, Images: map[string][]string{}}
	if err := loadJSON(filepath.Join(h.StateDir, ledgerFile), &l); err != nil {
		return ledger{}, err
	}
	return l, nil
}

// editLedger only logs a failure: an image that stays too long is no reason to refuse a commit.
func (h *Host) editLedger(edit func(images map[string][]string)) {
	h.mu.Lock()
	defer h.mu.Unlock()

	l, err := h.readLedger()
	if before := digest(l); err == nil {
		if edit(l.Images); digest(l) != before {
			err = jsonfile.Replace(filepath.Join(h.StateDir, ledgerFile), l)
		}
	}

	if err != nil {
		h.Log.Warn("cannot record images, so old ones stay", "error", err)
	}
}

// acquire gets an image, and records it if the host lacked it.
func (p *Project) acquire(ctx context.Context, reference string, get func() (docker.Image, error)) (docker.Image, error) {
	before, err := p.host.Docker.Images(ctx, "")
	if err != nil {
		return docker.Image{}, err
	}

	i, err := get()
	if err != nil {
		return i, err
	}
	err = p.keep(ctx, i)

	names := slices.Concat([]string{reference}, i.RepoTags, i.RepoDigests)
	names = lists.Filter(names, func(name string) bool { return !strings.HasPrefix(name, tagRepository) })

	existing := lists.Filter(before, func(other docker.Image) bool { return other.ID == i.ID })
	for _, other := range existing {
		names = lists.Filter(names, func(name string) bool { return !slices.Contains(other.RepoTags, name) })
	}

	p.host.editLedger(func(images map[string][]string) {
		if earlier, ok := images[i.ID]; ok || len(existing) == 0 {
			images[i.ID] = slices.Compact(slices.Sorted(slices.Values(append(earlier, names...))))
		}
	})

	i.RepoTags = append(i.RepoTags, p.tag(i.ID))
	return i, err
}

// tag returns the private tag of an image ID. A tag may be shorter than the name of a project.
func (p *Project) tag(id string) string {
	return fmt.Sprintf("%s:%.60s.%.8s.%.12s", tagRepository, p.name, digest(p.name), strings.TrimPrefix(id, "sha256:"))
}

func (p *Project) keep(ctx context.Context, i docker.Image) error {
	if slices.Contains(i.RepoTags, p.tag(i.ID)) {
		return nil
	}
	return p.docker(ctx, "tag", i.ID, p.tag(i.ID))
}

// recordImages remembers the images of a successful turn.
func (p *Project) recordImages(images map[string]string) {
	earlier := lists.Filter(p.state.Images, func(other map[string]string) bool { return !maps.Equal(other, images) })
	p.state.Images = append([]map[string]string{images}, earlier[:min(len(earlier), keptTurns-1)]...)
}

// versions returns the Plan.Images of the current, the previous, the failed and the prepared version.
func (p *Project) versions() []map[string]string {
	all := append(slices.Clone(p.state.Images), p.history.Prepared)
	if p.state.Plan != nil {
		all = append(all, p.state.Plan.Images)
	}
	return all
}

func (p *Project) neededImages() (ids []string) {
	for _, images := range p.versions() {
		ids = slices.AppendSeq(ids, maps.Values(images))
	}
	return ids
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
		ids = append(ids, p.neededImages()...)
	}

	containers, err := h.Docker.Containers(ctx, "")
	for _, c := range containers {
		ids = append(ids, c.Image)
	}
	return ids, err
}

// releaseImages removes the acquired images that nothing uses, and the project's obsolete tags. What fails is left to the next turn.
func (p *Project) releaseImages(ctx context.Context) {
	needed := p.neededImages()
	l, errLedger := p.host.readLedger()
	used, errUsed := p.host.usedImages(ctx)
	if err := errors.Join(errLedger, errUsed); err != nil {
		p.log.Warn("cannot remove old images", "error", err)
		return
	}

	for id, names := range l.Images {
		i, err := p.host.Docker.Image(ctx, id)
		isObsolete := err == nil && !slices.Contains(used, id) && !slices.Contains(needed, id)
		if errors.Is(err, fs.ErrNotExist) || (isObsolete && p.removeImage(ctx, i, names)) {
			p.host.editLedger(func(images map[string][]string) { delete(images, id) })
		}
	}

	tagged, _ := p.host.Docker.Images(ctx, p.tag("*"))
	for _, i := range lists.Filter(tagged, func(i docker.Image) bool { return !slices.Contains(needed, i.ID) }) {
		// Docker deletes an image with its last tag, but not if that tag moves to another image.
		if slices.ContainsFunc(needed, func(other string) bool { return p.docker(ctx, "tag", other, p.tag(i.ID)) == nil }) {
			_ = p.docker(ctx, "image", "rm", "--no-prune", p.tag(i.ID))
		}
	}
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

// removeImage removes the names of an image, and reports whether all are gone. It never uses the ID, so a tag that another
// project adds meanwhile keeps the image.
func (p *Project) removeImage(ctx context.Context, i docker.Image, names []string) bool {
	isForeign := func(tag string) bool { return tag != p.tag(i.ID) && !slices.Contains(names, tag) }
	if slices.ContainsFunc(i.RepoTags, isForeign) || p.keep(ctx, i) != nil {
		return false
	}

	for _, name := range names {
		named, err := p.host.Docker.Image(ctx, name)
		if err == nil && named.ID == i.ID && p.docker(ctx, "image", "rm", "--no-prune", "--", name) != nil {
			return false
		}
	}
	return p.docker(ctx, "image", "rm", "--no-prune", p.tag(i.ID)) == nil
}
