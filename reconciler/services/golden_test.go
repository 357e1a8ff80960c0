//gate:norace The package has no goroutines.

package services

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/reconciler/goldentest"
	"github.com/poplin-net/poplin/schema"
)

// self is the node for which services are resolved.
const self = goldentest.Self

func selfUnderlay() []netip.Addr {
	return []netip.Addr{goldentest.SelfAddress()}
}

// TestGolden resolves the documents of each file in testdata with the view in its section
// "view", and compares the result with its section "services". That has a line for each
// frontend, with the number of endpoints that take connections and their addresses, and one
// for each load-balancer address and health check.
func TestGolden(t *testing.T) {
	goldentest.Run(t, "testdata/*.txtar", func(_ *testing.T, c goldentest.Case) map[string]string {
		resolver := NewResolver(c.Config)
		text := format(resolver.Resolve(c.View, selfUnderlay())) + formatOutside(resolver.Outside(c.View, selfUnderlay()))
		return map[string]string{"services": text}
	})
}

func format(list []*Service) string {
	var b strings.Builder
	for _, s := range list {
		fmt.Fprintf(&b, "%s (%s)\n", s.Document.Meta.Name, s.Document.Place)
		if ready, total := s.Counts(); s.Document.Headless && s.Document.Type != schema.ExternalName {
			fmt.Fprintf(&b, "  headless: %d of %d\n", ready, total)
		}
		for _, e := range s.Headless {
			fmt.Fprintf(&b, "  endpoint %s %q %v\n", e.Address, e.Hostname, e.Ports)
		}
		for _, f := range s.Frontends {
			address := f.Address.String()
			switch f.Kind {
			case NodePort:
				address = "node port " + f.Family.String()
			case LoadBalancer:
				address = "load balancer " + address
			case ExternalIP:
				address = "external " + address
			}
			fmt.Fprintf(&b, "  %s %d/%s %s: %d of %d %v", address, f.Port, f.Protocol, f.PortName, f.Ready, f.Total, f.Endpoints)
			if f.HashSlots > 0 {
				fmt.Fprintf(&b, " hash %d", f.HashSlots)
			}
			if f.NoLocalEndpoints {
				b.WriteString(" elsewhere")
			}
			if f.ExternalLocal {
				fmt.Fprintf(&b, " outside %v", f.Local)
			}
			if len(f.Standby) > 0 {
				fmt.Fprintf(&b, " standby %v", f.Standby)
			}
			if len(f.Paused) > 0 {
				fmt.Fprintf(&b, " paused %v", f.Paused)
			}
			if f.Affinity > 0 {
				fmt.Fprintf(&b, " sticky %s", f.Affinity)
			}
			if f.Restricted {
				fmt.Fprintf(&b, " from %v", f.Sources)
			}
			b.WriteString("\n")
		}
	}
	return strings.ReplaceAll(b.String(), " : ", ": ")
}
