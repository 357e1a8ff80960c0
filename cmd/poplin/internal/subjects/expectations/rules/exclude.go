package rules

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/plan/consequence"
	"github.com/poplin-net/poplin/cmd/poplin/internal/reach"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// checkDenied returns a connection of an entry's clients that gets through, or "".
func (p *proof) checkDenied(e entry) string {
	isWide := e.Group == schema.AllPods || e.Group == schema.Everybody || e.Labels != nil && len(e.Labels) == 0

	isDenied := func(c reach.Client) bool {
		return (c.Future == nil || isWide) && p.matches(e, c) != api.Fails && !p.isException(p.allow, e, c)
	}

	p.findWays()
	denied := lists.Filter(p.clients, isDenied)
	unwanted := slices.Concat(denied, lists.Filter(p.futures, isDenied))

	for _, verdict := range []api.Verdict{api.Passes, api.Unknown} {
		problem := p.findIntruder(false, lists.Filter(unwanted, func(c reach.Client) bool { return p.matches(e, c) == verdict }))
		if problem != "" {
			return problem + consequence.Either(verdict == api.Passes, "", "; its address may be in that range, unless the documents pin it")
		}
	}

	// A statement that no rule could ever break is most likely a typo.
	isOutside := func(s reach.Server) bool { return s.Address.IsValid() && len(p.network.WaysTo(s, "")) == 1 }
	isServer := func(c reach.Client) bool { return len(p.servers) == 1 && c.Pod.Name != "" && c.Pod == p.servers[0].Pod }
	switch {
	case len(denied) == 1 && isServer(denied[0]) && !isWide:
		return "it matches only the server itself"
	case slices.ContainsFunc(p.servers, isOutside) && !slices.ContainsFunc(denied, func(c reach.Client) bool { return c.Pod.Name != "" }):
		return p.expectation.To.Text + " is outside of the cluster, so only pods can be kept from it"
	}
	return ""
}

// checkOnly returns a connection that gets through although no entry of allow stands for its client, or "".
func (p *proof) checkOnly() string {
	// Whatever the internet may request from a proxy is no secret for others.
	isPublic := p.expectation.To.URL != nil && slices.ContainsFunc(p.allow, func(e entry) bool { return e.Group == schema.Internet })

	isAllowed := func(c reach.Client) bool {
		isPod := !c.Address.IsValid() && c.Node == ""
		return slices.ContainsFunc(p.allow, func(e entry) bool { return (!isPod || !e.hasOutsiders) && p.matches(e, c) == api.Passes })
	}

	p.findWays()
	return p.findIntruder(isPublic, slices.DeleteFunc(slices.Concat(p.clients, p.futures), isAllowed))
}

// findIntruder tries each way to the servers with some clients. It returns a connection that gets through, or else one
// that may, or "". It needs the results of findWays.
func (p *proof) findIntruder(skipsRoutes bool, clients []reach.Client) (doubt string) {
	for _, c := range clients {
		if p.followed > maxWays {
			return tooLarge
		}

		for _, w := range p.ways {
			if !p.mayDial(c, w) || skipsRoutes && w.URL.Path != "" {
				continue
			}

			for _, found := range p.ask(c, w.Target) {
				switch {
				case !p.intrudes(c, found):
				case found.Verdict == api.Passes || found.Cause == reach.NotListening || found.Cause == reach.DoubtfulProbe:
					return fmt.Sprintf("%s gets through to %s: %s", c, p.describe(w.Target, found), p.network.Allowance(found))
				case doubt == "" && found.Depends != "":
					doubt = fmt.Sprintf("%s may get through to %s, depending on %s: %s",
						c, p.describe(w.Target, found), found.Depends, p.network.Allowance(found))
				case doubt == "":
					doubt = fmt.Sprintf("%s may get through to %s: %s", c, p.describe(w.Target, found), reasonOf(found))
				}
			}
		}
	}
	return doubt
}

func (p *proof) findWays() {
	if p.futures != nil {
		return
	}

	var targets []reach.Target
	var guarded []*schema.Pod
	for _, server := range p.servers {
		targets = append(targets, p.network.WaysTo(server, p.path)...)
		if pod := p.pods[server.Pod]; pod != nil {
			guarded = append(guarded, pod)
		}
	}
	if p.isOnlyURL {
		targets = p.network.RequestsFor(*p.expectation.To.URL)
	}

	if slices.ContainsFunc(targets, func(t reach.Target) bool { return t.URL.Path != "" }) {
		guarded = append(guarded, lists.Filter(p.config.Pods, p.isProxy)...)
	}
	p.futures = p.futurePods(guarded, lists.Map(p.deny, func(e entry) string { return e.namespace }))

	seen := map[reach.Target]bool{}
	for _, t := range targets {
		if seen[t] {
			continue
		}
		seen[t] = true

		w := way{Target: t}
		if names, isAll := p.network.Candidates(t); !isAll {
			w.candidates = map[schema.Name]bool{}
			for _, name := range names {
				w.candidates[name] = true
			}
		}
		p.ways = append(p.ways, w)
	}
}

func (w *world) isProxy(p *schema.Pod) bool { return w.config.Cluster.Ingress.ClassOf(p) != nil }

// mayDial reports whether a way is worth a question for a client.
func (p *proof) mayDial(c reach.Client, w way) bool {
	switch pod := cmp.Or(c.Future, p.pods[c.Pod]); {
	case c.Address.IsValid() && w.Address.IsValid():
		return c.Address.Is4() == w.Address.Is4()
	case c.Address.IsValid():
		return w.Family == schema.FamilyOf(c.Address)
	case w.Via != "" && p.network.IsAnnounced(w.Address), w.Family != 0 && !slices.Contains(p.network.Families(), w.Family):
		return false
	case pod != nil && p.expectation.To.URL != nil && p.isProxy(pod):
		return false // the proxies serve the URL
	case c.Pod.Name != "" && w.candidates != nil:
		return w.candidates[c.Pod]
	}
	return true
}

// intrudes reports whether a way may bring a client to one of the servers, although some rule could stop it.
func (p *proof) intrudes(c reach.Client, w reach.Way) bool {
	isItself := c.Pod.Name != "" && w.Server.Pod == c.Pod
	isOtherPath := p.path != "" && w.Path != "" && w.Path != p.path

	isServer := p.isOnlyURL || p.isServer[w.Server]

	return w.Verdict != api.Fails && !w.IsUnstoppable && !isItself && !isOtherPath && isServer
}

// describe names a server, and the way to it unless that is its own address.
func (p *proof) describe(t reach.Target, w reach.Way) string {
	entrance := p.network.Entrance(t)
	if entrance == "" || p.isOnlyURL {
		return cmp.Or(entrance, w.Server.String())
	}
	return fmt.Sprintf("%s by %s", w.Server, entrance)
}
