package projects

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
)

// second is the number of ticks in a second of the model.
const second = 5

var shop = schema.Name{Namespace: "default", Name: "shop"}

// model is a cluster with one project, in which each message and each verdict on a death takes up to 5 s.
type model struct {
	t      *testing.T
	seed   uint64
	random *rand.Rand
	now    int
	events map[int][]func()

	hosts   []*modelHost
	commits []string // their digests
	grants  int
	news    int // counts the messages of gossip
}

type modelHost struct {
	name string

	// The deployer saves these.
	status         deploy.Status
	runs, fetched  string
	busy, syncFrom int // ticks

	// A restart of the daemon loses these.
	turn       turn
	deployer   presence
	reportFrom int
	asking     *int

	published record.Deployer
	views     map[*modelHost]modelView
	isDead    bool

	// hasDied lasts until the project works again: the others may have gone on without the host.
	hasDied bool
	// took has the bad digests that it has deployed, and whether its daemon has run since.
	took map[string]bool
}

// modelView is what gossip has said about a peer.
type modelView struct {
	rival
	serial int
}

func (m *model) later(event func()) {
	at := m.now + 1 + m.random.IntN(5*second)
	m.events[at] = append(m.events[at], event)
}

func (m *model) onceIn(seconds int) bool { return m.random.IntN(seconds*second) == 0 }

func (m *model) tick() {
	m.now++
	for _, event := range m.events[m.now] {
		event()
	}
	delete(m.events, m.now)

	for _, h := range m.hosts {
		if !h.isDead {
			m.runDeployer(h)
			m.runDaemon(h)
		}
	}
}

func (m *model) runDeployer(h *modelHost) {
	if m.now >= h.syncFrom && m.onceIn(3) {
		h.fetched = m.commits[len(m.commits)-1]
	}

	s := &h.status
	isBad := strings.HasPrefix(s.Digest, "bad")
	switch {
	case s.Phase != deploy.Deploying && s.Digest != h.fetched:
		s.Phase, s.Digest = deploy.Preparing, h.fetched
		h.busy = m.now + m.random.IntN(3*second)
	case m.now < h.busy:
	case s.Phase == deploy.Preparing && strings.HasPrefix(s.Digest, "invalid"):
		s.Phase = deploy.Refused
	case s.Phase == deploy.Preparing && s.Digest != h.runs:
		s.Phase = deploy.Waiting
	case s.Phase == deploy.Waiting && h.turn.move == start:
		s.Phase, h.runs = deploy.Deploying, s.Digest
		h.busy = m.now + m.random.IntN(20*second)
		if isBad {
			h.took[s.Digest] = true
		}
	case s.Phase != deploy.Deploying && s.Phase != deploy.Preparing:
	case isBad:
		s.Phase, s.Broken = deploy.Failed, s.Digest
	default:
		s.Phase, s.Broken = deploy.OK, ""
		h.hasDied = false
	}
}

func (m *model) runDaemon(h *modelHost) {
	if m.now < h.reportFrom {
		return
	}
	h.deployer = running
	h.turn.update(h.status)

	if next := (record.Deployer{Unproven: h.turn.unproven()}); !slices.Equal(next.Unproven, h.published.Unproven) {
		h.published = next
		m.gossip(h)
	}
	if h.turn.isWanted() && h.asking == nil {
		m.ask(h)
	}
}

func (m *model) gossip(h *modelHost) {
	m.news++
	news := modelView{rival{name: h.name, isDead: h.isDead, published: h.published}, m.news}
	for _, peer := range m.others(h) {
		m.later(func() {
			if news.serial > peer.views[h].serial {
				peer.views[h] = news
			}
		})
	}
}

func (m *model) others(h *modelHost) []*modelHost {
	return slices.DeleteFunc(slices.Clone(m.hosts), func(o *modelHost) bool { return o == h })
}

// ask sends a question to each peer, loses some, and applies the rule after the last answer.
func (m *model) ask(h *modelHost) {
	open := new(len(m.hosts) - 1)
	h.asking = open
	answers := map[*modelHost]*turnAnswer{}

	for _, peer := range m.others(h) {
		m.later(func() {
			if !peer.isDead && !peer.views[h].isDead && m.random.IntN(50) > 0 {
				answers[peer] = &turnAnswer{
					Deployer: peer.deployer, Own: peer.published, Yours: peer.views[h].published,
					Projects: map[schema.Name]position{shop: peer.turn.position()},
				}
			}

			m.later(func() {
				if *open--; *open == 0 && h.asking == open {
					h.asking = nil
					m.decide(h, answers)
				}
			})
		})
	}
}

func (m *model) decide(h *modelHost, answers map[*modelHost]*turnAnswer) {
	var rivals []rival
	for _, peer := range m.others(h) {
		r := h.views[peer].rival
		r.name, r.answer = peer.name, answers[peer]
		r.isDead = r.isDead && r.answer == nil
		rivals = append(rivals, r)
	}

	if h.turn.advance(h.name, rivals); h.turn.move != start {
		return
	}
	m.grants++

	digest, isBroken := h.status.Digest, h.status.Broken != ""
	for _, o := range m.others(h) {
		isOut := o.status.Phase == deploy.Deploying || (o.status.Broken != "" && !isBroken)
		if o.turn.move == start || (isOut && !o.hasDied) {
			m.t.Fatalf("seed %d, tick %d: %s gets a turn while %s is out: %+v", m.seed, m.now, h.name, o.name, o.status)
		}

		remembers, took := o.took[digest]
		if _, tookToo := h.took[digest]; took && !tookToo && (o.runs == digest || (remembers && !isBroken)) {
			m.t.Fatalf("seed %d, tick %d: %s has reached %s and %s", m.seed, m.now, digest, o.name, h.name)
		}
	}
}

func (m *model) restart(h *modelHost) {
	h.turn, h.asking = turn{}, nil
	h.deployer = expected
	h.reportFrom = m.now + 2 + m.random.IntN(10*second)
	for digest := range h.took {
		h.took[digest] = false
	}
}

func (m *model) setDead(h *modelHost, isDead bool) {
	m.restart(h)
	h.isDead = isDead
	h.hasDied = h.status.Phase == deploy.Deploying || h.status.Broken != ""
	m.gossip(h)
}

func (m *model) disturb() {
	h := m.hosts[m.random.IntN(len(m.hosts))]
	switch {
	case m.onceIn(60):
		kind := []string{"good", "good", "bad", "bad", "invalid"}[m.random.IntN(5)]
		m.commits = append(m.commits, fmt.Sprint(kind, m.now))
	case m.onceIn(150):
		m.commits = append(m.commits, m.commits[max(len(m.commits)-2, 0)]) // a revert
	case m.onceIn(100):
		h.syncFrom = m.now + m.random.IntN(200*second)
	case m.onceIn(100):
		m.restart(h)
	case m.onceIn(150), h.isDead && m.onceIn(20):
		m.setDead(h, !h.isDead)
	}
}

// TestModelOfTurns checks that no two hosts are out, that a bad digest reaches one host, and that a fix or a revert reaches all.
//
//gate:norace It runs in one goroutine, and takes long with the race detector.
func TestModelOfTurns(t *testing.T) {
	const seeds = 500

	grants := 0
	for seed := range uint64(seeds) {
		m := &model{t: t, seed: seed, random: rand.New(rand.NewPCG(seed, 0)), events: map[int][]func(){}, commits: []string{"first"}}
		for i := range 2 + seed%4 {
			m.hosts = append(m.hosts, &modelHost{
				name: fmt.Sprint("host-", i), status: deploy.Status{Name: shop}, fetched: "first",
				views: map[*modelHost]modelView{}, took: map[string]bool{},
			})
		}

		for range 900 * second {
			m.tick()
			m.disturb()
		}
		grants += m.grants

		// A new digest passes dead hosts. For a revert they return, because they may have died with it.
		fix := []string{"fix", "first"}[m.random.IntN(2)]
		m.commits = append(m.commits, fix)
		m.tick()
		for _, h := range m.hosts {
			if h.isDead && fix == "first" {
				m.setDead(h, false)
			}
		}

		for range 900 * second {
			m.tick()
		}
		for _, h := range m.hosts {
			if !h.isDead && (h.runs != fix || h.status.Phase != deploy.OK) {
				t.Fatalf("seed %d: %s ends with %+v, and waits for %s", seed, h.name, h.status, h.turn.waitsFor)
			}
		}
	}

	if grants < 5*seeds {
		t.Errorf("only %d turns were checked", grants)
	}
}
