package checks

import (
	"fmt"
	"maps"
	"net/netip"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/poplin-net/poplin/cmd/internal/compose"
	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/state"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/version"
)

// These checks refuse what the compose file itself gets wrong.

// checkServices refuses what can work on no host.
func checkServices(v *version.Version) error {
	if len(v.Config.Services) == 0 {
		return deploy.Error{What: "the project has no active service", Remedy: "name a profile in spec.profiles, or remove the Project"}
	}

	for _, name := range slices.Concat(v.Spec().Pods, v.Spec().Jobs) {
		if _, ok := v.Config.Services[name]; !ok {
			return deploy.Error{What: "the project has no active service " + name, Remedy: "correct spec.pods, spec.jobs or spec.profiles"}
		}
	}

	for _, name := range v.Spec().Pods {
		switch mode := v.Config.Services[name].NetworkMode; {
		case v.Target.Network == "":
			return deploy.Error{What: "Docker's containers cannot be pods", Remedy: "add docker to spec.runtimePods of the Cluster"}
		case mode != "" && mode != "bridge" && mode != v.Target.Network:
			return deploy.Error{
				What:   fmt.Sprintf("service %s cannot be a pod, because it has network_mode: %s", name, mode),
				Remedy: "remove its network_mode, or remove it from spec.pods",
			}
		}
	}

	for name, s := range v.Services() {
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

		if obstacle := singleInstance(v, name); s.StartsFirst() && obstacle != "" {
			return deploy.Error{
				What:   fmt.Sprintf("service %s cannot run twice for start-first, because it has %s", name, obstacle),
				Remedy: "remove that setting from the service, or remove its deploy.update_config.order",
			}
		}
	}
	return nil
}

// singleInstance returns what keeps a new container of a service from running beside the old one, or "".
func singleInstance(v *version.Version, name string) string {
	s := v.Config.Services[name]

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
	for other, o := range v.Services() {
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

// checkProxyOnly refuses a port that leads past the passwords of a site. `poplin site add` has taken it back,
// but older versions of compose ignore that silently, and the host's variables may publish it again.
func checkProxyOnly(v *version.Version) error {
	for name, s := range v.Services() {
		for _, port := range s.Ports {
			label := deploy.ProxyOnlyLabel + port.Target
			address, _ := netip.ParseAddr(port.HostIP)

			if s.Labels[label] == "true" && port.Protocol == "tcp" && !address.IsLoopback() {
				return deploy.Error{
					What:   fmt.Sprintf("service %s would publish its port %s past the proxy", name, port.Target),
					Remedy: "remove the port, or the label " + label + "; `ports: !override` needs Compose 2.24.4",
				}
			}
		}
	}
	return nil
}

// checkSources refuses a commit that takes the Dockerfile from a build, because the old image would keep running.
// But people also copy compose files that can both build and pull, without the source.
func checkSources(v *version.Version, past state.Past, own []docker.Container, warnings *state.Warnings) error {
	for _, name := range slices.Sorted(maps.Keys(v.Config.Services)) {
		s := v.Config.Services[name]
		if s.Build == nil || v.IsBuildable(name) {
			continue
		}

		file, _ := filepath.Rel(v.Home, version.Dockerfile(s.Build))
		wasBuilt := past.LastBuild(name) != "" || slices.ContainsFunc(own, func(c docker.Container) bool {
			return c.Config.Labels[docker.ImageLabel] == s.Image && past.HasBuilt(c.Image)
		})
		const remedy = "commit that file, or correct `build`; or remove `build` to pull the image"

		switch {
		case wasBuilt && !past.IsRevert(v.Target):
			return deploy.Error{What: fmt.Sprintf("service %s was built so far, but the commit has no %s", name, file), Remedy: remedy}
		case s.Replicas() > 0:
			warnings.Add(fmt.Sprintf("service %s runs the image %s without a build, because the commit has no %s", name, s.Image, file),
				remedy)
		}
	}
	return nil
}
