// Package projects is the daemon's side of poplin-deploy: the daemon decides when, and the program does the work.
//
//	subject.go              all that the daemon knows of this package
//	socket.go               the reports of the program, and its feed
//	rule.go, turns.go       which host may deploy a project now
//	moves.go                when a former host may remove a project
//	data.go, memory.go      whether a new host would start without data, also if the former one has died
//	copies.go               what commands have stopped or imported, and how to go on
//	drain.go                which containers are drained
//	listeners.go            whether Services can reach a new container
//	outages.go              which alerts a deployment explains
//	questions.go            what nodes ask each other
//	status.go, problems.go  what people see
package projects

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/companion"
	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round/questions"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/drains"
	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/wake"
)

const (
	// silence is the time without a report after which the deployer does not run.
	silence = 15 * deploy.Interval
	// bootTime takes its place at the start of a daemon whose predecessor had a deployer. That starts after Docker.
	bootTime = 3 * time.Minute

	// busyInterval is the time between two steps of a claim.
	busyInterval = 200 * time.Millisecond
)

// Options connect the component with the daemon. None of the functions waits for a round.
type Options struct {
	Node, RunDir, StateDir string
	// IsFounder says that the node may start a new cluster without the others.
	IsFounder bool

	// Confirmed returns the newest accepted revision that is not on probation.
	Confirmed func() *revision.Revision
	Members   func() peerlist.Snapshot
	Ask       questions.Transport
	Announce  func(record.Deployer)

	// Containers returns those of the current round, and Enter runs a function in the network namespace of one.
	Containers func() []round.Container
	Enter      func(netns string, fn func() error) error
	// Probed has the last results of the probes. A new reason for the same result causes no round.
	Probed func() map[schema.Name]view.Readiness
	// ProxyView returns the view by which the proxies of this node send requests, or an empty one while they change it.
	ProxyView func() view.View
	// Obstacle returns the deploy.Feed.Obstacle.
	Obstacle func() string

	// Kick requests a round.
	Kick func()
	Log  *slog.Logger
}

// Projects is the component of the daemon. It is safe for concurrent use.
type Projects struct {
	o Options
	// These channels signal a report with something to do.
	turnWork, drainWork, excuseWork, moveWork, searchWork chan struct{}
	// survey has the answers of the other nodes. They are asked only while somebody looks at the projects.
	survey questions.Recent[statusAnswer]

	mu         sync.Mutex
	deployer   deployer
	drains     map[string]*drains.Drain // by the ID of the container
	excuses    map[record.ServiceHash]excuse
	placements map[schema.Name]*placement
	memory     memory
	// lastHosts is the content of durable.ProjectHosts. It is nil until hostsBefore has loaded it.
	lastHosts map[schema.Name][]string
	// prepared are the containers of the round that runs.
	prepared []round.Container
	applied  lastRound
}

// lastRound is a round that has ended. Its Inputs have no Revision before the first.
type lastRound struct {
	round.Snapshot
	containers []round.Container
}

// deployer is what the daemon knows of the poplin-deploy on its host.
type deployer struct {
	report deploy.Report
	// heard is the time of the report, or else of the daemon's start.
	heard time.Time
	// obstacle is that of the host at the time of the report.
	obstacle string
	// projects is nil before the first report.
	projects map[schema.Name]*project
	// published is that of the previous daemon until the first report.
	published record.Deployer
}

// project is a project of the last report.
type project struct {
	turn
	search search
	// refusal and failure outlast the attempts to overcome them, so that each is one alert.
	refusal, failure deploy.Error

	// pods has the last pod of each compose service.
	pods map[string]*schema.Pod
	// outages are the Services that the failure has left without endpoints.
	outages []string
}

func (d *deployer) presence() presence {
	switch age := time.Since(d.heard); {
	case d.projects != nil && age <= silence:
		return running
	case d.projects != nil:
		return silent
	case age <= silence, d.published.Seen && age <= bootTime:
		return expected
	}
	return absent
}

// New returns the component.
func New(o Options) *Projects {
	return &Projects{
		o: o, deployer: deployer{heard: time.Now()}, excuses: map[record.ServiceHash]excuse{},
		turnWork: make(chan struct{}, 1), drainWork: make(chan struct{}, 1), excuseWork: make(chan struct{}, 1),
		moveWork: make(chan struct{}, 1), searchWork: make(chan struct{}, 1),
	}
}

// Restore takes what the previous daemon has published. It must be called before the first round ends.
func (p *Projects) Restore(published record.Deployer) {
	p.mu.Lock()
	defer p.mu.Unlock()

	p.deployer = deployer{heard: time.Now(), published: published}
	for _, hash := range published.Excused {
		p.excuses[hash] = excuse{renewed: time.Now(), lastUp: time.Now()}
		wake.Signal(p.excuseWork)
	}
}

// Prepare notes which containers the pods of a round stand for. A new container often has the name of its predecessor.
func (p *Projects) Prepare(round.Inputs, round.Result) {
	p.mu.Lock()
	defer p.mu.Unlock()

	p.prepared = p.o.Containers()
}

// Finish takes the outcome of a round.
func (p *Projects) Finish(snap round.Snapshot) {
	config := p.o.Confirmed().Config

	p.mu.Lock()
	defer p.mu.Unlock()

	p.applied = lastRound{snap, p.prepared}
	p.remember(config, snap.Inputs.Members.Peers)
}

func (p *Projects) lastRound() lastRound {
	p.mu.Lock()
	defer p.mu.Unlock()

	return p.applied
}

// Run serves the deployer until ctx ends. The network must work without it, so a failure is only logged.
func (p *Projects) Run(ctx context.Context) error {
	var tasks sync.WaitGroup
	tasks.Go(func() { repeat(ctx, p.turnWork, p.advanceTurns) })
	tasks.Go(func() { repeat(ctx, p.drainWork, p.advanceDrains) })
	tasks.Go(func() { repeat(ctx, p.excuseWork, p.expireExcuses) })
	tasks.Go(func() { repeat(ctx, p.moveWork, p.advanceMoves) })
	tasks.Go(func() { repeat(ctx, p.searchWork, p.advanceSearches) })

	if err := companion.Serve(ctx, p.o.RunDir, deploy.Program, p.handler()); err != nil {
		p.o.Log.Error("cannot serve poplin-deploy", "error", err)
	}
	tasks.Wait()
	return nil
}

// repeat calls step after a signal, and again after each pause that it returns. With 0, it waits for the next signal.
func repeat(ctx context.Context, work chan struct{}, step func(context.Context) time.Duration) {
	for wake.Wait(ctx, work) {
		for pause := step(ctx); pause > 0 && wake.Wait(ctx, time.After(pause)); {
			pause = step(ctx)
		}
	}
}
