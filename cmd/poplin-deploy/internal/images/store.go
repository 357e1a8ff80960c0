// Package images pulls, builds, keeps and removes the images of projects.
//
// A Supplier gets the images of one version during its preparation. A Store protects them from a prune, and removes them once no version
// needs them.
package images

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/state"
	"github.com/poplin-net/poplin/schema/lists"
)

// TagRepository keeps the images of projects from `docker image prune`. No registry can have that name.
const TagRepository = "poplin.invalid/kept"

// Engine is the part of a docker.Client that looks images up.
type Engine interface {
	Image(ctx context.Context, name string) (docker.Image, error)
	Images(ctx context.Context, pattern string) ([]docker.Image, error)
}

// Store is Docker's image store as one project uses it. It keeps the images that the project needs, and removes those that it has
// brought and no longer needs.
type Store struct {
	Project string
	Docker  Engine
	Run     docker.RunFunc
	Ledger  Ledger
	Log     *slog.Logger
}

func (st Store) docker(ctx context.Context, args ...string) error {
	_, err := st.Run(ctx, "/", args...)
	return err
}

// imageWithID returns fs.ErrNotExist if the host lacks the image, or if the ID is empty.
func (st Store) imageWithID(ctx context.Context, id string) (docker.Image, error) {
	if id == "" {
		return docker.Image{}, fs.ErrNotExist
	}
	return st.Docker.Image(ctx, id)
}

// acquire gets an image, and records it if the host lacked it.
func (st Store) acquire(ctx context.Context, reference string, get func() (docker.Image, error)) (docker.Image, error) {
	before, err := st.Docker.Images(ctx, "")
	if err != nil {
		return docker.Image{}, err
	}

	i, err := get()
	if err != nil {
		return i, err
	}
	err = st.keep(ctx, i)

	names := slices.Concat([]string{reference}, i.RepoTags, i.RepoDigests)
	names = lists.Filter(names, func(name string) bool { return !strings.HasPrefix(name, TagRepository) })

	existing := lists.Filter(before, func(other docker.Image) bool { return other.ID == i.ID })
	for _, other := range existing {
		names = lists.Filter(names, func(name string) bool { return !slices.Contains(other.RepoTags, name) })
	}

	st.Ledger.edit(func(images map[string][]string) {
		if earlier, ok := images[i.ID]; ok || len(existing) == 0 {
			images[i.ID] = slices.Compact(slices.Sorted(slices.Values(append(earlier, names...))))
		}
	})

	i.RepoTags = append(i.RepoTags, Tag(st.Project, i.ID))
	return i, err
}

// Tag returns the private tag with which a project keeps an image ID. A tag may be shorter than the name of a project.
func Tag(project, id string) string {
	return fmt.Sprintf("%s:%.60s.%.8s.%.12s", TagRepository, project, state.Digest(project), strings.TrimPrefix(id, "sha256:"))
}

func (st Store) keep(ctx context.Context, i docker.Image) error {
	if slices.Contains(i.RepoTags, Tag(st.Project, i.ID)) {
		return nil
	}
	return st.docker(ctx, "tag", i.ID, Tag(st.Project, i.ID))
}

// Release removes the acquired images that nothing uses, and the project's obsolete tags. What fails is left to the next turn.
// needed has the IDs of the project's images. findUsed returns those that a container has, or that any project needs.
func (st Store) Release(ctx context.Context, needed []string, findUsed func(context.Context) ([]string, error)) {
	l, errLedger := st.Ledger.Read()
	used, errUsed := findUsed(ctx)
	if err := errors.Join(errLedger, errUsed); err != nil {
		st.Log.Warn("cannot remove old images", "error", err)
		return
	}

	for id, names := range l.Images {
		i, err := st.Docker.Image(ctx, id)
		isObsolete := err == nil && !slices.Contains(used, id) && !slices.Contains(needed, id)
		if errors.Is(err, fs.ErrNotExist) || (isObsolete && st.removeImage(ctx, i, names)) {
			st.Ledger.edit(func(images map[string][]string) { delete(images, id) })
		}
	}

	tagged, _ := st.Docker.Images(ctx, Tag(st.Project, "*"))
	for _, i := range lists.Filter(tagged, func(i docker.Image) bool { return !slices.Contains(needed, i.ID) }) {
		// Docker deletes an image with its last tag, but not if that tag moves to another image.
		if slices.ContainsFunc(needed, func(other string) bool { return st.docker(ctx, "tag", other, Tag(st.Project, i.ID)) == nil }) {
			_ = st.docker(ctx, "image", "rm", "--no-prune", Tag(st.Project, i.ID))
		}
	}
}

// removeImage removes the names of an image, and reports whether all are gone. It never uses the ID, so a tag that another
// project adds meanwhile keeps the image.
func (st Store) removeImage(ctx context.Context, i docker.Image, names []string) bool {
	isForeign := func(tag string) bool { return tag != Tag(st.Project, i.ID) && !slices.Contains(names, tag) }
	if slices.ContainsFunc(i.RepoTags, isForeign) || st.keep(ctx, i) != nil {
		return false
	}

	for _, name := range names {
		named, err := st.Docker.Image(ctx, name)
		if err == nil && named.ID == i.ID && st.docker(ctx, "image", "rm", "--no-prune", "--", name) != nil {
			return false
		}
	}
	return st.docker(ctx, "image", "rm", "--no-prune", Tag(st.Project, i.ID)) == nil
}
