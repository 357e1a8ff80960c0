package images

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strconv"

	"github.com/poplin-net/poplin/cmd/internal/compose"
	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/queue"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/state"
	"github.com/poplin-net/poplin/schema/lists"
)

// builtImages returns the images that the project builds, by their references. If the host has all of them, it waits for nothing.
func (sp Supplier) builtImages(ctx context.Context) (Set, error) {
	keys := buildKeys(sp.Version, sp.Past.State.Plan)
	out := Set{}
	var missing []string

	for _, name := range sp.Version.BuildOrder() {
		switch existing, err := sp.Store.imageWithID(ctx, sp.recorded(keys[name]...)); {
		case err == nil:
			out[sp.Version.Reference(name)] = Image{Image: existing, Reference: sp.Version.Reference(name), key: keys[name][0]}
		case !errors.Is(err, fs.ErrNotExist):
			return nil, err
		case sp.Version.Builds[name].IsUsed:
			missing = append(missing, name)
		}
	}

	// A base without containers is needed only for a build on it.
	var tags []string
	for _, name := range sp.Version.Builds.WithBases(missing...) {
		tags = append(tags, sp.Version.Reference(name))
	}

	for reference, i := range out {
		err := sp.Store.keep(ctx, i.Image)
		if err == nil && !sp.Queue.IsBuiltByOthers(reference) {
			err = sp.restoreTag(ctx, i)
		}
		if err != nil {
			return nil, err
		}
	}
	if len(tags) == 0 {
		return out, nil
	}

	return out, sp.Queue.Perform(ctx, queue.Building, tags, func(ctx context.Context) (err error) {
		isNeeded := func(name string) bool { return slices.Contains(tags, sp.Version.Reference(name)) }
		for _, name := range lists.Filter(sp.Version.BuildOrder(), isNeeded) {
			i, exists := out[sp.Version.Reference(name)]
			if !exists {
				if i, err = sp.newBuild(ctx, name, keys[name]); err != nil {
					return err
				}
				out[i.Reference] = i
			}

			if err := sp.restoreTag(ctx, i); err != nil {
				return err
			}
		}
		return nil
	})
}

// restoreTag gives an image its reference. After a revert, neither the next build nor `docker compose run` may find the newer one.
func (sp Supplier) restoreTag(ctx context.Context, i Image) error {
	_, err := sp.Store.acquire(ctx, i.Reference, func() (docker.Image, error) {
		return i.Image, sp.Store.docker(ctx, "tag", i.ID, i.Reference)
	})
	return err
}

// newBuild builds an image that the host lacks, for new sources or after a prune.
func (sp Supplier) newBuild(ctx context.Context, service string, keys []string) (i Image, err error) {
	i = Image{Reference: sp.Version.Reference(service), key: keys[0]}
	if i.Image, err = sp.build(ctx, service); err != nil {
		return i, err
	}

	// A migration of an earlier version may fail on newer data, so a revert must not repeat it either.
	switch pruned := sp.recorded(keys...); {
	case sp.Pull:
		sp.dropSubstitutes(i.Reference)
	case pruned == "":
		i.IsNewBuild = i.ID != sp.Past.LastBuild(service)
	case sp.keepsServersOf(pruned) || sp.wasImported(pruned) || sp.Past.IsRevert(sp.Version.Target):
		sp.substitute(i, pruned)
	}
	return i, nil
}

// build builds one service. Compose 5 would build several at once, and so put an image on the former version of its base.
func (sp Supplier) build(ctx context.Context, service string) (docker.Image, error) {
	sp.Store.Log.Info("building", "service", service)
	sp.Queue.WaitFor("its build of " + service)

	result, err := sp.Store.acquire(ctx, sp.Version.Reference(service), func() (docker.Image, error) {
		pullsBase := sp.Pull && !sp.Version.Builds[service].NamesLocalImage

		out, err := sp.Workspace.Compose(ctx, "build", "--pull="+strconv.FormatBool(pullsBase), "--", service)
		logged := os.WriteFile(sp.Version.Entry(state.BuildLogFile), []byte(sp.Workspace.Secrets.Hide(out.Stdout+out.Stderr)), 0o600)
		if err != nil {
			err = deploy.Error{
				What:   "the build fails: " + err.Error(),
				Remedy: "read " + sp.Version.Entry(state.BuildLogFile) + " on the host",
			}
		}

		if err := cmp.Or(err, logged); err != nil {
			return docker.Image{}, err
		}
		return sp.Store.Docker.Image(ctx, sp.Version.Reference(service))
	})
	if err != nil {
		return result, err
	}

	if last, err := sp.Store.imageWithID(ctx, sp.Past.LastBuild(service)); err == nil && last.HasContentOf(result) {
		return last, nil
	}
	return result, nil
}

// WarnOfInactiveBases names the bases that a person has built on the host from a service in an inactive profile. The deployer
// does not build such a service, because its profile may be meant only for development.
func (sp Supplier) WarnOfInactiveBases(ctx context.Context) error {
	if len(sp.Version.Builds) == 0 {
		return nil
	}

	out, _ := sp.Workspace.Compose(ctx, "--profile=*", "config") // other profiles may lack their env files
	all, err := compose.Parse(out.Stdout, "", "")
	if err != nil {
		return ctx.Err()
	}

	isBase := map[string]bool{}
	for _, name := range sp.Version.BuildOrder() {
		words, _ := sp.Version.NamedImages(sp.Version.Config.Services[name].Build)
		for _, word := range words {
			isBase[docker.ShortReference(word)] = true
		}
	}

	for _, name := range slices.Sorted(maps.Keys(all.Services)) {
		reference := cmp.Or(all.Services[name].Image, sp.Version.Name+"-"+name)
		_, isActive := sp.Version.Config.Services[name]
		if isActive || all.Services[name].Build == nil || !isBase[docker.ShortReference(reference)] {
			continue
		}

		if _, err := sp.Store.Docker.Image(ctx, reference); err == nil {
			sp.Warnings.Add(
				fmt.Sprintf("builds use the host's copy of %s, which no commit updates: service %s is inactive", reference, name),
				"give that service `scale: 0` in place of its `profiles`")
		}
	}
	return nil
}
