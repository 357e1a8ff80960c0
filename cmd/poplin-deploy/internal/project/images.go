package project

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
	"github.com/poplin-net/poplin/schema/lists"
)

// image is an image that the project pulls or builds.
type image struct {
	docker.Image
	reference  string // as the compose file names it
	key        string // in Plan.Images
	isNewBuild bool
}

// images returns the images by their references. A reference keeps the image that it had in an earlier turn, so `latest` does not
// move by itself, and a revert restores what ran before. With an error, it returns those that it has got.
func (p *preparation) images(ctx context.Context) (map[string]image, error) {
	out, err := p.builtImages(ctx)
	if err != nil {
		return out, err
	}

	// The services come first, so that the platform and the pull policy of an image are those of a service that runs it.
	var own, extra []compose.Service
	for name, s := range p.services() {
		own = append(own, compose.Service{Image: p.reference(name), Platform: s.Platform, PullPolicy: s.PullPolicy})
		for _, reference := range p.extraReferences(name) {
			extra = append(extra, compose.Service{Image: reference, PullPolicy: s.PullPolicy})
		}
	}

	for _, s := range append(own, extra...) {
		if _, ok := out[s.Image]; !ok {
			if out[s.Image], err = p.pulledImage(ctx, s); err != nil {
				return out, err
			}
		}
	}
	return out, nil
}

func (p *preparation) reference(service string) string {
	return cmp.Or(p.config.Services[service].Image, p.name+"-"+service)
}

// extraReferences returns the images of a service's hooks and mounts. A mount may name a service in place of its image.
func (p *preparation) extraReferences(service string) []string {
	references := p.config.ExtraImages(service)

	for i, name := range references {
		_, isService := p.config.Services[name]
		mounts := func(m compose.Mount) bool { return m.Type == "image" && m.Source == name }
		if isService && slices.ContainsFunc(p.config.Services[service].Volumes, mounts) {
			references[i] = p.reference(name)
		}
	}
	return references
}

// shortReference removes Docker's defaults from a reference.
func shortReference(reference string) string {
	return strings.TrimSuffix(strings.TrimPrefix(strings.TrimPrefix(reference, "docker.io/"), "library/"), ":latest")
}

// repositoryOf returns a reference without its tag and digest.
func repositoryOf(reference string) string {
	reference, _, _ = strings.Cut(reference, "@")
	dir, name := path.Split(shortReference(reference))
	name, _, _ = strings.Cut(name, ":")
	return dir + name
}

// recorded returns the ID that one of some keys had in an earlier turn, or "".
func (p *preparation) recorded(keys ...string) string {
	for _, images := range p.state.Images {
		for _, key := range keys {
			if id, ok := images[key]; ok && !p.request.Pull {
				return id
			}
		}
	}
	return ""
}

// imageWithID returns fs.ErrNotExist if the host lacks the image, or if the ID is empty.
func (p *Project) imageWithID(ctx context.Context, id string) (docker.Image, error) {
	if id == "" {
		return docker.Image{}, fs.ErrNotExist
	}
	return p.host.Docker.Image(ctx, id)
}

// original returns the ID that digests have for an image.
func (p *preparation) original(i image) string {
	for _, s := range p.history.Substitutes {
		if s.Reference == i.reference && s.ID == i.ID {
			return s.Original
		}
	}
	return i.ID
}

// substitute lets an image stand in for the pruned one with an ID.
func (p *preparation) substitute(i image, pruned string) {
	if pruned != "" && p.original(i) == i.ID && pruned != i.ID {
		original := p.original(image{Image: docker.Image{ID: pruned}, reference: i.reference})
		p.history.Substitutes = append(p.history.Substitutes, substitute{Reference: i.reference, ID: i.ID, Original: original})
	}
}

func (p *preparation) dropSubstitutes(reference string) {
	p.history.Substitutes = lists.Filter(p.history.Substitutes, func(s substitute) bool { return s.Reference != reference })
}

// idsByKey returns the Plan.Images.
func idsByKey(images map[string]image) map[string]string {
	out := map[string]string{}
	for _, i := range images {
		if i.ID != "" {
			out[i.key] = i.ID
		}
	}
	return out
}

func (p *preparation) pulledImage(ctx context.Context, s compose.Service) (out image, err error) {
	out = image{reference: s.Image, key: strings.TrimSpace(s.Image + " " + s.Platform)}

	id := p.recorded(out.key)
	for _, c := range lists.Filter(p.own(), func(c docker.Container) bool { return !p.hasBuilt(c.Image) }) {
		// A container that works may have migrated its data to its image, whoever has started it.
		if cmp.Or(c.Config.Labels[imageLabel], c.Config.Image) == s.Image && (!isOurs(c) || (works(c) && s.Platform == "")) {
			id = c.Image
		}
	}
	if p.wantsNewest(s) {
		id = ""
	}

	if out.Image, err = p.imageWithID(ctx, id); errors.Is(err, fs.ErrNotExist) {
		out.Image, err = p.acquire(ctx, s.Image, func() (docker.Image, error) { return p.fetch(ctx, s, p.history.Origins[id]) })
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
	case p.wantsNewest(s):
		p.dropSubstitutes(s.Image)
	case p.keepsServersOf(id), p.wasImported(id) && !p.history.Pulled[out.ID]: // a registry may have a newer version by now
		p.substitute(out, id)
	}

	// The last build stays a build, so that the next preparation pulls or warns again.
	if id == "" && p.hasBuilt(out.ID) && !p.history.Pulled[out.ID] {
		out.key += builtFrom + "an earlier commit"
	}

	if origin := originOf(out.Image, s.Image); origin != "" {
		p.history.Origins[out.ID] = origin
	}
	return out, p.keep(ctx, out.Image)
}

func (p *preparation) wantsNewest(s compose.Service) bool {
	return p.request.Pull || s.PullPolicy == "always"
}

// wasImported reports whether an image has run the jobs of imported data. This host builds the same version to another ID.
func (p *preparation) wasImported(id string) bool { return slices.Contains(p.history.Imported, id) }

// keepsServersOf reports whether an image belongs to the last turn, whose servers all have their containers. Otherwise a server
// may get a newer image too, and need the migration of that version.
func (p *preparation) keepsServersOf(id string) bool {
	if p.state.Plan == nil || !slices.Contains(slices.Collect(maps.Values(p.state.Plan.Images)), id) {
		return false
	}
	return !slices.ContainsFunc(p.servers(), func(s Service) bool { return !slices.ContainsFunc(p.own(), s.matches) })
}

// originOf returns the digest of an image in the repository of a reference, as a reference; or "".
func originOf(i docker.Image, reference string) string {
	return cmp.Or(lists.Filter(i.RepoDigests, func(origin string) bool { return repositoryOf(origin) == repositoryOf(reference) })...)
}

// fetch returns the image of a service: the pruned one with an origin, the host's own, or the registry's.
// Unless the newest one is wanted, the host's copy will do if a pull fails.
func (p *preparation) fetch(ctx context.Context, s compose.Service, origin string) (docker.Image, error) {
	local, missing := p.host.Docker.Image(ctx, s.Image)

	switch {
	case s.PullPolicy == "never":
		return local, missing
	case origin != "" && p.pull(ctx, origin, s.Platform) == nil:
		return p.host.Docker.Image(ctx, origin)
	case missing == nil && !p.hasBuilt(local.ID) && !p.isFromRegistry(ctx, local, s):
		return local, ctx.Err()
	}

	switch err := p.pull(ctx, s.Image, s.Platform); {
	case err == nil:
		newest, err := p.host.Docker.Image(ctx, s.Image)
		p.history.Pulled[newest.ID] = true
		return newest, err
	case missing == nil && p.hasBuilt(local.ID):
		p.warn("the last build of "+s.Image+" still runs, because the pull fails: "+err.Error(),
			"push the image, and "+p.applyWith("--pull")+"; or commit its `build` again")
	case missing == nil && s.PullPolicy == "always" && !p.request.Pull && p.isRevert():
		p.warn("the revert takes the host's copy of "+s.Image+", because the pull fails: "+err.Error(),
			"when the registry is back, "+p.applyWith("--pull"))
	case missing != nil || p.wantsNewest(s):
		return local, err
	}
	return local, ctx.Err()
}

// isFromRegistry tells a pulled image from one that was built or loaded on the host, which no namesake may replace.
func (p *preparation) isFromRegistry(ctx context.Context, local docker.Image, s compose.Service) bool {
	// The containerd store shows the ID as a digest for each tag, wherever the image is from.
	origin := originOf(local, s.Image)
	if !strings.HasSuffix(origin, "@"+local.ID) {
		return origin != "" || (len(local.RepoDigests) > 0 && s.PullPolicy == "always")
	}

	for _, pull := range local.Identity.Pull {
		if path.Base(pull.Repository) == path.Base(repositoryOf(s.Image)) { // the registry's port is missing there
			return true
		}
	}
	if s.PullPolicy == "always" || p.history.Pulled[local.ID] {
		return true
	}
	if len(local.Identity.Build) > 0 {
		return false
	}

	// Only the registry can tell whether it has this very image.
	err := p.pull(ctx, origin, s.Platform)
	if err != nil && p.request.Pull {
		p.warn("the image "+s.Image+" was not updated, because it may have been made on this host: "+err.Error(),
			"if so, set `pull_policy: never`. Otherwise run `docker pull "+s.Image+"`, and "+p.applyWith("--pull"))
	}
	return err == nil
}

func (p *preparation) pull(ctx context.Context, reference, platform string) error {
	return p.perform(ctx, pulling, nil, func(ctx context.Context) error {
		p.log.Info("pulling", "image", reference)
		p.balancer.WaitFor("its pull of " + reference)
		return p.docker(ctx, "pull", "--quiet", "--platform="+platform, "--", reference)
	})
}

// applyWith returns a remedy.
func (p *preparation) applyWith(flag string) string {
	return "run " + deploy.Command(deploy.Apply, p.spec.Name, flag)
}
