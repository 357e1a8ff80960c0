// Package planning turns a version that has passed its checks into a plan. It gives each service, network and volume the digest that
// decides whether a turn replaces it, and finds the containers that must be replaced whatever their digest. It writes no file, and runs
// no command.
package planning

import (
	"cmp"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/compose"
	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/checks"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/files"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/images"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/state"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/version"
	"github.com/poplin-net/poplin/schema/lists"
)

// Planner compares a version with what the host has, and makes its plan. It records the digests that it gives in the history.
type Planner struct {
	Version *version.Version
	Former  version.Former
	Past    state.Past
	Docker  docker.Snapshot
}

// Findings are the results of the steps between the reading of a version and its plan.
type Findings struct {
	Images        images.Set
	StaleNetworks []string
	Data          checks.DataResult
	// CutOff has the IDs of the running containers that have lost the namespace of another container.
	CutOff []string
	// HasStartInterval says that Docker knows that setting of a health check.
	HasStartInterval bool
}

// own returns the containers that have the project's name.
func (p Planner) own() []docker.Container { return p.Docker.Of(p.Version.Name) }

// Plan returns the plan, and edits the version's configuration into the file that the turn gives to compose.
// If a volume has gone, it also makes the state forget the completed jobs.
func (p Planner) Plan(request state.Request, found Findings) *state.Plan {
	plan := &state.Plan{Target: p.Version.Target, Base: p.Version.Base(), Images: found.Images.IDs(), Definitions: map[string]string{}}
	plan.StaleNetworks = found.StaleNetworks
	plan.LocalNames = localNames(p.Version)
	plan.Shared = sharedFiles(p.Version)
	plan.MountsDir = mountsDir(p.Version)
	plan.HasEmptyMount = found.Data.HasEmptyMount

	for _, r := range lists.Filter(p.Resources(), func(r version.Resource) bool { return !r.External }) {
		plan.Definitions[r.String()] = r.Definition

		// What the jobs have done may have gone with the volume.
		if r.Kind == "volume" && !r.Exists && p.Past.State.Definitions[r.String()] != "" {
			clear(p.Past.State.Completed)
		}
	}

	digests := map[string]string{}
	for _, name := range p.Version.WithDependencies(slices.Sorted(maps.Keys(p.Version.Config.Services))...) {
		own := found.Images[p.Version.Reference(name)]
		var extras []images.Image
		for _, reference := range p.Version.ExtraReferences(name) {
			extras = append(extras, found.Images[reference])
		}

		s := describe(p.Version, name, own)
		s.StartFirst = s.StartFirst && !slices.Contains(found.Data.StopsFirst, name)
		p.edit(s, own)

		s.Digest = p.identifyService(s, own, extras, digests, request.Pull)
		digests[name] = s.Digest
		p.Version.Config.Set(name, s.Digest, "labels", deploy.DigestLabel)
		s.HealthTime = hastenHealthcheck(p.Version, name, own.Config.Healthcheck, found.HasStartInterval)

		plan.Services = append(plan.Services, s)
	}

	// The build of a service without containers may refer to one that edit has removed.
	for name, s := range p.Version.Config.Services {
		if s.Replicas() == 0 {
			p.Version.Config.Delete(name, "build")
			p.Version.Config.Set(name, p.Version.Reference(name), "image")
		}
	}

	for _, c := range p.own() {
		p.Version.Config.KeepPreStop(c.Service(), p.Former.Config)
	}

	p.findAffected(plan, request, found.CutOff)
	return plan
}

// edit fixes the image of a service, and adds the settings of pods and jobs.
func (p Planner) edit(s state.Service, i images.Image) {
	p.Version.Config.Delete(s.Name, "build", "profiles", "develop", "env_file", "label_file")
	p.Version.Config.Set(s.Name, p.Past.History.Original(i.Reference, i.ID), "image")
	p.Version.Config.Set(s.Name, "never", "pull_policy")
	p.Version.Config.Set(s.Name, i.Reference, "labels", docker.ImageLabel)

	// The turn keeps the order. Compose would also stop the dependents of a service, without a drain.
	p.Version.Config.Delete(s.Name, "depends_on")

	if s.Kind == state.Job && s.AlwaysRestarts {
		p.Version.Config.Set(s.Name, "no", "restart")
	}

	if !slices.Contains(p.Version.Spec().Pods, s.Name) {
		return
	}
	p.Version.Config.Set(s.Name, p.Version.Spec().Name.Namespace, "labels", "poplin/namespace")

	if servers := p.Version.Config.Services[s.Name].DNS; len(servers) == 0 {
		for _, address := range p.Version.Target.DNS {
			servers = append(servers, address.String())
		}
		p.Version.Config.SetList(s.Name, servers, "dns")
	}
}

func describe(v *version.Version, name string, i images.Image) state.Service {
	s := v.Config.Services[name]
	out := state.Service{
		Name: name, Replicas: s.Replicas(), Kind: state.Either, Pod: v.IsPod(name), AlwaysRestarts: s.AlwaysRestarts(),
		HasPreStop: v.Config.Text("services", name, "pre_stop") != "", DependsOn: map[string]compose.Condition{},
	}

	switch {
	case v.IsJob(name):
		out.Kind = state.Job
	case s.AlwaysRestarts(), s.StartsFirst(), len(s.Ports) > 0, slices.Contains(v.Spec().Pods, name), v.IsAwaited(name, compose.Healthy):
		out.Kind = state.Server
		out.StartFirst = s.StartsFirst()
	}

	if out.Kind != state.Server {
		_, out.SetsUp = v.ResultsOf(name)
	}
	for other, dependency := range s.DependsOn {
		out.DependsOn[other] = dependency.Condition
	}
	if other, ok := strings.CutPrefix(s.NetworkMode, "service:"); ok {
		out.NetworkOf = other
	}

	out.Anonymous = version.AnonymousPaths(s, i.Image)
	return out
}

// latestFirstCheck limits the wait for a dependency whose health check has a long interval.
const latestFirstCheck = 90 * time.Second

// hastenHealthcheck has a starting container checked every second, and returns the Service.HealthTime.
// Docker would run the first check only after a whole interval, and the container would get no requests until then.
func hastenHealthcheck(v *version.Version, name string, ofImage docker.Healthcheck, hasStartInterval bool) time.Duration {
	own := v.Config.Services[name].Healthcheck
	if test := slices.Concat(own.Test, ofImage.Test); own.Disable || len(test) == 0 || test[0] == "NONE" {
		return 0
	}

	interval := cmp.Or(own.Interval, ofImage.Interval, 30*time.Second)
	period := cmp.Or(own.StartPeriod, ofImage.StartPeriod, interval)

	// An early check may take the temporary server of a new database for the real one, and let the migration start.
	first := time.Second
	mayHasten := hasStartInterval && own.StartInterval == 0 && ofImage.StartInterval == 0
	if v.IsAwaited(name, compose.Healthy) {
		first = latestFirstCheck
		mayHasten = mayHasten && interval > first && own.StartPeriod == 0 && ofImage.StartPeriod == 0
	}

	if mayHasten {
		v.Config.Set(name, period.String(), "healthcheck", "start_period")
		v.Config.Set(name, first.String(), "healthcheck", "start_interval")
	}
	return period + interval*time.Duration(cmp.Or(own.Retries, ofImage.Retries, 3))
}

// localNames returns the names that each pod finds on the networks of its compose file.
func localNames(v *version.Version) deploy.LocalNames {
	onNetwork := map[string][]string{}
	for name, s := range v.Services() {
		for key, attachment := range s.Networks {
			onNetwork[key] = slices.Concat(onNetwork[key], []string{name, s.ContainerName, s.Hostname}, attachment.Aliases)
		}
	}

	out := deploy.LocalNames{}
	for name, s := range v.Services() {
		visible := map[string]bool{}
		for key := range s.Networks {
			for _, other := range onNetwork[key] {
				visible[strings.ToLower(other)] = true
			}
		}
		for _, link := range s.Links {
			_, alias, _ := strings.Cut(link, ":")
			visible[strings.ToLower(alias)] = true
		}

		delete(visible, "")
		if v.IsPod(name) {
			out[name] = slices.Sorted(maps.Keys(visible))
		}
	}
	return out
}

// mountsDir returns Plan.MountsDir.
func mountsDir(v *version.Version) bool {
	isDir := func(path string) bool {
		return filepath.Clean(path) == v.Home || files.AreSame(path, v.Home)
	}
	for _, s := range v.Services() {
		if slices.ContainsFunc(v.MountedPaths(s), isDir) {
			return true
		}
	}
	return false
}

// sharedFiles returns Plan.Shared.
func sharedFiles(v *version.Version) []string {
	if mountsDir(v) {
		return nil
	}

	shared := map[string]bool{}
	for _, s := range v.Services() {
		for _, mounted := range v.MountedPaths(s) {
			for name, entry := range v.CommittedBelow(mounted) {
				if entry.IsPrivate() {
					shared[name] = true
				}
			}
		}
	}
	return slices.Sorted(maps.Keys(shared))
}
