package project

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/schema/lists"
)

// builtFrom is in the key of a built image, between its service and the digest of its sources.
const builtFrom = " built from "

// checkSources refuses a commit that takes the Dockerfile from a build, because the old image would keep running.
// But people also copy compose files that can both build and pull, without the source.
func (p *preparation) checkSources() error {
	for _, name := range slices.Sorted(maps.Keys(p.config.Services)) {
		s := p.config.Services[name]
		if s.Build == nil || p.isBuildable(name) {
			continue
		}

		file, _ := filepath.Rel(p.dir().Path, dockerfile(s.Build))
		wasBuilt := p.lastBuild(name) != "" || slices.ContainsFunc(p.own(), func(c docker.Container) bool {
			return c.Config.Labels[imageLabel] == s.Image && p.hasBuilt(c.Image)
		})
		const remedy = "commit that file, or correct `build`; or remove `build` to pull the image"

		switch {
		case wasBuilt && !p.isRevert():
			return deploy.Error{What: fmt.Sprintf("service %s was built so far, but the commit has no %s", name, file), Remedy: remedy}
		case s.Replicas() > 0:
			p.warn(fmt.Sprintf("service %s runs the image %s without a build, because the commit has no %s", name, s.Image, file), remedy)
		}
	}
	return nil
}

// lastBuild returns the ID of the image that the last successful turn has built for a service, or "".
func (p *preparation) lastBuild(service string) string {
	if len(p.state.Images) == 0 {
		return ""
	}

	for key, id := range p.state.Images[0] {
		if strings.HasPrefix(key, service+builtFrom) {
			return id
		}
	}
	return ""
}

// hasBuilt reports whether an image is one of the project's builds.
func (p *preparation) hasBuilt(id string) bool {
	for _, images := range p.versions() {
		for key, other := range images {
			if other == id && strings.Contains(key, builtFrom) {
				return true
			}
		}
	}
	return false
}

// builtImages returns the images that the project builds, by their references. If the host has all of them, it waits for nothing.
func (p *preparation) builtImages(ctx context.Context) (map[string]image, error) {
	keys := p.buildKeys()
	out := map[string]image{}
	var missing []string

	for _, name := range p.buildOrder() {
		switch existing, err := p.imageWithID(ctx, p.recorded(keys[name]...)); {
		case err == nil:
			out[p.reference(name)] = image{Image: existing, reference: p.reference(name), key: keys[name][0]}
		case !errors.Is(err, fs.ErrNotExist):
			return nil, err
		case p.builds[name].isUsed:
			missing = append(missing, name)
		}
	}

	// A base without containers is needed only for a build on it.
	var tags []string
	for _, name := range p.builds.withBases(missing...) {
		tags = append(tags, p.reference(name))
	}

	for reference, i := range out {
		err := p.keep(ctx, i.Image)
		if err == nil && !p.isBuiltByOthers(reference) {
			err = p.restoreTag(ctx, i)
		}
		if err != nil {
			return nil, err
		}
	}
	if len(tags) == 0 {
		return out, nil
	}

	return out, p.perform(ctx, building, tags, func(ctx context.Context) (err error) {
		for _, name := range lists.Filter(p.buildOrder(), func(name string) bool { return slices.Contains(tags, p.reference(name)) }) {
			i, exists := out[p.reference(name)]
			if !exists {
				if i, err = p.newBuild(ctx, name, keys[name]); err != nil {
					return err
				}
				out[i.reference] = i
			}

			if err := p.restoreTag(ctx, i); err != nil {
				return err
			}
		}
		return nil
	})
}

// restoreTag gives an image its reference. After a revert, neither the next build nor `docker compose run` may find the newer one.
func (p *preparation) restoreTag(ctx context.Context, i image) error {
	_, err := p.acquire(ctx, i.reference, func() (docker.Image, error) { return i.Image, p.docker(ctx, "tag", i.ID, i.reference) })
	return err
}

// newBuild builds an image that the host lacks, for new sources or after a prune.
func (p *preparation) newBuild(ctx context.Context, service string, keys []string) (i image, err error) {
	i = image{reference: p.reference(service), key: keys[0]}
	if i.Image, err = p.build(ctx, service); err != nil {
		return i, err
	}

	// A migration of an earlier version may fail on newer data, so a revert must not repeat it either.
	switch pruned := p.recorded(keys...); {
	case p.request.Pull:
		p.dropSubstitutes(i.reference)
	case pruned == "":
		i.isNewBuild = i.ID != p.lastBuild(service)
	case p.keepsServersOf(pruned) || p.wasImported(pruned) || p.isRevert():
		p.substitute(i, pruned)
	}
	return i, nil
}

// build builds one service. Compose 5 would build several at once, and so put an image on the former version of its base.
func (p *preparation) build(ctx context.Context, service string) (docker.Image, error) {
	p.log.Info("building", "service", service)
	p.balancer.WaitFor("its build of " + service)

	result, err := p.acquire(ctx, p.reference(service), func() (docker.Image, error) {
		pullsBase := p.request.Pull && !p.builds[service].namesLocalImage

		out, err := p.compose(ctx, "build", "--pull="+strconv.FormatBool(pullsBase), "--", service)
		logged := os.WriteFile(p.path(buildLogFile), []byte(p.secrets.Hide(out.Stdout+out.Stderr)), 0o600)
		if err != nil {
			err = deploy.Error{What: "the build fails: " + err.Error(), Remedy: "read " + p.path(buildLogFile) + " on the host"}
		}

		if err := cmp.Or(err, logged); err != nil {
			return docker.Image{}, err
		}
		return p.host.Docker.Image(ctx, p.reference(service))
	})
	if err != nil {
		return result, err
	}

	if last, err := p.imageWithID(ctx, p.lastBuild(service)); err == nil && last.HasContentOf(result) {
		return last, nil
	}
	return result, nil
}
