package reach

import (
	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/schema"
)

// exposure says what has kept the internet from a server. It is zero if nothing has.
type exposure struct {
	reason        string
	wasRestricted bool
}

// exposureOf finds out what a new public port changes for a pod that the former revision had.
func (c *comparison) exposureOf(s Server) exposure {
	server := c.before.pods[s.Pod]
	if known, isKnown := c.exposures[s]; isKnown || server == nil || c.before.config.Cluster.Ingress.ClassOf(server.Pod) != nil {
		return known
	}

	out := exposure{reason: s.String() + " had no port or route for outside clients"}
	for t := range c.before.WaysTo(s, "") {
		isURL := t.URL.Path != ""
		if t.Family == schema.IPv6 || t.Address.Is6() || t.IsInner || t.Node == "" && !t.Address.IsValid() {
			continue
		}

		answer := c.before.Ask(Client{Address: stranger}, t)
		worst, route := answer.Worst(), c.before.RouteOf(t.URL)

		switch isOpen := answer.Verdict() != api.Fails; {
		case isOpen && !isURL:
			c.exposures[s] = exposure{}
			return exposure{}
		case out.wasRestricted:
		case isOpen:
			out = exposure{}
		case worst.Cause == SourceRanges, isURL && worst.Cause == Route && route != nil && route.IsRestricted():
			out.reason, _ = worst.Reason()
			out.wasRestricted = true
		}
	}

	c.exposures[s] = out
	return out
}
