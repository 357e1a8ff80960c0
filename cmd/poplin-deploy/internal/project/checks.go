package project

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/poplin-net/poplin/cmd/internal/compose"
	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/internal/sops"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/schema/lists"
)

// checkChosenFiles refuses to run other compose files than compose itself would, unless the Project says so.
func (p *preparation) checkChosenFiles() error {
	if chosen := p.inputs.ChosenFiles(); len(chosen) > 0 && len(p.spec.Files) == 0 && !slices.Equal(chosen, p.composeFiles) {
		return deploy.Error{What: ".env sets COMPOSE_FILE, which the deployer does not follow", Remedy: "name those files in spec.files"}
	}
	return nil
}

// checkServices refuses what can work on no host.
func (p *preparation) checkServices() error {
	if len(p.config.Services) == 0 {
		return deploy.Error{What: "the project has no active service", Remedy: "name a profile in spec.profiles, or remove the Project"}
	}

	for _, name := range slices.Concat(p.spec.Pods, p.spec.Jobs) {
		if _, ok := p.config.Services[name]; !ok {
			return deploy.Error{What: "the project has no active service " + name, Remedy: "correct spec.pods, spec.jobs or spec.profiles"}
		}
	}

	for _, name := range p.spec.Pods {
		switch mode := p.config.Services[name].NetworkMode; {
		case p.target.Network == "":
			return deploy.Error{What: "Docker's containers cannot be pods", Remedy: "add docker to spec.runtimePods of the Cluster"}
		case mode != "" && mode != "bridge" && mode != p.target.Network:
			return deploy.Error{
				What:   fmt.Sprintf("service %s cannot be a pod, because it has network_mode: %s", name, mode),
				Remedy: "remove its network_mode, or remove it from spec.pods",
			}
		}
	}

	for name, s := range p.services() {
		if s.Provider.Type != "" {
			return deploy.Error{
				What:   "service " + name + " has a provider, and the deployer runs only containers",
				Remedy: "set that resource up on the host, and put its variables into .env",
			}
		}
		if slices.ContainsFunc(s.PreStart, func(h compose.Hook) bool { return h.PerReplica }) {
			return deploy.Error{
				What: "compose cannot run the hook pre_start of service " + name + " for each replica", Remedy: "remove per_replica",
			}
		}

		if obstacle := p.singleInstance(name); s.StartsFirst() && obstacle != "" {
			return deploy.Error{
				What:   fmt.Sprintf("service %s cannot run twice for start-first, because it has %s", name, obstacle),
				Remedy: "remove that setting from the service, or remove its deploy.update_config.order",
			}
		}
	}
	return nil
}

// singleInstance returns what keeps a new container of a service from running beside the old one, or "".
func (p *preparation) singleInstance(name string) string {
	s := p.config.Services[name]

	switch {
	case s.ContainerName != "":
		return "a container_name"
	case slices.ContainsFunc(s.Ports, isFixed):
		return "a fixed port on the host"
	case s.NetworkMode == "host" || strings.Contains(s.NetworkMode, ":"):
		return "network_mode: " + s.NetworkMode
	}

	for _, a := range s.Networks {
		if a.IPv4 != "" || a.IPv6 != "" {
			return "a fixed address"
		}
	}
	for other, o := range p.services() {
		if o.NetworkMode == "service:"+name {
			return "the service " + other + " in its network namespace"
		}
	}
	return ""
}

func isFixed(port compose.Port) bool {
	number, err := strconv.Atoi(port.Published)
	return err == nil && number > 0
}

// resource is a network or volume of the project.
type resource struct {
	kind, name       string
	definition       string // a digest
	external, exists bool
	pools            []compose.Pool
}

func (r resource) String() string { return r.kind + " " + r.name }

func (p *preparation) resources() (out []resource) {
	add := func(kind string, wanted map[string]compose.Resource, existing []docker.Resource) {
		for _, key := range slices.Sorted(maps.Keys(wanted)) {
			r := wanted[key]
			out = append(out, resource{
				kind: kind, name: r.Name, definition: p.identify(func(text printer) string { return digest(text(kind+"s", key)) }),
				external: r.External, exists: hasResource(existing, r.Name), pools: r.IPAM.Config,
			})
		}
	}
	add("network", p.config.Networks, p.networks)
	add("volume", p.config.Volumes, p.volumes)

	for _, s := range p.services() {
		if mode := s.NetworkMode; mode != "" && mode != "default" && !strings.Contains(mode, ":") {
			out = append(out, resource{kind: "network", name: mode, external: true, exists: hasResource(p.networks, mode)})
		}
	}
	return out
}

func hasResource(all []docker.Resource, name string) bool {
	return slices.ContainsFunc(all, func(r docker.Resource) bool { return r.Name == name })
}

func (p *preparation) isChanged(r resource) bool {
	before, isKnown := p.state.Definitions[r.String()]
	return isKnown && !r.external && before != r.definition
}

// checkResources refuses missing networks and volumes, and changed volumes. Depending on its version, compose would
// ignore such a change, or offer to delete the volume.
func (p *preparation) checkResources() error {
	if len(p.spec.Pods) > 0 && !hasResource(p.networks, p.target.Network) {
		return conflict("Docker has no network "+p.target.Network+" yet", "`poplin status` on the host says why")
	}

	for _, r := range p.resources() {
		switch {
		case r.external && !r.exists:
			return conflict(fmt.Sprintf("the external %s does not exist", r),
				fmt.Sprintf("deploy the project that makes it, or run `docker %s create %s`", r.kind, r.name))
		case r.kind == "volume" && r.exists && p.isChanged(r):
			return deploy.Error{
				What: "Docker cannot change the " + r.String(), Remedy: "undo the change, or give it another `name` and copy its data",
			}
		}
	}
	return nil
}

// checkPaths refuses missing files and devices, and mounts that a container may have redirected.
func (p *preparation) checkPaths() error {
	for name, s := range p.services() {
		needed := p.secretFiles(s)
		for _, device := range s.Devices {
			needed = append(needed, string(device))
		}

		for _, path := range lists.Filter(needed, filepath.IsAbs) {
			if !durable.Exists(path) && len(p.committedBelow(path)) == 0 {
				remedy := "add it on the host"
				if file, isInside := below(p.dir().Path, path); isInside && p.spec.Decrypt {
					remedy = "commit it encrypted, as " + sops.EncryptedName(file) + ", which .gitignore may hide; or " + remedy
				}
				return deploy.Error{What: fmt.Sprintf("service %s needs %s, which does not exist", name, path), Remedy: remedy}
			}
		}

		for _, path := range p.mountedPaths(s) {
			if link := p.plantedLink(path); link != "" {
				return deploy.Error{
					What:   fmt.Sprintf("service %s mounts through the link %s, which a container may have made", name, link),
					Remedy: "remove the link, or mount its target by an absolute path",
				}
			}
		}
	}
	return nil
}

// secretFiles returns the files of the secrets and configs of a service.
func (p *preparation) secretFiles(s compose.Service) (paths []string) {
	for _, secret := range s.Secrets {
		paths = append(paths, p.config.Secrets[secret.Source].File)
	}
	for _, config := range s.Configs {
		paths = append(paths, p.config.Configs[config.Source].File)
	}
	return lists.Filter(paths, filepath.IsAbs)
}

// mountedPaths returns the paths of the host that a service sees.
func (p *preparation) mountedPaths(s compose.Service) []string {
	paths := p.secretFiles(s)
	for _, m := range s.Volumes {
		if m.Type == "bind" {
			paths = append(paths, m.Source)
		} else if options := p.config.Volumes[m.Source].Options; strings.Contains(options["o"], "bind") {
			paths = append(paths, options["device"])
		}
	}
	return paths
}

// plantedLink returns a link on a path of the project that is not as committed, and in a directory to which a container can write.
// Other links are the owner's, such as one from ./data to another disk.
func (p *preparation) plantedLink(path string) string {
	for name, ok := below(p.dir().Path, path); ok && name != "."; name = filepath.Dir(name) {
		link := filepath.Join(p.dir().Path, name)
		target, err := os.Readlink(link)
		committed, _ := os.Readlink(filepath.Join(p.workDir(), name))

		if err == nil && target != committed && p.isWritable(filepath.Dir(link)) {
			return link
		}
	}
	return ""
}

func (p *preparation) isWritable(dir string) bool {
	for _, c := range p.own() {
		for _, m := range c.Mounts {
			if _, ok := below(m.Source, dir); ok && m.RW {
				return true
			}
		}
	}
	return false
}

// isReplaced reports whether the turn may replace or remove a container.
func (p *preparation) isReplaced(c docker.Container) bool {
	_, isActive := p.config.Services[c.Service()]
	return c.Project() == p.name && (isActive || isOurs(c))
}

func (p *preparation) checkContainerNames() error {
	for name, s := range p.services() {
		other, shares := strings.CutPrefix(s.NetworkMode, "container:")

		for _, c := range p.existing {
			if nameOf(c) == s.ContainerName && !p.isReplaced(c) {
				return conflict(fmt.Sprintf("the container_name %s of service %s is taken by %s", s.ContainerName, name, ownerOf(c)),
					"choose another name, or remove that container. To adopt its project, set spec.composeName")
			}
			shares = shares && nameOf(c) != other
		}

		if shares {
			return conflict(fmt.Sprintf("service %s needs the network of the container %s, which does not exist", name, other),
				"start that container, or correct network_mode")
		}
	}
	return nil
}

func ownerOf(c docker.Container) string {
	if c.Project() == "" {
		return "the container " + nameOf(c)
	}
	return "the compose project " + c.Project()
}

func isOn(c docker.Container, network string) bool {
	_, ok := c.NetworkSettings.Networks[network]
	return ok
}
