// Package console is one host's part of `poplin project logs` and `exec`. It finds the containers of a service, and connects
// them to the user.
package console

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/schema/lists"
)

// Engine is a docker.Client.
type Engine interface {
	AllContainers(ctx context.Context, project string) ([]docker.Container, error)
	IsFrozen(docker.Container) bool
}

// find returns the containers of an order, sorted by name. It is an error if the project has others, but none of its service.
func find(ctx context.Context, engine Engine, o deploy.Order) ([]docker.Container, error) {
	all, err := engine.AllContainers(ctx, o.ComposeName)
	slices.SortFunc(all, func(a, b docker.Container) int { return cmp.Compare(a.Name, b.Name) })

	chosen := lists.Filter(all, func(c docker.Container) bool {
		if o.Service == "" {
			return o.Verb != deploy.Logs || c.HostConfig.LogConfig.Type != "none"
		}
		return c.Service() == o.Service || labelOf(c, o.ComposeName) == o.Service
	})
	if err == nil && len(chosen) == 0 && len(all) > 0 && o.Service != "" {
		return nil, fmt.Errorf("no container has the service %s; the project has %s", o.Service, strings.Join(services(all), ", "))
	}
	return chosen, err
}

// labelOf returns the name of a container without that of its project, such as web-2. It can stand in place of a service.
func labelOf(c docker.Container, project string) string {
	return strings.TrimPrefix(strings.TrimPrefix(c.Name, "/"), project+"-")
}

func services(containers []docker.Container) []string {
	return slices.Compact(slices.Sorted(slices.Values(lists.Map(containers, docker.Container.Service))))
}

var errNoContainer = deploy.Error{What: "the project has no containers on this host", Remedy: "`poplin status projects` says why"}

// chooseContainer returns the ID of the first running container of a service.
func chooseContainer(ctx context.Context, engine Engine, o deploy.Order) (string, error) {
	containers, err := find(ctx, engine, o)
	if err != nil {
		return "", err
	}

	containers = lists.Filter(containers, func(c docker.Container) bool { return !c.IsOneOff() })
	running := lists.Filter(containers, docker.Container.Runs)
	switch names := services(lists.Filter(containers, func(c docker.Container) bool { return !c.Succeeded() })); {
	case len(containers) == 0:
		return "", errNoContainer
	case len(names) > 1:
		return "", errors.New("name a service: " + strings.Join(names, ", "))
	case len(running) == 0:
		service := cmp.Or(cmp.Or(names...), containers[0].Service())
		logs := deploy.Command(deploy.Logs, o.Project, service)
		return "", deploy.Error{What: "service " + service + " does not run", Remedy: "read " + logs}
	case engine.IsFrozen(running[0]):
		return "", errors.New("the project is paused, as for an export; try again after that")
	}
	return running[0].ID, nil
}
