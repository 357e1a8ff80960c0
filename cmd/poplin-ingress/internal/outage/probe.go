package outage

import (
	"cmp"
	"context"
	"net/http"
	"net/netip"
	"net/url"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/schema"
)

const (
	// ProbeName is the User-Agent of probes, and the last segment of a path that no application has.
	ProbeName = "poplin-ingress-probe"

	maxProbedEndpoints = 4   // of one route
	maxProbedRoutes    = 256 // at a time
	maxRedirects       = 3
)

// probe asks the endpoints of a route for an unknown path, and for the route's own. It never repeats the URL of a client,
// which may have an effect or hold a secret.
type probe struct {
	route   *Route
	history History
	limits  Limits
	// needsRoot asks for the route's own path even if the unknown one is answered.
	needsRoot bool
}

// finding is what one endpoint has answered to a probe.
type finding struct {
	start         time.Time
	unknown, root Result // root is zero if it was not needed, and equals unknown if the route hides it
	// landing is zero unless the route's own path redirects within the route. root is then the result of the target.
	landing section
}

// Question is one request of a probe.
type Question struct {
	Endpoint netip.AddrPort
	Target   url.URL // as a visitor would send it
	History  History
}

// Result is the outcome of a Question.
type Result struct {
	Status   int           // 0 without a response
	Fault    ingress.Fault // it has the endpoint even without a cause
	Location *url.URL      // of a redirect
}

func (r Result) succeeded() bool { return r.Status/100 == 2 }

// rank is 0 for an endpoint that works, 1 for one that answers at all, and 2 for others.
func (f finding) rank() int {
	switch {
	case f.root.Fault.Cause == "":
		return 0
	case f.root.Status != 0 || f.unknown.Status != 0:
		return 1
	}
	return 2
}

// HidesRoot reports whether probes must avoid the route's own path. An exact one may be an action, such as /cron.php,
// which the paths below it run too. So may the fixed target of a rewrite, and a pattern may have no path of its own.
func (r *Route) HidesRoot() bool {
	isFixed := r.Options.Rewrite != "" && !strings.Contains(r.Options.Rewrite, "$")
	return isFixed || (r.Match == schema.MatchExact && r.Root() != "/") || !r.paths.Matches(r.Root())
}

// run returns the finding of the best endpoint. The route must have one.
func (q probe) run(ctx context.Context, listed []ingress.Endpoint) finding {
	var working, failed []netip.AddrPort
	for _, e := range listed {
		if q.route.prober.HasFailed(e.Address) {
			failed = append(failed, e.Address)
		} else {
			working = append(working, e.Address)
		}
	}
	endpoints := slices.Concat(working, failed)

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	var group sync.WaitGroup
	findings := make([]finding, min(len(endpoints), maxProbedEndpoints))
	for i := range findings {
		group.Go(func() {
			if findings[i] = q.askEndpoint(ctx, endpoints[i]); findings[i].rank() == 0 {
				cancel()
			}
		})
	}
	group.Wait()

	return slices.MinFunc(findings, func(a, b finding) int { return cmp.Compare(a.rank(), b.rank()) })
}

func (q probe) askEndpoint(ctx context.Context, e netip.AddrPort) finding {
	f := finding{start: time.Now()}
	if q.route.HidesRoot() {
		f.unknown = q.askTwice(ctx, e, url.URL{Path: "/" + ProbeName})
		f.root = f.unknown
		return f
	}

	done := make(chan struct{})
	go func() {
		defer close(done)
		f.unknown = q.ask(ctx, e, url.URL{Path: path.Join(q.route.Root(), ProbeName)})
	}()

	if !q.needsRoot {
		select {
		case <-done:
			if f.unknown.Status != 0 {
				return f
			}
		case <-time.After(q.limits.Prompt):
		}
	}

	f.root = q.askTwice(ctx, e, url.URL{Path: q.route.Root()})
	for i := 0; i < maxRedirects && q.staysInRoute(e, f.root.Location); i++ {
		f.landing = q.route.sectionOf(http.MethodGet, f.root.Location.Path)
		f.root = q.askTwice(ctx, e, *f.root.Location)
	}

	<-done
	return f
}

// staysInRoute reports whether a visitor who follows a redirect comes back to the same route. location may be nil.
func (q probe) staysInRoute(e netip.AddrPort, location *url.URL) bool {
	return location != nil && q.route.prober.Serves(Question{Endpoint: e, Target: *location, History: q.history})
}

// askTwice briefly repeats a request without a response: an application that has restarted never answers those from before.
func (q probe) askTwice(ctx context.Context, e netip.AddrPort, target url.URL) Result {
	first := q.ask(ctx, e, target)
	if first.Fault.Cause == ingress.NoResponse {
		q.limits.Probe = q.limits.Prompt
		if again := q.ask(ctx, e, target); again.Status != 0 {
			return again
		}
	}
	return first
}

func (q probe) ask(ctx context.Context, e netip.AddrPort, target url.URL) Result {
	ctx, cancel := context.WithTimeout(ctx, q.limits.Probe)
	defer cancel()

	return q.route.prober.Ask(ctx, Question{Endpoint: e, Target: target, History: q.history})
}
