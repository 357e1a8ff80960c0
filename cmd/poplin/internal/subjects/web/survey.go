package web

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round/questions"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
)

const (
	// surveyTimeout is how long peers may take.
	surveyTimeout = 2500 * time.Millisecond
	// freshFor and usableFor are the questions.Ages of their answers.
	freshFor  = 2 * time.Second
	usableFor = 10 * time.Second

	topicRequests = "requests"
)

// surveyQuestion and surveyAnswer pass between nodes, which may run different releases.
type surveyQuestion struct {
	Topic string `json:"topic"`
}

type surveyAnswer struct {
	// Classes are those whose proxy on the node reports its requests.
	Classes []string        `json:"classes,omitempty"`
	Routes  []routeRequests `json:"routes,omitempty"`
	// Partial says that the routes with the fewest errors were left out.
	Partial bool `json:"partial,omitempty"`
}

// routeRequests is an ingress.RouteState in the words of the proxy's node.
type routeRequests struct {
	classRoute
	Requests      uint32    `json:"requests,omitempty"`
	Errors        uint32    `json:"errors,omitempty"`
	Succeeded     bool      `json:"succeeded,omitempty"`
	LastError     string    `json:"lastError,omitempty"`
	LastErrorTime time.Time `json:"lastErrorTime,omitzero"`
	Outage        string    `json:"outage,omitempty"`
	LoginIsOpen   bool      `json:"loginIsOpen,omitempty"`
}

// Answer answers a peer that asks for the requests of this node's proxies. It returns nil for other questions.
func (p *Proxies) Answer(_ context.Context, question json.RawMessage) json.RawMessage {
	var q surveyQuestion
	if json.Unmarshal(question, &q) != nil || q.Topic != topicRequests {
		return nil
	}

	a := p.ownAnswer()
	slices.SortStableFunc(a.Routes, func(a, b routeRequests) int {
		return cmp.Or(cmp.Compare(b.Outage, a.Outage), cmp.Compare(b.Errors, a.Errors))
	})

	encoded, _ := questions.Fit(len(a.Routes), func(limit int) surveyAnswer { // nil is no answer
		return surveyAnswer{Classes: a.Classes, Routes: a.Routes[:limit], Partial: limit < len(a.Routes)}
	})
	return encoded
}

func (p *Proxies) ownAnswer() (a surveyAnswer) {
	running := p.running()

	p.mu.Lock()
	d := &diagnosis{lastRound: p.lastRound}
	p.mu.Unlock()

	for netns, local := range running {
		if local.report.HasRoutes {
			a.Classes = append(a.Classes, local.table.Class)
		}

		closed := d.closedRoutes(netns, local)
		backends := map[ingress.RouteKey]string{}
		for _, route := range local.table.Routes {
			backends[route.Key()] = route.Backend
		}

		for _, s := range local.report.Routes {
			r := routeRequests{classRoute: classRoute{local.table.Class, s.RouteKey}, Requests: s.Requests, Errors: s.Errors}
			r.LoginIsOpen = s.LoginIsOpen
			r.Succeeded = hasEndpoint(local.table, backends[s.RouteKey], s.Succeeded)
			if s.LastError.Cause != "" {
				r.LastError, _ = d.explain(netns, s.LastError)
				r.LastErrorTime = s.LastErrorTime
			}
			if s.Outage.Cause != "" {
				r.Outage, _ = d.explain(netns, s.Outage)
			}

			r.Outage = cmp.Or(closed[s.RouteKey].Reason, r.Outage)
			delete(closed, s.RouteKey)
			a.Routes = append(a.Routes, r)
		}

		for key, c := range closed {
			a.Routes = append(a.Routes, routeRequests{classRoute: classRoute{local.table.Class, key}, Outage: c.Reason})
		}
	}
	return a
}

// hasEndpoint reports whether a backend still has an endpoint. A success at a former one says nothing about a new targetPort.
func hasEndpoint(t *ingress.Table, backend string, endpoint netip.AddrPort) bool {
	if external, found := t.ExternalNames[backend]; found {
		return endpoint.IsValid() && endpoint.Port() == external.Port
	}
	return slices.ContainsFunc(t.Backends[backend], func(e ingress.Endpoint) bool { return e.Address == endpoint })
}

// askPeers returns recent answers by node.
func (p *Proxies) askPeers(ctx context.Context, nodes []string) map[string]*surveyAnswer {
	return p.survey.Get(ctx, questions.Ages{Fresh: freshFor, Usable: usableFor}, func(ctx context.Context) map[string]*surveyAnswer {
		answers, _ := questions.Ask[surveyAnswer](ctx, p.o.Ask, nodes, surveyQuestion{Topic: topicRequests}, surveyTimeout)
		return answers
	})
}

// requestSums has the requests of all proxies that have answered.
type requestSums struct {
	answers map[string]surveyAnswer // by node
	routes  map[classRoute]*routeSum
}

type routeSum struct {
	requests api.RouteRequests
	// outage is that of the first of the failing nodes.
	outage  string
	failing []string

	loginIsOpen bool
}

func (p *Proxies) sumRequests(ctx context.Context, snap round.Snapshot) requestSums {
	c := snap.Inputs.Revision.Config
	sums := requestSums{answers: map[string]surveyAnswer{}, routes: map[classRoute]*routeSum{}}

	peers := map[string]bool{}
	for _, pod := range c.Pods {
		if pod.NodeName != snap.Inputs.Node && c.Cluster.Ingress.ClassOf(pod) != nil {
			peers[pod.NodeName] = true
		}
	}

	if len(peers) > 0 {
		for node, a := range p.askPeers(ctx, slices.Sorted(maps.Keys(peers))) {
			if peers[node] {
				sums.answers[node] = *a
			}
		}
	}
	sums.answers[snap.Inputs.Node] = p.ownAnswer()

	for _, node := range slices.Sorted(maps.Keys(sums.answers)) {
		for _, r := range sums.answers[node].Routes {
			if sums.routes[r.classRoute] == nil {
				sums.routes[r.classRoute] = new(routeSum)
			}
			sums.routes[r.classRoute].add(node, r)
		}
	}
	return sums
}

func (s *routeSum) add(node string, r routeRequests) {
	s.requests.Total += uint64(r.Requests)
	s.requests.Errors += uint64(min(r.Errors, r.Requests))
	s.requests.Succeeded = s.requests.Succeeded || r.Succeeded
	s.loginIsOpen = s.loginIsOpen || r.LoginIsOpen

	if at := notInFuture(r.LastErrorTime); r.LastError != "" && at.After(s.requests.LastErrorTime) {
		s.requests.LastError = cut(r.LastError)
		s.requests.LastErrorTime = at
		s.requests.LastErrorNode = node
	}
	if r.Outage != "" {
		s.outage = cmp.Or(s.outage, cut(r.Outage))
		s.failing = append(s.failing, node)
	}
}

// uncounted says why the sums lack requests of the proxy of a class on a node, or returns "".
func (s requestSums) uncounted(class string, proxy api.Proxy) string {
	a, hasAnswered := s.answers[proxy.Node]
	isCounted := slices.Contains(a.Classes, class)

	switch {
	case isCounted && a.Partial:
		return "it has too many routes; only those with the most errors are counted"
	case isCounted:
		return ""
	case !proxy.Running:
		return "it does not run"
	case !hasAnswered:
		return "its node did not answer"
	}
	return "it is starting"
}

// addTo adds the requests of a route to its description.
func (s requestSums) addTo(described api.Route, route *schema.Route) api.Route {
	sum := s.routes[keyOf(route)]
	if sum == nil {
		return described
	}

	described.Requests = sum.requests
	if sum.loginIsOpen && route.Options.Login != nil {
		described.Login += " that admits everybody"
	}
	if described.Failure == "" && sum.loginIsOpen && route.ClosesOpenLogin() {
		described.Failure = "it is closed, because its login admits everybody"
	}
	if described.Failure == "" && sum.outage != "" {
		described.Failure = sum.outage + " (seen on " + record.JoinNames(sum.failing) + ")"
	}
	return described
}
