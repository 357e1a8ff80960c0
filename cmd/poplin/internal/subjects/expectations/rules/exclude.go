package rules

import (
	"cmp"
	"fmt"
	"iter"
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

	p.findFutures()
	denied := lists.Filter(p.clients, isDenied)
	unwanted := slices.Concat(denied, lists.Filter(p.futures, isDenied))

	for _, verdict := range []api.Verdict{api.Passes, api.Unknown} {
		problem := p.findIntruder(false, lists.Filter(unwanted, func(c reach.Client) bool { return p.matches(e, c) == verdict }))
		if problem != "" {
			return problem + consequence.Either(verdict == api.Passes, "", "; its address may be in that range, unless the documents pin it")
		}
	}

	// A statement that no rule could ever break is most likely a typo.
	isOutside := func(s reach.Server) bool { return s.Address.IsValid() && p.hasOneWay(s) }
	isServer := func(c reach.Client) bool { return len(p.servers) == 1 && c.Pod.Name != "" && c.Pod == p.servers[0].Pod }
	switch {
	case len(denied) == 1 && isServer(denied[0]) && !isWide:
		return "it matches only the server itself"
	case slices.ContainsFunc(p.servers, isOutside) && !slices.ContainsFunc(denied, func(c reach.Client) bool { return c.Pod.Name != "" }):
		return p.expectation.To.Text + " is outside of the cluster, so only pods can be kept from it"
	}
	return ""
}

// hasOneWay reports whether only its own address leads to a server.
func (p *proof) hasOneWay(s reach.Server) bool {
	count := 0
	for range p.network.WaysTo(s, "") {
		if count++; count > 1 {
			break
		}
	}
	return count == 1
}

// checkOnly returns a connection that gets through although no entry of allow stands for its client, or "".
func (p *proof) checkOnly() string {
	// Whatever the internet may request from a proxy is no secret for others.
	isPublic := p.expectation.To.URL != nil && slices.ContainsFunc(p.allow, func(e entry) bool { return e.Group == schema.Internet })

	isAllowed := func(c reach.Client) bool {
		isPod := !c.Address.IsValid() && c.Node == ""
		return slices.ContainsFunc(p.allow, func(e entry) bool { return (!isPod || !e.hasOutsiders) && p.matches(e, c) == api.Passes })
	}

	p.findFutures()
	return p.findIntruder(isPublic, slices.DeleteFunc(slices.Concat(p.clients, p.futures), isAllowed))
}

// findIntruder tries each way to the servers with some clients. It returns a connection that gets through, or else one
// that may, or "". If the proof cannot fit into maxWays, it searches only briefly, and never returns "".
func (p *proof) findIntruder(skipsRoutes bool, clients []reach.Client) (doubt string) {
	if len(clients) == 0 {
		return ""
	}
	if p.followed > maxWays {
		return tooLarge
	}

	limit := maxWays
	ways, fits := p.findWays(skipsRoutes, clients)
	if !fits {
		limit = min(limit, p.followed+maxSearched)
	}

	for _, c := range clients {
		for _, w := range ways {
			if !p.mayDial(c, w) {
				continue
			}
			if p.followed > limit {
				return p.giveUp()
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

	if !fits {
		return p.giveUp()
	}
	return doubt
}

// giveUp uses up maxWays, so that further statements add no work, and returns tooLarge.
func (w *world) giveUp() string {
	w.followed = maxWays + 1
	return tooLarge
}

// targets yields what leads to the servers. It may repeat a target.
func (p *proof) targets() iter.Seq[reach.Target] {
	if p.isOnlyURL {
		return p.network.RequestsFor(*p.expectation.To.URL)
	}

	return func(yield func(reach.Target) bool) {
		for _, server := range p.servers {
			for t := range p.network.WaysTo(server, p.path) {
				if !yield(t) {
					return
				}
			}
		}
	}
}

// findFutures computes the pods that could be added, from the policies of the servers and of the proxies that lead to them.
func (p *proof) findFutures() {
	if p.futures != nil {
		return
	}

	var guarded []*schema.Pod
	for _, server := range p.servers {
		if pod := p.pods[server.Pod]; pod != nil {
			guarded = append(guarded, pod)
		}
	}

	if p.hasRequests() {
		guarded = append(guarded, lists.Filter(p.config.Pods, p.isProxy)...)
	}
	p.futures = p.futurePods(guarded, lists.Map(p.deny, func(e entry) string { return e.namespace }))
}

// hasRequests reports whether a request to a proxy leads to the servers.
func (p *proof) hasRequests() bool {
	if len(p.config.Routes) == 0 {
		return false
	}

	for t := range p.targets() {
		if t.URL.Path != "" {
			return true
		}
	}
	return false
}

// findWays returns the ways that some clients may dial. fits says that what remains of maxWays allows a question for each
// of those connections. If it does not, the list may be incomplete.
func (p *proof) findWays(skipsRoutes bool, clients []reach.Client) (ways []way, fits bool) {
	left := maxWays - p.followed
	seen := map[reach.Target]bool{}

	for t := range p.targets() {
		if seen[t] || skipsRoutes && t.URL.Path != "" {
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
		ways = append(ways, w)

		if left >= 0 {
			left -= lists.Count(clients, func(c reach.Client) bool { return p.mayDial(c, w) })
		} else if len(ways) >= maxSearched {
			break
		}
	}
	return ways, left >= 0
}

func (w *world) isProxy(p *schema.Pod) bool { return w.config.Cluster.Ingress.ClassOf(p) != nil }

// mayDial reports whether a way is worth a question for a client.
func (p *proof) mayDial(c reach.Client, w way) bool {
	switch pod := cmp.Or(c.Future, p.pods[c.Pod]); {
	case c.Address.IsValid() && w.Address.IsValid():
		return c.Address.Is4() == w.Address.Is4()
	case c.Address.IsValid():
		return w.Family == schema.FamilyOf(c.Address)
	case w.Via != "" && p.network.IsAnnounced(w.Address), w.Family != 0 && !slices.Contains(p.families, w.Family):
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
