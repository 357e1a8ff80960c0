package daemon

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/containers"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

// RunningPods describes the containers and processes that run in this host's pods, one in a line. They outlive the daemon and Cleanup.
// It leaves out the processes of some systemd units. It changes nothing, and needs no daemon. With an error, the list may be incomplete.
func RunningPods(ctx context.Context, o Options, exceptUnits ...string) ([]string, error) {
	lines, err := attachedContainers(o)

	if config, configErr := lastConfig(o); configErr == nil { // otherwise this host is no node
		docker := containers.ListDocker(ctx, config.Cluster, o.Log)
		for _, c := range docker.Containers() {
			lines = append(lines, describeContainer(c))
		}
		for _, p := range docker.Problems() {
			err = errors.Join(err, errors.New(p.What))
		}

		lines = append(lines, processesInPods(config.Pods, exceptUnits)...)
	}

	slices.Sort(lines)
	return lines, err
}

// attachedContainers describes the containers of podman and CNI whose network namespace still exists.
func attachedContainers(o Options) (lines []string, err error) {
	attached, err := containers.OpenAttached(durable.OpenSpool(o.StateDir, o.RunDir))
	if err != nil {
		return nil, err
	}

	for _, c := range attached.List() {
		if _, err := os.Stat(c.Netns); err == nil {
			lines = append(lines, describeContainer(containers.FromPlugin(c)))
		}
	}
	return lines, nil
}

func describeContainer(c round.Container) string {
	line := fmt.Sprintf("%s container %s", c.Engine, c.ContainerName)
	if project := c.Labels["com.docker.compose.project"]; project != "" {
		line += " of the compose project " + project
	}
	return line
}

// processesInPods describes one process in the network namespace of each Pod document.
func processesInPods(pods []*schema.Pod, exceptUnits []string) (lines []string) {
	processes, _ := filepath.Glob("/proc/[0-9]*") // the pattern is valid
	processes = slices.DeleteFunc(processes, func(dir string) bool {
		cgroups, _ := os.ReadFile(filepath.Join(dir, "cgroup")) // it may have ended since
		parts := strings.FieldsFunc(string(cgroups), func(r rune) bool { return r == '/' || r == '\n' })
		return slices.ContainsFunc(parts, func(part string) bool { return slices.Contains(exceptUnits, part) })
	})

	for _, pod := range pods {
		name := pod.Meta.Name
		netns, err := os.Stat(filepath.Join("/run/netns", object.NamespaceName(name.Namespace, name.Name)))
		if err != nil {
			continue // it is on another node
		}

		i := slices.IndexFunc(processes, func(dir string) bool {
			own, err := os.Stat(filepath.Join(dir, "ns/net"))
			return err == nil && os.SameFile(own, netns)
		})
		if i < 0 {
			continue
		}

		command, _ := os.ReadFile(filepath.Join(processes[i], "comm")) // it may have ended since
		id := filepath.Base(processes[i])
		lines = append(lines, fmt.Sprintf("process %s (%s) in the pod %s", id, strings.TrimSpace(string(command)), name))
	}
	return lines
}
