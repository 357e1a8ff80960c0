package parser

import (
	"cmp"
	"net/netip"
	"strings"
	"time"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/internal/formats"
	"github.com/poplin-net/poplin/schema/internal/syntax"
)

// Defaults of a probe in Kubernetes.
const (
	probePeriod           = 10 // seconds
	probeTimeout          = 1  // seconds
	probeSuccessThreshold = 1
	probeFailureThreshold = 3
)

// probe converts the readinessProbe of a container with these ports.
func (c *conversion) probe(at syntax.Pointer, probe *syntax.Node, ports []schema.ContainerPort) schema.Probe {
	out := schema.Probe{
		InitialDelay:     time.Duration(probe.Int("initialDelaySeconds", 0)) * time.Second,
		Period:           time.Duration(cmp.Or(probe.Int("periodSeconds", 0), probePeriod)) * time.Second,
		Timeout:          time.Duration(cmp.Or(probe.Int("timeoutSeconds", 0), probeTimeout)) * time.Second,
		SuccessThreshold: cmp.Or(probe.Int("successThreshold", 0), probeSuccessThreshold),
		FailureThreshold: cmp.Or(probe.Int("failureThreshold", 0), probeFailureThreshold),
	}
	var handlers []string
	if socket := probe.Get("tcpSocket"); socket != nil {
		handlers = append(handlers, "tcpSocket")
		out.TCP = &schema.TCPProbe{
			Host: probeHost(socket.String("host")), Port: c.probePort(at.Field("tcpSocket", "port"), socket.Port("port"), ports),
		}
	}
	if grpc := probe.Get("grpc"); grpc != nil {
		handlers = append(handlers, "grpc")
		out.TCP = &schema.TCPProbe{Port: uint16(grpc.Int("port", 0))}
		out.GRPC = &schema.GRPCProbe{Service: grpc.String("service")}
	}
	if get := probe.Get("httpGet"); get != nil {
		handlers = append(handlers, "httpGet")
		out.HTTP = &schema.HTTPProbe{
			Host: probeHost(get.String("host")), Port: c.probePort(at.Field("httpGet", "port"), get.Port("port"), ports),
			Path: "/" + strings.TrimPrefix(get.String("path"), "/"), TLS: get.String("scheme") == "HTTPS",
		}
		for _, header := range get.List("httpHeaders") {
			out.HTTP.Headers = append(out.HTTP.Headers, schema.Header{Name: header.String("name"), Value: header.String("value")})
		}
	}
	if exec := probe.Get("exec"); exec != nil {
		handlers = append(handlers, "exec")
		out.Exec = exec.Texts("command")
		c.Warn(at.Field("exec"), "exec probes require a daemon that runs with --exec-probes; otherwise the pod is never ready")
	}
	switch {
	case len(handlers) == 0:
		c.Refuse(at, "a probe requires one of tcpSocket, httpGet, grpc and exec")
	case len(handlers) > 1:
		c.Refuse(at.Field(handlers[1]), "a probe can have only one of tcpSocket, httpGet, grpc and exec")
	}
	return out
}

// probePort returns the port number of a probe. As in Kubernetes, a name refers
// to a port of the same container.
func (c *conversion) probePort(at syntax.Pointer, port schema.PortRef, ports []schema.ContainerPort) uint16 {
	if port.Number != 0 {
		return port.Number
	}
	var names []string
	for _, p := range ports {
		if p.Protocol != schema.TCP {
			continue
		}
		if p.Name == port.Name {
			return p.Port
		}
		if p.Name != "" {
			names = append(names, p.Name)
		}
	}
	c.Refuse(at, "the container has no TCP port named %q%s", port.Name, DidYouMean(port.Name, names))
	return 0
}

// probeHost parses the host of a probe, which can be "".
func probeHost(text string) netip.Addr {
	if text == formats.ProbeLocalhost {
		return netip.AddrFrom4([4]byte{127, 0, 0, 1})
	}
	a, _ := netip.ParseAddr(text)
	return a
}
