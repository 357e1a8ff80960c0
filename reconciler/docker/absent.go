package docker

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/reconciler/dockerapi"
)

// Absent is a container that does not run on the network.
type Absent struct {
	Name   string
	Labels map[string]string
	Reason string // a sentence about "it"
}

// Absent asks Docker for the containers that Containers omits, the newest first. There are none if Docker does not run.
func (c *Client) Absent(ctx context.Context) ([]Absent, error) {
	c.mu.Lock()
	network := c.network
	c.mu.Unlock()

	if network == nil || c.Stopped() || !c.mayConnect() {
		return nil, nil
	}

	// The path has no version, which only Run knows. All versions have these fields.
	resp, err := dockerapi.Send(ctx, &c.http, http.MethodGet, "/containers/json?all=1", nil)
	if err != nil {
		return nil, fmt.Errorf("list Docker's containers: %w", err)
	}
	defer resp.Body.Close()

	var all []struct {
		summary
		Labels map[string]string
	}
	if err := json.NewDecoder(resp.Body).Decode(&all); err != nil {
		return nil, fmt.Errorf("list Docker's containers: %w", err)
	}

	var out []Absent
	for _, s := range all {
		if reason := s.absence(network.Name); reason != "" {
			out = append(out, Absent{Name: s.name(), Labels: s.Labels, Reason: reason})
		}
	}
	return out, nil
}

// absence says why a container does not run on a network, or returns "".
func (s summary) absence(network string) string {
	networks := slices.Sorted(maps.Keys(s.NetworkSettings.Networks))

	switch {
	case s.State == "restarting":
		return fmt.Sprintf("it is in a crash loop: %s; see `docker logs %s`", s.Status, s.name())
	case s.State == "paused":
		return "it is paused"
	case s.State == "created":
		return "it has never started"
	case s.State != "running":
		return fmt.Sprintf("it is stopped: %s; see `docker logs %s`", s.Status, s.name())
	case len(networks) == 0:
		return "it is not on the network " + network
	case !slices.Contains(networks, network):
		return fmt.Sprintf("it is not on the network %s, but on %s", network, strings.Join(networks, ", "))
	}
	return ""
}
