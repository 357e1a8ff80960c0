package project

import (
	"context"
	"slices"

	"github.com/poplin-net/poplin/cmd/internal/jsonfile"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/state"
)

// Compose passes an anonymous volume on only from a container to its replacement. The deployer records these volumes, and mounts
// them by name. So they also survive start-first, an interrupted replacement, and the removal and return of the Project.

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

			if key := state.DefinitionKey(kind, r.Name); definitions[key] != "" {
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
func (t *turn) writeVolumesFile(ctx context.Context) error {
	existing, err := t.host.Docker.Volumes(ctx)
	if err != nil {
		return err
	}

	override := volumesOverride{Services: map[string]serviceVolumes{}, Volumes: map[string]externalVolume{}}
	for _, s := range t.plan.Services {
		for _, path := range s.Anonymous {
			if name := t.state.Volumes[s.Name][path]; s.Replicas == 1 && docker.HasResource(existing, name) {
				override.Services[s.Name] = serviceVolumes{append(override.Services[s.Name].Volumes, name+":"+path)}
				override.Volumes[name] = externalVolume{External: true}
			}
		}
	}
	return jsonfile.Replace(t.path(state.VolumesFile), override)
}
