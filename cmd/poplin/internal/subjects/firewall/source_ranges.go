package firewall

import (
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/access"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/view"
	"github.com/poplin-net/poplin/reconciler/services"
	"github.com/poplin-net/poplin/schema/lists"
)

// applySourceRanges corrects the rows of Services that admit only some clients. The rules of the Service drop the others,
// after the firewall has let them pass.
func applySourceRanges(ports []view.Port, all []*services.Service) {
	restricted := map[string][]services.Frontend{}
	for _, s := range all {
		if slices.ContainsFunc(s.Frontends, func(f services.Frontend) bool { return f.Restricted }) {
			restricted["service "+s.Document.Meta.Name.String()] = s.Frontends
		}
	}

	for i := range ports {
		p := &ports[i]
		if sources, ok := sourcesOf(*p, restricted[p.Program]); ok && (p.Access == view.Everybody || p.Access == view.Some) {
			limitTo(p, sources)
		}
	}
}

// sourcesOf returns the source ranges of the frontends in a row. ok is false if one of them admits all clients.
func sourcesOf(p view.Port, frontends []services.Frontend) (sources []netip.Prefix, ok bool) {
	for _, f := range frontends {
		isInRow := f.Kind == services.NodePort || slices.Contains(p.Addresses, f.Address)
		if !isInRow || f.Port != p.Port || f.Protocol != protocolOf(p) {
			continue
		}
		if !f.Restricted {
			return nil, false
		}

		sources = append(sources, f.Sources...)
		ok = true
	}

	slices.SortFunc(sources, netip.Prefix.Compare)
	return slices.Compact(sources), ok
}

func limitTo(p *view.Port, sources []netip.Prefix) {
	ranges := access.Grant{From: sources}
	if ranges.IsForNobody() {
		p.Access = view.Closed
		p.Rules = nil
		return
	}
	if !ranges.IsForAll() {
		p.Access = view.Some
	}

	p.Rules = lists.Map(p.Rules, func(r view.Rule) view.Rule {
		switch {
		case r.AllPorts: // it is shown once for the host
		case r.From == access.Grant{Everybody: true}.Who():
			r.From = ranges.Who()
		default:
			r.From += ", if in " + ranges.Who()
		}
		return r
	})
}
