package parser

import (
	"cmp"
	"net/netip"
	"strings"
	"time"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/internal/formats"
	"github.com/poplin-net/poplin/schema/internal/syntax"
	"github.com/poplin-net/poplin/schema/lists"
)

// Defaults of a probe in Kubernetes.
const (
	probePeriod           = 10 // seconds
	probeTimeout          = 1  // seconds
	probeSuccessThreshold = 1
	probeFailureThreshold = 3
)

// sliceProbePeriod is the default period for an EndpointSlice, in seconds. No other check notices that an outside server has ended.
const sliceProbePeriod = 1

// probeOwner is the container or the slice that has a probe.
type probeOwner struct {
	kind   string
	ports  []schema.ContainerPort
	period int // default
}

// probe converts the readinessProbe of a container with these ports.
func (c *conversion) probe(at syntax.Pointer, probe *syntax.Node, ports []schema.ContainerPort) schema.Probe {
	out := c.networkProbe(at, probe, probeOwner{"container", ports, probePeriod})
	out.InitialDelay = time.Duration(probe.Int("initialDelaySeconds", 0)) * time.Second

	if socket := probe.Get("tcpSocket"); socket != nil {
		out.TCP.Host = probeHost(socket.String("host"))
	}
	if get := probe.Get("httpGet"); get != nil {
		out.HTTP.Host = probeHost(get.String("host"))
	}
	if grpc := probe.Get("grpc"); grpc != nil {
		out.TCP = &schema.TCPProbe{Port: uint16(grpc.Int("port", 0))}
		out.GRPC = &schema.GRPCProbe{Service: grpc.String("service")}
	}
	if exec := probe.Get("exec"); exec != nil {
		out.Exec = exec.Texts("command")
		c.Warn(at.Field("exec"), "exec probes require a daemon that runs with --exec-probes; otherwise the pod is never ready")
	}

	handlers := lists.Filter([]string{"tcpSocket", "grpc", "httpGet", "exec"}, func(name string) bool { return probe.Get(name) != nil })
	switch {
	case len(handlers) == 0:
		c.Refuse(at, "a probe requires one of tcpSocket, httpGet, grpc and exec")
	case len(handlers) > 1:
		c.Refuse(at.Field(handlers[1]), "a probe can have only one of tcpSocket, httpGet, grpc and exec")
	}
	return out
}

// sliceProbe converts the readinessProbe of a slice, or returns nil.
func (c *conversion) sliceProbe(s *schema.EndpointSlice) *schema.Probe {
	probe := c.root.Get("readinessProbe")
	if probe == nil {
		return nil
	}

	ports := lists.Map(s.Ports, func(p schema.SlicePort) schema.ContainerPort {
		return schema.ContainerPort{Name: p.Name, Protocol: p.Protocol, Port: p.Port}
	})
	out := c.networkProbe(sliceProbeField, probe, probeOwner{"EndpointSlice", ports, sliceProbePeriod})

	switch {
	case (out.TCP == nil) == (out.HTTP == nil):
		c.Refuse(sliceProbeField, "a probe requires either tcpSocket or httpGet")
	case s.ThroughNode:
		c.Refuse(sliceProbeField, "a probe cannot be combined with %s: %s, because it would not take the path of the clients; "+
			"remove one of them", reachAnnotation, throughNode)
	}
	return &out
}

// networkProbe converts the fields that containers and slices share.
func (c *conversion) networkProbe(at syntax.Pointer, probe *syntax.Node, owner probeOwner) schema.Probe {
	out := schema.Probe{
		Period:           time.Duration(cmp.Or(probe.Int("periodSeconds", 0), owner.period)) * time.Second,
		Timeout:          time.Duration(cmp.Or(probe.Int("timeoutSeconds", 0), probeTimeout)) * time.Second,
		SuccessThreshold: cmp.Or(probe.Int("successThreshold", 0), probeSuccessThreshold),
		FailureThreshold: cmp.Or(probe.Int("failureThreshold", 0), probeFailureThreshold),
	}

	if socket := probe.Get("tcpSocket"); socket != nil {
		out.TCP = &schema.TCPProbe{Port: c.probePort(at.Field("tcpSocket", "port"), socket.Port("port"), owner)}
	}
	if get := probe.Get("httpGet"); get != nil {
		out.HTTP = &schema.HTTPProbe{
			Port: c.probePort(at.Field("httpGet", "port"), get.Port("port"), owner),
			Path: "/" + strings.TrimPrefix(get.String("path"), "/"), TLS: get.String("scheme") == "HTTPS",
		}
		for _, header := range get.List("httpHeaders") {
			out.HTTP.Headers = append(out.HTTP.Headers, schema.Header{Name: header.String("name"), Value: header.String("value")})
		}
	}
	return out
}

// probePort returns the port number of a probe. As in Kubernetes, a name refers
// to a port of the probe's owner.
func (c *conversion) probePort(at syntax.Pointer, port schema.PortRef, owner probeOwner) uint16 {
	if port.Number != 0 {
		return port.Number
	}
	var names []string
	for _, p := range owner.ports {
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
	c.Refuse(at, "the %s has no TCP port named %q%s", owner.kind, port.Name, DidYouMean(port.Name, names))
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

const sliceProbeField syntax.Pointer = "/readinessProbe"

// The limits of the probes of slices. Each node probes each endpoint, and each probe leaves a conntrack entry for two minutes.
const (
	maxProbeRate       = 100 // per second, both from one node and to one endpoint
	maxProbedEndpoints = 1000
)

// isProbed reports whether a document is a slice with a probe.
func (doc *document) isProbed() bool { return len(doc.slices) > 0 && doc.slices[0].Probe != nil }

// probeRateRule refuses probes that would be too many for a node, or for an endpoint.
func (c *serviceChecker) probeRateRule(nodes roster) {
	daemons := lists.Count(nodes, func(doc *document) bool { return !doc.node.External })

	var busiest *document
	var total, highest float64
	endpoints := 0
	for _, doc := range c.probed {
		slice := doc.slices[0]
		period := slice.Probe.Period.Seconds()
		if float64(daemons) > maxProbeRate*period {
			c.refuse(doc, sliceProbeField, "%d nodes would send each endpoint more than %d probes a second; set periodSeconds to at least %d",
				daemons, maxProbeRate, (daemons+maxProbeRate-1)/maxProbeRate)
		}

		rate := float64(len(slice.Endpoints)) / period
		if rate > highest {
			busiest, highest = doc, rate
		}
		total += rate
		endpoints += len(slice.Endpoints)
	}

	const roundingError = 1e-6
	switch {
	case endpoints > maxProbedEndpoints:
		c.refuse(busiest, sliceProbeField, "the EndpointSlices probe %d endpoints in all, and the limit is %d; remove some probes",
			endpoints, maxProbedEndpoints)
	case total > maxProbeRate+roundingError:
		c.refuse(busiest, sliceProbeField, "the EndpointSlices would make each node send %.1f probes a second, and the limit is %d; "+
			"this one causes %.1f, so raise its periodSeconds", total, maxProbeRate, highest)
	}
}
