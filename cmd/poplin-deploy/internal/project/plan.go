package project

import (
	"cmp"
	"context"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/compose"
	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/schema/lists"
)

// Plan is all that a turn needs beside the resolved compose file. It has no passwords.
type Plan struct {
	Target *Target `json:"target"`
	// Base is the directory of the first compose file, in the project.
	Base string `json:"base"`
	// Services are in the order of their dependencies.
	Services []Service `json:"services"`
	// Images has the ID of each reference and build.
	Images map[string]string `json:"images"`
	// Definitions has a digest of each network and volume that the project creates.
	Definitions map[string]string `json:"definitions,omitempty"`
	// StaleNetworks has the IDs of the networks that are in the way of new or changed ones.
	StaleNetworks []string `json:"staleNetworks,omitempty"`
	// Exposed has the IDs of the running containers that see the update of the files.
	Exposed []string `json:"exposed,omitempty"`
	// Stale has the IDs of those that are replaced whatever their digest: the exposed ones, and the dependents of replaced ones.
	Stale []string `json:"stale,omitempty"`
	// Shared has the decrypted files that containers of any user can read.
	Shared []string `json:"shared,omitempty"`
	// MountsDir says that a service mounts the project's directory itself. Only Begin reads it.
	MountsDir bool `json:"-"`
	// LocalNames is the content of deploy.NamesFile from the start of the turn.
	LocalNames deploy.LocalNames `json:"localNames,omitempty"`
	// HasEmptyMount says that a writable mount has no data yet; see deploy.Search.Doubt.
	HasEmptyMount bool `json:"-"`
}

// Service is a service of a Plan.
type Service struct {
	Name string `json:"name"`
	// Digest covers the service's settings, its image, the committed files that it mounts, and the services that it follows.
	Digest   string `json:"digest"`
	Replicas int    `json:"replicas"`
	Kind     Kind   `json:"kind"`
	Pod      bool   `json:"pod,omitempty"`

	StartFirst     bool `json:"startFirst,omitempty"`
	AlwaysRestarts bool `json:"alwaysRestarts,omitempty"`
	HasPreStop     bool `json:"hasPreStop,omitempty"`
	// HealthTime is how long its health check may take to succeed for the first time.
	HealthTime time.Duration `json:"healthTime,omitempty"`

	DependsOn map[string]compose.Condition `json:"dependsOn,omitempty"`
	// NetworkOf is the service whose network namespace it shares, or "".
	NetworkOf string `json:"networkOf,omitempty"`
	// SetsUp are the services whose containers have the results of a job.
	SetsUp []string `json:"setsUp,omitempty"`
	// Anonymous are the paths of its anonymous volumes.
	Anonymous []string `json:"anonymous,omitempty"`
}

// Kind says whether a service should end.
type Kind string

// The kinds.
const (
	Server Kind = "server"
	Job    Kind = "job"
	// Either is a job if it ends with exit code 0 during its turn, and else a server.
	Either Kind = "either"
)

// plan gets the images, and edits the configuration for them.
func (p *preparation) plan(ctx context.Context) (*Plan, error) {
	var data dataPlan
	images, err := p.images(ctx)
	if err == nil {
		data, err = p.planData(ctx, images)
	}
	if err != nil {
		p.releaseEarlierAttempts(ctx, idsByKey(images))
		return nil, err
	}
	hasStartInterval, err := p.host.Docker.HasStartInterval(ctx)
	if err != nil {
		return nil, err
	}

	plan := &Plan{Target: p.target, Base: p.base(), Images: idsByKey(images), Definitions: map[string]string{}}
	plan.StaleNetworks = p.staleNetworks
	plan.LocalNames = p.localNames()
	plan.Shared = p.sharedFiles()
	plan.MountsDir = p.mountsDir()
	plan.HasEmptyMount = data.hasEmptyMount

	for _, r := range lists.Filter(p.resources(), func(r resource) bool { return !r.external }) {
		plan.Definitions[r.String()] = r.definition

		// What the jobs have done may have gone with the volume.
		if r.kind == "volume" && !r.exists && p.state.Definitions[r.String()] != "" {
			clear(p.state.Completed)
		}
	}

	digests := map[string]string{}
	for _, name := range p.withDependencies(slices.Sorted(maps.Keys(p.config.Services))...) {
		own := images[p.reference(name)]
		var extras []image
		for _, reference := range p.extraReferences(name) {
			extras = append(extras, images[reference])
		}

		s := p.describe(name, own)
		s.StartFirst = s.StartFirst && !slices.Contains(data.stopsFirst, name)
		p.edit(s, own)

		s.Digest = p.identifyService(s, own, extras, digests)
		digests[name] = s.Digest
		p.config.Set(name, s.Digest, "labels", digestLabel)
		s.HealthTime = p.hastenHealthcheck(name, own.Config.Healthcheck, hasStartInterval)

		plan.Services = append(plan.Services, s)
	}

	// The build of a service without containers may refer to one that edit has removed.
	for name, s := range p.config.Services {
		if s.Replicas() == 0 {
			p.config.Delete(name, "build")
			p.config.Set(name, p.reference(name), "image")
		}
	}

	for _, c := range p.own() {
		p.config.KeepPreStop(c.Service(), p.former)
	}

	p.findAffected(ctx, plan)
	return plan, nil
}

func (p *preparation) describe(name string, i image) Service {
	s := p.config.Services[name]
	out := Service{
		Name: name, Replicas: s.Replicas(), Kind: Either, Pod: p.isPod(name), AlwaysRestarts: s.AlwaysRestarts(),
		HasPreStop: p.config.Text("services", name, "pre_stop") != "", DependsOn: map[string]compose.Condition{},
	}

	switch {
	case p.isJob(name):
		out.Kind = Job
	case s.AlwaysRestarts(), s.StartsFirst(), len(s.Ports) > 0, slices.Contains(p.spec.Pods, name), p.isAwaited(name, compose.Healthy):
		out.Kind = Server
		out.StartFirst = s.StartsFirst()
	}

	if out.Kind != Server {
		_, out.SetsUp = p.resultsOf(name)
	}
	for other, dependency := range s.DependsOn {
		out.DependsOn[other] = dependency.Condition
	}
	if other, ok := strings.CutPrefix(s.NetworkMode, "service:"); ok {
		out.NetworkOf = other
	}

	out.Anonymous = anonymousPaths(s, i)
	return out
}

// anonymousPaths returns the paths at which the containers of a service get anonymous volumes.
func anonymousPaths(s compose.Service, i image) []string {
	anonymous := map[string]bool{}
	for path := range i.Config.Volumes {
		anonymous[filepath.Clean(path)] = len(s.VolumesFrom) == 0
	}
	for _, m := range s.Volumes {
		anonymous[filepath.Clean(m.Target)] = m.Type == "volume" && m.Source == ""
	}
	for _, entry := range s.Tmpfs {
		path, _, _ := strings.Cut(entry, ":")
		anonymous[filepath.Clean(path)] = false
	}
	return lists.Filter(slices.Sorted(maps.Keys(anonymous)), func(path string) bool { return anonymous[path] })
}

// edit fixes the image of a service, and adds the settings of pods and jobs.
func (p *preparation) edit(s Service, i image) {
	p.config.Delete(s.Name, "build", "profiles", "develop", "env_file", "label_file")
	p.config.Set(s.Name, p.original(i), "image")
	p.config.Set(s.Name, "never", "pull_policy")
	p.config.Set(s.Name, i.reference, "labels", imageLabel)

	// The turn keeps the order. Compose would also stop the dependents of a service, without a drain.
	p.config.Delete(s.Name, "depends_on")

	if s.Kind == Job && s.AlwaysRestarts {
		p.config.Set(s.Name, "no", "restart")
	}

	if !slices.Contains(p.spec.Pods, s.Name) {
		return
	}
	p.config.Set(s.Name, p.spec.Name.Namespace, "labels", "poplin/namespace")

	if servers := p.config.Services[s.Name].DNS; len(servers) == 0 {
		for _, address := range p.target.DNS {
			servers = append(servers, address.String())
		}
		p.config.SetList(s.Name, servers, "dns")
	}
}

// latestFirstCheck limits the wait for a dependency whose health check has a long interval.
const latestFirstCheck = 90 * time.Second

// hastenHealthcheck has a starting container checked every second, and returns the Service.HealthTime.
// Docker would run the first check only after a whole interval, and the container would get no requests until then.
func (p *preparation) hastenHealthcheck(name string, ofImage docker.Healthcheck, hasStartInterval bool) time.Duration {
	own := p.config.Services[name].Healthcheck
	if test := slices.Concat(own.Test, ofImage.Test); own.Disable || len(test) == 0 || test[0] == "NONE" {
		return 0
	}

	interval := cmp.Or(own.Interval, ofImage.Interval, 30*time.Second)
	period := cmp.Or(own.StartPeriod, ofImage.StartPeriod, interval)

	// An early check may take the temporary server of a new database for the real one, and let the migration start.
	first := time.Second
	mayHasten := hasStartInterval && own.StartInterval == 0 && ofImage.StartInterval == 0
	if p.isAwaited(name, compose.Healthy) {
		first = latestFirstCheck
		mayHasten = mayHasten && interval > first && own.StartPeriod == 0 && ofImage.StartPeriod == 0
	}

	if mayHasten {
		p.config.Set(name, period.String(), "healthcheck", "start_period")
		p.config.Set(name, first.String(), "healthcheck", "start_interval")
	}
	return period + interval*time.Duration(cmp.Or(own.Retries, ofImage.Retries, 3))
}
