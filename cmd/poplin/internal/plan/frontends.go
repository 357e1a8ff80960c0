package plan

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin/internal/plan/consequence"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/reconciler/services"
	"github.com/poplin-net/poplin/schema"
)

// frontend is a frontend with its service.
type frontend struct {
	services.Frontend
	service   string
	announced bool // see isAnnounced
}

// indexFrontends returns the frontends by address, and the names of the services.
func indexFrontends(r round.Result) (frontends map[string]frontend, names map[string]bool) {
	frontends, names = map[string]frontend{}, map[string]bool{}
	for _, s := range r.Services {
		name := s.Document.Meta.Name.String()
		names[name] = true
		for _, f := range s.Frontends {
			frontends[frontendText(f)] = frontend{f, name, isAnnounced(s.Document)}
		}
	}
	return frontends, names
}

// frontendText returns the address of a frontend. For a node port it returns only
// the port, which is the same for IPv4 and IPv6.
func frontendText(f services.Frontend) string {
	text := netip.AddrPortFrom(f.Address, f.Port).String()
	if f.Kind == services.NodePort {
		text = fmt.Sprintf("node port %d", f.Port)
	}
	if f.Protocol != schema.TCP {
		text += "/" + f.Protocol.String()
	}
	return text
}

// compareFrontends finds addresses that no longer answer, or lead to another
// service.
func (c *comparison) compareFrontends() {
	before, _ := indexFrontends(c.before)
	after, kept := indexFrontends(c.after)
	for _, address := range slices.Sorted(maps.Keys(before)) {
		was, now := before[address], after[address]
		switch {
		case now.service == "" && kept[was.service]:
			c.Add(outage, "%s no longer answers on %s", was.service, address)
		case now.service == "": // the service was removed, which listAddresses reports
		case now.service != was.service:
			c.Add(outage, "%s now leads to %s", address, now.service)
		case c.documentsOnly: // there is no own node, and compareServices covers the others
		case now.NoLocalEndpoints && !was.NoLocalEndpoints:
			c.Add(outage, "%s drops connections from %s, where %s has no endpoint", address, c.after.Host.Node, now.service)
		case now.dropsExternal() && !was.dropsExternal():
			c.Add(consequence.HarmfulIf(!now.announced), "%s drops external connections on %s, where %s has no endpoint",
				address, c.after.Host.Node, now.service)
		}
	}
}

// dropsExternal reports whether connections of external clients are dropped only
// because all endpoints are on other nodes.
func (f frontend) dropsExternal() bool {
	return f.ExternalLocal && len(f.Local) == 0 && len(f.Endpoints) > 0
}

// listAddresses names the addresses of removed services, and those that no service had before.
func (c *comparison) listAddresses() {
	before, _ := indexFrontends(c.before)
	after, kept := indexFrontends(c.after)

	for _, s := range c.before.Services {
		if name := s.Document.Meta.Name; !kept[name.String()] {
			if gone := addressesNotIn(s, after); gone != "" {
				c.Add(outage, "%s no longer answers on %s", name, gone)
			}
		}
	}

	for _, s := range c.after.Services {
		if added := addressesNotIn(s, before); added != "" {
			c.Add(other, "%s now answers on %s", s.Document.Meta.Name, added)
		}
	}
}

// addressesNotIn lists the addresses of a service that an index lacks.
func addressesNotIn(s *services.Service, index map[string]frontend) string {
	var out []string
	isListed := map[string]bool{}
	for _, f := range s.Frontends {
		if address := frontendText(f); index[address].service == "" && !isListed[address] {
			out, isListed[address] = append(out, address), true
		}
	}
	return strings.Join(out, ", ")
}
