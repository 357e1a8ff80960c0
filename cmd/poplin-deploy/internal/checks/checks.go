// Package checks refuses a version of a project that cannot work on this host, or that would lose data. That is the second phase of
// a preparation.
//
// A check may read files and try whether a port is free. It writes no file, runs no command, and changes no saved state.
// Run has most checks. HostFiles, DotEnv and Early come before compose reads the project, and DataChange needs the images.
package checks

import (
	"errors"
	"sync"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/internal/places"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/state"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/version"
)

// ErrConflict marks a refusal that the deployment of another project may resolve.
var ErrConflict = errors.New("conflict with another project")

func conflict(what, remedy string) error {
	return errors.Join(deploy.Error{What: what, Remedy: remedy}, ErrConflict)
}

// Inputs are what a preparation has read.
type Inputs struct {
	Version *version.Version
	// Resources are its networks and volumes.
	Resources []version.Resource
	Request   state.Request
	Past      state.Past

	Docker docker.Snapshot
	Feed   deploy.Feed
	// ConfigDir is the link to the checkout of `poplin sync`.
	ConfigDir string
}

// Result is what the checks have found in a version that they accept.
type Result struct {
	// StaleNetworks is that of the state.Plan.
	StaleNetworks []string
	Warnings      state.Warnings
}

// Run checks a version, and returns the first refusal. All hosts check in the same order, so they report the same one.
func Run(in Inputs) (Result, error) {
	v := in.Version
	last := in.Past.State
	own := in.Docker.Of(v.Name)
	h := handover{version: v, own: own, last: last.Plan, configDir: in.ConfigDir}
	nb := neighbours{version: v, resources: in.Resources, docker: in.Docker, feed: in.Feed, definitions: last.Definitions}

	var result Result
	err := firstRefusal(
		func() error { return checkServices(v) },
		func() error { return checkSources(v, in.Past, own, &result.Warnings) },
		func() error { return checkProxyOnly(v) },
		h.checkAdoptedData,
		h.checkMovedData,
		nb.checkResources,
		func() (err error) {
			result.StaleNetworks, err = nb.checkNetworks()
			return err
		},
		func() error { return checkEncryptedMounts(v) },
		func() error { return checkPlainFiles(v) },
		func() error { return checkPaths(v, own) },
		func() error { return checkDeletedFiles(v, in.Past, in.Request.Keep, &result.Warnings) },
		nb.checkContainerNames,
		nb.checkPorts,
	)
	if err != nil {
		return Result{}, err
	}

	warnOfSurprises(v, last.Plan, &result.Warnings)
	warnOfLeftFiles(v, last.Plan, &result.Warnings)
	return result, nil
}

// firstRefusal runs checks until one returns an error.
func firstRefusal(all ...func() error) error {
	for _, check := range all {
		if err := check(); err != nil {
			return err
		}
	}
	return nil
}

// Reservations has the DNS names and the mounts of the prepared projects, whose containers may not exist yet. A claim checks and
// reserves in one step, so that of two projects that prepare at once, only one passes. The zero value is ready for use.
type Reservations struct {
	mu     sync.Mutex
	names  map[string]dnsNames       // by project
	mounts map[string][]places.Mount // by project
}

// Forget drops the names and mounts of a project. From then on, its containers tell them.
func (r *Reservations) Forget(project string) {
	r.mu.Lock()
	defer r.mu.Unlock()

	delete(r.names, project)
	delete(r.mounts, project)
}
