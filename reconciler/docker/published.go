package docker

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"net/netip"
	"strings"

	"github.com/poplin-net/poplin/reconciler/dockerapi"
)

// PublishedPort is a port of the host that leads to a container, on any network.
type PublishedPort struct {
	At        netip.AddrPort
	Protocol  string // tcp, udp or sctp
	Container string
	// Project and Service are "" unless compose has created the container.
	Project, Service string
}

// PublishedPorts asks Docker for the ports that its containers publish. There are none if Docker does not run.
func PublishedPorts(ctx context.Context, socket string) ([]PublishedPort, error) {
	c := New(socket, slog.New(slog.DiscardHandler), func() {})
	defer c.http.CloseIdleConnections()

	if !c.mayConnect() {
		return nil, nil
	}

	// The path has no version, which only Run knows. All versions have these fields.
	resp, err := dockerapi.Send(ctx, &c.http, http.MethodGet, "/containers/json", nil)
	if err != nil {
		return nil, fmt.Errorf("list Docker's containers: %w", err)
	}
	defer resp.Body.Close()

	var all []struct {
		summary
		Labels map[string]string
		Ports  []struct {
			IP         netip.Addr
			PublicPort uint16
			Type       string
		}
	}
	if err := json.NewDecoder(resp.Body).Decode(&all); err != nil {
		return nil, fmt.Errorf("list Docker's containers: %w", err)
	}

	var out []PublishedPort
	for _, s := range all {
		for _, p := range s.Ports {
			if p.PublicPort == 0 { // it is only exposed
				continue
			}

			out = append(out, PublishedPort{
				At: netip.AddrPortFrom(p.IP, p.PublicPort), Protocol: strings.ToLower(p.Type), Container: s.name(),
				Project: s.Labels["com.docker.compose.project"], Service: s.Labels["com.docker.compose.service"],
			})
		}
	}
	return out, nil
}
