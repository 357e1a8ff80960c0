package images

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/internal/compose"
	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/queue"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/state"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/version"
	"github.com/poplin-net/poplin/schema/lists"
)

// Image is an image that the project pulls or builds.
type Image struct {
	docker.Image
	Reference  string // as the compose file names it
	IsNewBuild bool
	key        string // in Plan.Images
}

// Set has the images of a version by their references.
type Set map[string]Image

// IDs returns the state.Plan.Images.
func (s Set) IDs() map[string]string {
	out := map[string]string{}
	for _, i := range s {
		if i.ID != "" {
			out[i.key] = i.ID
		}
	}
	return out
}

// Supplier decides which image each reference of a version gets, and pulls or builds it. It notes in the history where images are from.
type Supplier struct {
	Store     Store
	Queue     queue.Client
	Workspace *version.Workspace
	Version   *version.Version
	Past      state.Past
	// Own are the project's containers.
	Own []docker.Container
	// Pull is that of the state.Request.
	Pull     bool
	Warnings *state.Warnings
}

// Get returns the images of the version. A reference keeps the image that it had in an earlier turn, so `latest` does not
// move by itself, and a revert restores what ran before. With an error, it returns those that it has got.
func (sp Supplier) Get(ctx context.Context) (Set, error) {
	out, err := sp.builtImages(ctx)
	if err != nil {
		return out, err
	}

	// The services come first, so that the platform and the pull policy of an image are those of a service that runs it.
	var own, extra []compose.Service
	for name, s := range sp.Version.Services() {
		own = append(own, compose.Service{Image: sp.Version.Reference(name), Platform: s.Platform, PullPolicy: s.PullPolicy})
		for _, reference := range sp.Version.ExtraReferences(name) {
			extra = append(extra, compose.Service{Image: reference, PullPolicy: s.PullPolicy})
		}
	}

	for _, s := range append(own, extra...) {
		if _, ok := out[s.Image]; !ok {
			if out[s.Image], err = sp.pulledImage(ctx, s); err != nil {
				return out, err
			}
		}
	}
	return out, nil
}

// recorded returns the ID that one of some keys had in an earlier turn, or "".
func (sp Supplier) recorded(keys ...string) string {
	for _, images := range sp.Past.State.Images {
		for _, key := range keys {
			if id, ok := images[key]; ok && !sp.Pull {
				return id
			}
		}
	}
	return ""
}

// substitute lets an image stand in for the pruned one with an ID.
func (sp Supplier) substitute(i Image, pruned string) {
	h := sp.Past.History
	if pruned != "" && h.Original(i.Reference, i.ID) == i.ID && pruned != i.ID {
		original := h.Original(i.Reference, pruned)
		h.Substitutes = append(h.Substitutes, state.Substitute{Reference: i.Reference, ID: i.ID, Original: original})
	}
}

func (sp Supplier) dropSubstitutes(reference string) {
	h := sp.Past.History
	h.Substitutes = lists.Filter(h.Substitutes, func(s state.Substitute) bool { return s.Reference != reference })
}

func (sp Supplier) pulledImage(ctx context.Context, s compose.Service) (out Image, err error) {
	out = Image{Reference: s.Image, key: strings.TrimSpace(s.Image + " " + s.Platform)}

	id := sp.recorded(out.key)
	for _, c := range lists.Filter(sp.Own, func(c docker.Container) bool { return !sp.Past.HasBuilt(c.Image) }) {
		// A container that works may have migrated its data to its image, whoever has started it.
		if cmp.Or(c.Config.Labels[docker.ImageLabel], c.Config.Image) == s.Image && (!c.IsOurs() || (c.Works() && s.Platform == "")) {
			id = c.Image
		}
	}
	if sp.wantsNewest(s) {
		id = ""
	}

	if out.Image, err = sp.Store.imageWithID(ctx, id); errors.Is(err, fs.ErrNotExist) {
		out.Image, err = sp.Store.acquire(ctx, s.Image, func() (docker.Image, error) {
			return sp.fetch(ctx, s, sp.Past.History.Origins[id])
		})
	}
	if errors.Is(err, fs.ErrNotExist) && s.PullPolicy == "never" {
		return out, deploy.Error{
			What:   "the host lacks the image " + s.Image + ", which has `pull_policy: never`",
			Remedy: "build, load or tag it on the host. `docker image prune --all` also takes tags from images that are in use",
		}
	}
	if err != nil {
		return out, deploy.Error{
			What:   fmt.Sprintf("cannot get the image %s: %v", s.Image, err),
			Remedy: "check its name, and that the host reaches the registry. For a private one, run `docker login` as root",
		}
	}

	switch {
	case sp.wantsNewest(s):
		sp.dropSubstitutes(s.Image)
	case sp.keepsServersOf(id), sp.wasImported(id) && !sp.Past.History.Pulled[out.ID]: // a registry may have a newer version by now
		sp.substitute(out, id)
	}

	// The last build stays a build, so that the next preparation pulls or warns again.
	if id == "" && sp.Past.HasBuilt(out.ID) && !sp.Past.History.Pulled[out.ID] {
		out.key += state.BuiltFrom + "an earlier commit"
	}

	if origin := originOf(out.Image, s.Image); origin != "" {
		sp.Past.History.Origins[out.ID] = origin
	}
	return out, sp.Store.keep(ctx, out.Image)
}

func (sp Supplier) wantsNewest(s compose.Service) bool {
	return sp.Pull || s.PullPolicy == "always"
}

// wasImported reports whether an image has run the jobs of imported data. This host builds the same version to another ID.
func (sp Supplier) wasImported(id string) bool { return slices.Contains(sp.Past.History.Imported, id) }

// keepsServersOf reports whether an image belongs to the last turn, whose servers all have their containers. Otherwise a server
// may get a newer image too, and need the migration of that version.
func (sp Supplier) keepsServersOf(id string) bool {
	if sp.Past.State.Plan == nil || !slices.Contains(slices.Collect(maps.Values(sp.Past.State.Plan.Images)), id) {
		return false
	}
	return !slices.ContainsFunc(sp.Past.State.Servers(), func(s state.Service) bool { return !slices.ContainsFunc(sp.Own, s.Matches) })
}

// originOf returns the digest of an image in the repository of a reference, as a reference; or "".
func originOf(i docker.Image, reference string) string {
	isInRepository := func(origin string) bool { return docker.RepositoryOf(origin) == docker.RepositoryOf(reference) }
	return cmp.Or(lists.Filter(i.RepoDigests, isInRepository)...)
}

// fetch returns the image of a service: the pruned one with an origin, the host's own, or the registry's.
// Unless the newest one is wanted, the host's copy will do if a pull fails.
func (sp Supplier) fetch(ctx context.Context, s compose.Service, origin string) (docker.Image, error) {
	local, missing := sp.Store.Docker.Image(ctx, s.Image)

	switch {
	case s.PullPolicy == "never":
		return local, missing
	case origin != "" && sp.pull(ctx, origin, s.Platform) == nil:
		return sp.Store.Docker.Image(ctx, origin)
	case missing == nil && !sp.Past.HasBuilt(local.ID) && !sp.isFromRegistry(ctx, local, s):
		return local, ctx.Err()
	}

	switch err := sp.pull(ctx, s.Image, s.Platform); {
	case err == nil:
		newest, err := sp.Store.Docker.Image(ctx, s.Image)
		sp.Past.History.Pulled[newest.ID] = true
		return newest, err
	case missing == nil && sp.Past.HasBuilt(local.ID):
		sp.Warnings.Add("the last build of "+s.Image+" still runs, because the pull fails: "+err.Error(),
			"push the image, and "+sp.Version.ApplyWith("--pull")+"; or commit its `build` again")
	case missing == nil && s.PullPolicy == "always" && !sp.Pull && sp.Past.IsRevert(sp.Version.Target):
		sp.Warnings.Add("the revert takes the host's copy of "+s.Image+", because the pull fails: "+err.Error(),
			"when the registry is back, "+sp.Version.ApplyWith("--pull"))
	case missing != nil || sp.wantsNewest(s):
		return local, err
	}
	return local, ctx.Err()
}

// isFromRegistry tells a pulled image from one that was built or loaded on the host, which no namesake may replace.
func (sp Supplier) isFromRegistry(ctx context.Context, local docker.Image, s compose.Service) bool {
	// The containerd store shows the ID as a digest for each tag, wherever the image is from.
	origin := originOf(local, s.Image)
	if !strings.HasSuffix(origin, "@"+local.ID) {
		return origin != "" || (len(local.RepoDigests) > 0 && s.PullPolicy == "always")
	}

	for _, pull := range local.Identity.Pull {
		if path.Base(pull.Repository) == path.Base(docker.RepositoryOf(s.Image)) { // the registry's port is missing there
			return true
		}
	}
	if s.PullPolicy == "always" || sp.Past.History.Pulled[local.ID] {
		return true
	}
	if len(local.Identity.Build) > 0 {
		return false
	}

	// Only the registry can tell whether it has this very image.
	err := sp.pull(ctx, origin, s.Platform)
	if err != nil && sp.Pull {
		sp.Warnings.Add("the image "+s.Image+" was not updated, because it may have been made on this host: "+err.Error(),
			"if so, set `pull_policy: never`. Otherwise run `docker pull "+s.Image+"`, and "+sp.Version.ApplyWith("--pull"))
	}
	return err == nil
}

func (sp Supplier) pull(ctx context.Context, reference, platform string) error {
	return sp.Queue.Perform(ctx, queue.Pulling, nil, func(ctx context.Context) error {
		sp.Store.Log.Info("pulling", "image", reference)
		sp.Queue.WaitFor("its pull of " + reference)
		return sp.Store.docker(ctx, "pull", "--quiet", "--platform="+platform, "--", reference)
	})
}
