package projects

import (
	"cmp"
	"context"
	"hash/fnv"
	"maps"
	"slices"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/services"
	"github.com/poplin-net/poplin/schema"
)

// Each node finds by itself that a Service has no endpoint, but only the host of a project knows that its deployment is the cause.
// So that host publishes an excuse for the Service, and no node begins an alert about it. If the deployment fails, that is the alert.

const (
	// excuseGrace is how long an excuse outlasts its reason. The deployer reports a crash right after a turn within that time.
	excuseGrace = 30 * time.Second
	// maxExcusedOutage is how long a deployment that has not failed may keep a Service down without an alert.
	maxExcusedOutage = 5 * time.Minute
)

// The labels of compose.
const (
	projectLabel = "com.docker.compose.project"
	serviceLabel = "com.docker.compose.service"
)

// excuse is this host's explanation for the outage of a Service.
type excuse struct {
	renewed time.Time
	// lastUp is when the Service last had endpoints, or when the excuse began.
	lastUp time.Time
	// isOverdue says that the outage is too long, so that the excuse is not published.
	isOverdue bool
}

func hashOf(service schema.Name) record.ServiceHash {
	h := fnv.New32a()
	h.Write([]byte(service.String()))

	return record.ServiceHash(h.Sum32())
}

// pauseHashOf names the excuse for a Service whose endpoints hang, because an export has paused them. No deployment excuses that.
func pauseHashOf(service schema.Name) record.ServiceHash {
	service.Name += " paused"
	return hashOf(service)
}

// notePods remembers the pods of a project, because they are gone when their Services are down.
func (p *project) notePods(document *schema.Project, last lastRound) {
	if p.pods == nil {
		p.pods = map[string]*schema.Pod{}
	}

	name := document.NameOnHost()
	for _, c := range last.containers {
		if c.Labels[projectLabel] == name {
			p.pods[c.Labels[serviceLabel]] = &schema.Pod{Meta: schema.Meta{Name: c.PodName(), Labels: c.Labels}, NodeName: last.Inputs.Node}
		}
	}
}

// serves reports whether a Service selects a pod that the project has had.
func (p *project) serves(s *schema.Service) bool {
	for _, pod := range p.pods {
		if pod.Namespace == s.Namespace && pod.HasLabels(s.Selector) {
			return true
		}
	}
	return false
}

// services returns the Services that select a pod that the project has had.
func (p *project) services(last lastRound) (names []schema.Name) {
	for _, s := range last.Result.Services {
		if len(s.Document.Selector) > 0 && p.serves(s.Document) {
			names = append(names, s.Document.Meta.Name)
		}
	}
	return names
}

// renewExcuses covers the Services of a project that is not ok. The caller holds p.mu.
func (p *Projects) renewExcuses(own *project, document *schema.Project) {
	own.notePods(document, p.applied)
	own.outages = nil
	if own.status.Phase == deploy.OK || own.status.Phase == deploy.Stopped {
		return
	}

	hasAlert := own.failure.What != "" || own.refusal.What != ""
	hasUnseenPods := slices.ContainsFunc(document.Pods, func(service string) bool { return own.pods[service] == nil })

	for _, s := range p.applied.Result.Services {
		name := s.Document.Meta.Name
		serves := own.serves(s.Document)
		mayServe := hasUnseenPods && name.Namespace == document.Meta.Namespace
		if len(s.Document.Selector) == 0 || (!serves && !mayServe) {
			continue
		}

		if serves && own.status.Phase == deploy.Paused {
			began := cmp.Or(p.excuses[pauseHashOf(name)].lastUp, time.Now())
			p.excuses[pauseHashOf(name)] = excuse{renewed: time.Now(), lastUp: began, isOverdue: time.Since(began) > maxExcusedOutage}
		}

		e, exists := p.excuses[hashOf(name)]
		isDown := round.IsDown(p.applied.Snapshot, s) || round.IsUnsteady(p.applied.Snapshot, name)
		isNew := !isDown && !hasReady(s)

		// A failure covers only the outage that its turn has begun. If the old container has stayed and dies later, that is news.
		isCasualty := exists && isDown && own.failure.What != ""
		isInTurn := serves && (own.status.Phase == deploy.Deploying || own.status.Phase == deploy.Paused)
		if !isCasualty && !isInTurn && !isNew {
			continue
		}

		e.renewed = time.Now()
		if !exists || (!isDown && !isNew) {
			e.lastUp = e.renewed
		}
		e.isOverdue = !hasAlert && time.Since(e.lastUp) > maxExcusedOutage
		p.excuses[hashOf(name)] = e

		if isCasualty {
			own.outages = append(own.outages, name.String())
		}
	}
}

func hasReady(s *services.Service) bool {
	return len(s.Headless) > 0 || slices.ContainsFunc(s.Frontends, func(f services.Frontend) bool { return f.Ready > 0 })
}

// excused returns the excuses to publish. The caller holds p.mu.
func (p *Projects) excused() []record.ServiceHash {
	var out []record.ServiceHash
	for hash, e := range p.excuses {
		if !e.isOverdue {
			out = append(out, hash)
		}
	}

	slices.Sort(out)
	return out
}

// expireExcuses ends the excuses that no report renews, as when the deployer has died in its turn.
func (p *Projects) expireExcuses(context.Context) (pause time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()

	maps.DeleteFunc(p.excuses, func(_ record.ServiceHash, e excuse) bool { return time.Since(e.renewed) > excuseGrace })
	p.announce(p.deployer.published)

	if len(p.excuses) == 0 {
		return 0
	}
	return deploy.Interval
}

// Excuse marks the problems of Services and routes as unsure that a deployment on a live host explains.
func (p *Projects) Excuse(problems []record.Problem, snap round.Snapshot) {
	p.mu.Lock()
	excused := p.excused()
	p.mu.Unlock()

	for _, peer := range snap.Inputs.Members.Peers {
		if canAnswer(peer) {
			excused = append(excused, peer.Deployer.Excused...)
		}
	}
	if len(excused) == 0 {
		return
	}

	down, paused := excusedSubjects(excused, hashOf, snap), excusedSubjects(excused, pauseHashOf, snap)
	subjects := map[record.ProblemCode]map[string]bool{"no-endpoints": down, "route-no-endpoints": down, "route-unreachable": paused}

	for i, problem := range problems {
		if subjects[problem.Code][problem.Subject] {
			problems[i].Unsure = true
		}
	}
}

// excusedSubjects returns the excused Services, and the documents of routes that lack no other Service.
func excusedSubjects(excused []record.ServiceHash, hash func(schema.Name) record.ServiceHash, snap round.Snapshot) map[string]bool {
	subjects := map[string]bool{}
	for _, s := range snap.Result.Services {
		if name := s.Document.Meta.Name; slices.Contains(excused, hash(name)) {
			subjects["service "+name.String()] = true
		}
	}

	hasOtherFault := map[schema.Name]bool{}
	for _, route := range snap.Inputs.Revision.Config.Routes {
		subject := "route " + route.Document.String()

		switch s, port := services.FindBackend(snap.Result.Services, route.Backend); {
		case route.Options.Location != nil || route.Backend.ExternalName != "":
		case port != nil && slices.Contains(excused, hash(route.Backend.Service)):
			subjects[subject] = !hasOtherFault[route.Document]
		case port == nil || !hasReady(s):
			subjects[subject] = false
			hasOtherFault[route.Document] = true
		}
	}
	return subjects
}
