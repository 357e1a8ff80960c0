package docker

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema/wake"
)

// timing has the deadlines and intervals of a client. With the defaults, containers are right again
// within 30 seconds after a lost event, an error or a request that hangs.
type timing struct {
	request  time.Duration // until a request fails
	list     time.Duration // between lists
	network  time.Duration // between checks of the network
	shutdown time.Duration // that Docker may take to stop, after it has closed idle connections
	grace    time.Duration // that a container may take to end, after its own timeout
}

var defaultTiming = timing{
	request: 10 * time.Second, list: 5 * time.Second, network: 30 * time.Second, shutdown: 15 * time.Second, grace: 5 * time.Second,
}

// maxInspections is how many containers are inspected at a time.
const maxInspections = 32

// session follows the containers while one subscription to events lasts. Requests run in goroutines
// of their own, so that one that hangs delays neither events nor other requests.
type session struct {
	*Client
	*tracker
	desired *Network
	lister  *lister

	requests sync.WaitGroup
	answers  chan func() // each applies the answer to a request

	listing     bool
	hasList     bool
	listFailure error
	closedAt    time.Time // when the lister lost its connection

	inspections int

	ensuring       bool
	ensureDue      bool
	nextEnsure     time.Time // after it, the next list makes the check due
	networkProblem record.Problem
}

// follow follows the containers until the connection to Docker ends or another network is desired.
// It returns an error only if it cannot begin.
func (c *Client) follow(parent context.Context, n *Network, t *tracker) error {
	ctx, cancel := context.WithCancel(parent)
	defer cancel()

	events, err := c.subscribe(ctx) // before the list, to miss no change
	if err != nil {
		return err
	}

	s := &session{Client: c, tracker: t, desired: n, lister: newLister(c), answers: make(chan func(), maxInspections+2)}
	s.ensureDue = true
	defer s.end(cancel)

	ticks := time.Tick(c.timing.list)
	s.list(ctx)
	for {
		select {
		case <-c.wake:
			wake.Signal(c.wake) // so that Run does not pause
			return nil
		case <-ticks:
			s.list(ctx)
		case apply := <-s.answers:
			apply()
		case e, open := <-events:
			if !open {
				return nil
			}
			s.handle(e)
		}

		if len(events) == 0 { // a later event may outdate what the earlier ones say
			s.inspectOutdated(ctx)
			s.ensureNetwork(parent) // an interrupted request could create a network that the client does not know of
			s.report()
		}
	}
}

// end waits for the requests. The next session inspects the containers that are left over.
func (s *session) end(cancel context.CancelFunc) {
	cancel()
	s.requests.Wait()
	s.lister.http.CloseIdleConnections()

	for _, c := range s.tracker.containers {
		c.outdated, c.inspecting = c.outdated || c.inspecting, false
	}
}

func (s *session) handle(e event) {
	s.applyEvent(e, s.timing.grace)

	if e.Action == "start" && !s.closedAt.IsZero() { // a Docker that shuts down starts no container
		s.lister.mayDial.Store(true)
	}
	if e.Action == "destroy" && e.Type == "network" {
		s.ensureDue = true
	}
	if e.Action == "destroy" && s.networkProblem.What != "" { // its cause may be gone
		s.nextEnsure = time.Time{}
	}
}

func (s *session) list(ctx context.Context) {
	if s.listing {
		return
	}
	if !s.closedAt.IsZero() && time.Since(s.closedAt) > s.timing.shutdown && !s.hasOne((*tracked).stopping) {
		s.lister.mayDial.Store(true)
	}

	s.listing = true
	clear(s.newer)
	s.requests.Go(func() {
		all, err := s.lister.list(ctx)
		s.answers <- func() { s.finishList(all, err) }
	})
}

func (s *session) finishList(all []summary, err error) {
	s.listing = false
	if errors.Is(err, errClosed) {
		if s.closedAt.IsZero() {
			s.closedAt = time.Now()
		}
		return
	}

	s.closedAt, s.listFailure = time.Time{}, err
	if err == nil {
		s.hasList = true
		s.applyList(all)
		s.ensureDue = s.ensureDue || time.Now().After(s.nextEnsure) && !s.hasOne((*tracked).stopping)
	}
}

func (s *session) inspectOutdated(ctx context.Context) {
	for id, c := range s.tracker.containers {
		if !c.outdated || c.inspecting || s.inspections == maxInspections {
			continue
		}

		c.outdated, c.inspecting = false, true
		s.inspections++
		s.requests.Go(func() {
			found, err := s.inspect(ctx, id)
			s.answers <- func() {
				s.inspections--
				s.applyInspection(c, found, err)
			}
		})
	}
}

// ensureNetwork checks the network at the start, after its removal, and from time to time. A periodic
// check follows a successful list, because Docker must not get a request while it shuts down.
func (s *session) ensureNetwork(ctx context.Context) {
	if s.ensuring || !s.ensureDue {
		return
	}

	s.ensuring, s.ensureDue = true, false
	s.nextEnsure = time.Now().Add(s.timing.network)
	s.requests.Go(func() {
		problem, err := s.ensure(ctx, s.desired)
		s.answers <- func() {
			s.ensuring, s.networkProblem = false, problem
			if err != nil {
				s.nextEnsure = time.Now().Add(s.timing.list)
				s.networkProblem = record.Problem{
					Code: "docker-network", Subject: "docker",
					What: "Docker's network " + s.desired.Name + " cannot be checked: " + err.Error(), Remedy: dockerRemedy,
				}
			}
		}
	})
}

func (s *session) report() {
	problems := s.problems()
	if s.listFailure != nil {
		problems = append(problems, notAnswering(s.listFailure))
	}
	s.publish(state{connected: s.connected(), network: s.networkProblem, problems: problems})

	if s.hasList && !s.hasOne(func(c *tracked) bool { return c.outdated || c.inspecting }) {
		s.listedOnce.Do(func() { close(s.listed) })
	}
}

const dockerRemedy = "check that Docker works: docker ps; journalctl -u docker"

func notAnswering(err error) record.Problem {
	return record.Problem{
		Code: "docker-not-answering", Subject: "docker",
		What:   "containers of Docker may be missing or out of date, because Docker does not list them: " + err.Error(),
		Remedy: dockerRemedy,
	}
}
