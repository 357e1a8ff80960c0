// Package contract says what the daemon and its part of a subject give each other.
//
// A part has two phases. The daemon opens it at its start, when there may be no documents. It connects it
// to the rounds and to gossip once there is a revision.
package contract

import (
	"context"
	"log/slog"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/explain"
	"github.com/poplin-net/poplin/cmd/poplin/internal/health/metrics"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/hostfit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round/questions"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/overlay/membership"
	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/nft"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
)

// Subject is an entry of the daemon's list.
type Subject struct {
	Layer Layer
	// Open returns the subject's part of a process. It changes nothing, because a plan without a daemon calls it too.
	Open func(Process) Part

	// The functions below are for `poplin cleanup`, after the data plane is gone. Each may be nil.

	// RemoveRules takes the subject's rules out of the kernel. If it fails, all files stay.
	RemoveRules func() error
	// Cleanup stops the subject's programs, and removes its files from the run directory.
	Cleanup func(ctx context.Context, runDir string) error
}

// Layer places the components of a subject among those of the daemon. Rounds call components in that order, and status
// lists their problems in it, so causes come first.
type Layer int

// The layers.
const (
	Host      Layer = iota // after the checks of the host, and before the overlay
	Rules                  // after the node's own rules, and before the Services
	Workloads              // after the Services, and before the alerts
)

// Process is what exists from the start of the daemon.
type Process struct {
	Node, StateDir, RunDir, ConfigDir string
	// IsFounder says that the node may start a new cluster without the others.
	IsFounder bool
	Spool     *durable.Spool
	Log       *slog.Logger

	// The fields below are nil in a plan without a daemon, which calls only Part.AddFacts and Part.AddSavedInputs.
	Documents *revision.Follower
	// Servers returns the servers that the node must keep reaching, and Verdict what it says about a probation.
	Servers func() []hostfit.Server
	Verdict func() record.Verdict
}

// Part is a subject in one process. Each function but Connect may be nil.
type Part struct {
	// Run works until the context ends, also without a revision. An error stops the daemon.
	Run func(context.Context) error
	// Once replaces Run and Connect in `poplin run --once`, and Close follows after its rounds.
	Once  func(context.Context) error
	Close func()

	// AddFacts adds what the subject's guards must know about the host, to judge a revision. facts has the protected servers.
	AddFacts func(ctx context.Context, facts *hostfit.Facts, c *schema.Config, purpose Purpose)
	// AddSavedInputs replaces Connected.AddInputs in a plan without a daemon. It adds what the last daemon has left.
	AddSavedInputs func(*round.Inputs)

	Connect func(Node) Connected
}

// Purpose says why facts are read.
type Purpose int

// The purposes.
const (
	// ForDecision is the admission of a revision. A subject may keep what it has found while that is held back.
	ForDecision Purpose = iota
	// ForPlan is the plan for a revision. It must leave no trace.
	ForPlan
	// ForState is `poplin state`. The revision is the running one, and the facts must serve plans for any later one.
	ForState
)

// Node is what exists once there is a revision. Any goroutine may call its functions, and none waits for a round.
type Node struct {
	LastRound func() round.Snapshot
	// Kick requests a round.
	Kick    func()
	NFT     *nft.Target
	Metrics *metrics.Metrics

	Members func() peerlist.Snapshot
	Ask     questions.Transport
	// AnnounceDeployer publishes a part of this node's record without a round.
	AnnounceDeployer func(record.Deployer)
	// HasHostFault reports whether a node knows why it loses the packets of pods.
	HasHostFault func(node string) bool

	Containers Containers
	// ServedView is Connected.ServedView of the subject that has one.
	ServedView func() view.View
}

// Containers is what a node knows about its containers.
type Containers struct {
	DockerSocket string
	// Last returns those of the current round, and Enter runs a function in the network namespace of one.
	Last  func() []round.Container
	Enter func(netns string, fn func() error) error
	// Probed has the last results of the probes. A new reason for the same result causes no round.
	Probed func() map[schema.Name]view.Readiness
	// Reprobe forgets them for a pod whose program has ended.
	Reprobe func(schema.Name)
	// Absent returns those that a Service selects, but that are no pods.
	Absent func(context.Context, *schema.Service) ([]api.AbsentContainer, error)
	// Obstacle says why no container may be replaced now, or is "".
	Obstacle func() string
}

// Connected is what a subject adds to a node. Each field may be nil.
type Connected struct {
	Components []Component

	// The functions below take part in rounds.

	// AddInputs adds to the inputs of a round or a plan. A plan may call it during a round.
	AddInputs func(*round.Inputs)
	// PreparePods follows the Prepare of all components. It also gets the inodes of the network namespaces of pods, by name.
	PreparePods func(in round.Inputs, result round.Result, namespaces map[string]uint64)
	// Publish adds to what the node tells its peers. Restore gets what the previous daemon told them, before the first round ends.
	Publish func(*membership.Announcement, round.Inputs)
	Restore func(record.Info)
	// ServedView returns the view by which the subject's programs send requests, or an empty one while they change it.
	ServedView func() view.View

	// The functions below take part in the answers to people.

	// AddToPlan adds what only running nodes know.
	AddToPlan func(context.Context, *api.Plan, Change)
	// CheckPacket gives the subject's verdict to `poplin explain packet`.
	CheckPacket explain.Check
	// AddToService adds to `poplin explain service`.
	AddToService func(context.Context, *api.ServiceExplanation)
	// ReviseProblems may change the problems of all parts, before they are ranked.
	ReviseProblems func([]record.Problem, round.Snapshot)
	// Refresh reads counters before a scrape of the metrics.
	Refresh func(context.Context)
	// RetryCertificates implements the method of api.Backend.
	RetryCertificates func(names []string) error
}

// Change has the revisions of a plan.
type Change struct {
	// Before is the running revision, and After the planned one as parsed.
	Before, After *schema.Config
	// WithContainers is After with the containers of all nodes among its pods.
	WithContainers *schema.Config
}
