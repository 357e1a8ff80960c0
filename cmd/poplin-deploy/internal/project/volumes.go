package project

import (
	"context"
	"slices"

	"github.com/poplin-net/poplin/cmd/internal/jsonfile"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/schema/lists"
)

// Compose passes an anonymous volume on only from a container to its replacement. The deployer records these volumes, and mounts
// them by name. So they also survive start-first, an interrupted replacement, and the removal and return of the Project.

func isAnonymous(m docker.Mount) bool { return m.Type == "volume" && docker.IsAnonymousName(m.Name) }

// recordVolumes notes the anonymous volumes of containers.
// Those of a running container come first, and those of one that has never run are empty.
func (p *Project) recordVolumes(containers []docker.Container) {
	started := lists.Filter(containers, func(c docker.Container) bool { return c.State.Status != docker.Created })

	for _, c := range append(started, lists.Filter(containers, docker.Container.Runs)...) {
		for _, m := range lists.Filter(c.Mounts, isAnonymous) {
			if p.state.Volumes[c.Service()] == nil {
				p.state.Volumes[c.Service()] = map[string]string{}
			}
			p.state.Volumes[c.Service()][m.Destination] = m.Name
		}
	}
}

// hasUnrecordedVolume reports whether only compose can pass an anonymous volume of a container on; see writeVolumesFile.
func (p *preparation) hasUnrecordedVolume(c docker.Container) bool {
	return p.config.Services[c.Service()].Replicas() > 1 && slices.ContainsFunc(c.Mounts, isAnonymous)
}

// recordDefinitions notes the definitions of the networks and volumes that exist after a turn. A failed one creates some, too.
func (p *Project) recordDefinitions(ctx context.Context) {
	networks, errNetworks := p.host.Docker.Networks(ctx)
	volumes, errVolumes := p.host.Docker.Volumes(ctx)
	if errNetworks != nil || errVolumes != nil {
		return
	}

	before := p.state.Definitions
	p.state.Definitions = map[string]string{}
	for kind, existing := range map[string][]docker.Resource{"network": networks, "volume": volumes} {
		for _, r := range existing {
			definitions := p.state.Plan.Definitions
			if slices.Contains(p.state.Plan.StaleNetworks, r.ID) {
				definitions = before
			}

			if key := (resource{kind: kind, name: r.Name}).String(); definitions[key] != "" {
				p.state.Definitions[key] = definitions[key]
			}
		}
	}
}

// volumesOverride is a compose file.
type volumesOverride struct {
	Services map[string]serviceVolumes `json:"services"`
	Volumes  map[string]externalVolume `json:"volumes"`
}

type serviceVolumes struct {
	Volumes []string `json:"volumes"`
}

type externalVolume struct {
	External bool `json:"external"`
}

// writeVolumesFile mounts the recorded volumes that still exist. Replicas must not share one, so they are left to compose.
func (p *Project) writeVolumesFile(ctx context.Context, plan *Plan) error {
	existing, err := p.host.Docker.Volumes(ctx)
	if err != nil {
		return err
	}

	override := volumesOverride{Services: map[string]serviceVolumes{}, Volumes: map[string]externalVolume{}}
	for _, s := range plan.Services {
		for _, path := range s.Anonymous {
			if name := p.state.Volumes[s.Name][path]; s.Replicas == 1 && hasResource(existing, name) {
				override.Services[s.Name] = serviceVolumes{append(override.Services[s.Name].Volumes, name+":"+path)}
				override.Volumes[name] = externalVolume{External: true}
			}
		}
	}
	return jsonfile.Replace(p.path(volumesFile), override)
}
