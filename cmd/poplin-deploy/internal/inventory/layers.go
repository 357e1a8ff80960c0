package inventory

import (
	"context"
	"errors"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/internal/places"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/schema/text"
)

const (
	// LargeLayer is the size above which the files outside of a container's mounts are likely to be data.
	LargeLayer = 10_000_000
	// maxStoppedFiles limits the calls for a stopped container, for each of which Docker mounts its file system.
	maxStoppedFiles = 500
)

// scratch matches the paths in a container whose files no service expects to keep. Docker itself mounts its init.
var scratch = regexp.MustCompile(`^/((var/)?(tmp|run)|var/log|dev|(usr/)?sbin/docker-init)(/|$)|/(\.?cache|__pycache__|\.npm)(/|$)`)

// LayerReader is a docker.Client.
type LayerReader interface {
	Changes(ctx context.Context, c docker.Container) ([]string, error)
	FileSize(ctx context.Context, c docker.Container, path string) (int64, error)
}

// Layer has the files that a container has written outside of its mounts. They are lost when it is replaced or removed.
type Layer struct {
	Service string
	// Dirs are the directories of the files. Neither they nor Size are complete if IsLarge is set.
	Dirs    []string
	Size    int64
	IsLarge bool
}

// Layers returns the layers of the project's servers that have files.
func (d *Data) Layers(ctx context.Context, reader LayerReader) (layers []Layer, err error) {
	for _, c := range d.Containers {
		if c.IsOneOff() || slices.Contains(d.Jobs, c.Service()) {
			continue
		}

		layer, err := ReadLayer(ctx, reader, c, "/")
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		if layer.Size > 0 {
			layers = append(layers, layer)
		}
	}
	return layers, nil
}

// ReadLayer returns the part of a container's layer that is below a path.
func ReadLayer(ctx context.Context, reader LayerReader, c docker.Container, below string) (Layer, error) {
	layer := Layer{Service: c.Service()}
	changes, err := reader.Changes(ctx, c)
	if err != nil {
		return layer, err
	}

	isParent := map[string]bool{}
	for _, name := range changes {
		isParent[path.Dir(name)] = true
	}
	files := slices.DeleteFunc(changes, func(name string) bool {
		isMounted := slices.ContainsFunc(c.Mounts, func(m docker.Mount) bool { return places.IsBelow(m.Destination, name) })
		return isParent[name] || isMounted || scratch.MatchString(name) || !places.IsBelow(below, name)
	})
	slices.Sort(files)

	for i, name := range files {
		size, err := reader.FileSize(ctx, c, name)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return layer, err
		}

		dir := path.Dir(name)
		if size > 0 && !slices.ContainsFunc(layer.Dirs, func(known string) bool { return known == dir || isInside(known, dir) }) {
			layer.Dirs = append(slices.DeleteFunc(layer.Dirs, func(known string) bool { return isInside(dir, known) }), dir)
		}

		layer.Size += size
		if layer.IsLarge = layer.Size > LargeLayer || (!c.Runs() && i == maxStoppedFiles); layer.IsLarge {
			break
		}
	}
	return layer, nil
}

// isInside reports whether a directory stands for another in Layer.Dirs. The root would say nothing.
func isInside(dir, other string) bool { return strings.HasPrefix(other, dir+"/") }

// Gap describes a layer.
func (l Layer) Gap(hasData bool) Gap {
	what := "the files"
	if l.IsLarge {
		what = "the many or large files"
	}

	return Gap{
		Place: places.Container.Named(l.Service), HasData: hasData,
		Text:   "leaves out " + what + " that service " + l.Service + " has written outside of its mounts, in " + text.JoinFirst(l.Dirs, 3, ", "),
		Remedy: "copy those files into a volume with `docker cp`, and only then commit its mount, because that replaces the container",
	}
}
