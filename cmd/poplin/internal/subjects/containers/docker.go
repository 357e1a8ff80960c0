package containers

import (
	"context"
	"log/slog"
	"net/netip"
	"os"
	"reflect"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/docker"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
	"github.com/poplin-net/poplin/schema/wake"
)

// Docker is the Source of the containers on Docker's network. Docker starts a container without
// asking Poplin, so the source also tells the DNS server who sent a query, ahead of the next round.
type Docker struct {
	client dockerClient
	router *router
	wake   chan struct{}
	first  sync.Once
	boot   sync.Once

	deployerDir string // the state directory of poplin-deploy

	mu       sync.Mutex
	settings DockerSettings
	senders  map[netip.Addr]sender // by the addresses on all networks
	renewed  chan struct{}         // closed when senders is replaced
	routing  []record.Problem
}

// sender is a container, as far as the DNS server needs to know it.
type sender struct {
	namespace string // "" if it is no pod
	netns     string
	inode     uint64 // that netns had while the container ran
	labels    map[string]string
}

// ended reports whether the container is gone, although no event has said so. Docker gives its address
// to the next container at once, also while it starts and answers no request.
func (s sender) ended() bool { return s.netns != "" && (s.inode == 0 || s.inode != inodeOf(s.netns)) }

// inodeOf returns the inode of a network namespace, or 0 if there is none.
func inodeOf(netns string) uint64 {
	var file unix.Stat_t
	_ = unix.Stat(netns, &file)
	return file.Ino
}

// dockerClient is implemented by docker.Client.
type dockerClient interface {
	Run(ctx context.Context) error
	SetNetwork(n *docker.Network)
	WaitForList(limit time.Duration)
	Connected() []docker.Container
	Absent(ctx context.Context) ([]docker.Absent, error)
	Problem() record.Problem
	Failures() []record.Problem
	Stopped() bool
}

// DockerSettings say what the containers of Docker get.
type DockerSettings struct {
	Network *docker.Network // nil: no container is a pod
	// Ranges are the addresses of the cluster, which containers must reach through Network.
	Ranges []netip.Prefix
	Egress EgressPolicies
}

// NewDocker returns the source for the Docker daemon at a socket. It calls changed after a change.
func NewDocker(socket string, log *slog.Logger, changed func()) *Docker {
	d := newDocker(newRouter())
	d.client = docker.New(socket, log, func() {
		wake.Signal(d.wake)
		changed()
	})
	return d
}

func newDocker(r *router) *Docker {
	return &Docker{router: r, deployerDir: deploy.StateDir, wake: make(chan struct{}, 1), renewed: make(chan struct{})}
}

// firstList is how long AwaitFirstList waits.
const firstList = 2 * time.Second

// AwaitFirstList waits for the containers on a network the first time that it is called. Otherwise
// other nodes would lose endpoints while the daemon restarts. It changes nothing in Docker.
func (d *Docker) AwaitFirstList(network string) {
	d.first.Do(func() {
		d.client.SetNetwork(&docker.Network{Name: network})
		d.client.WaitForList(firstList)
	})
}

// NoteBoot cancels the wait of AwaitFirstList if the first observed state has no link, as after a boot. Docker starts
// after the daemon then, and other nodes would use the endpoints of the previous boot meanwhile.
func (d *Docker) NoteBoot(observed reconciler.State) {
	d.boot.Do(func() {
		if observed.Only(func(o reconciler.Object) bool { return o.Kind() == reconciler.KindLink }).Len() == 0 {
			d.first.Do(func() {})
		}
	})
}

// Configure replaces the settings.
func (d *Docker) Configure(s DockerSettings) {
	d.client.SetNetwork(s.Network)

	d.mu.Lock()
	defer d.mu.Unlock()
	if !reflect.DeepEqual(s, d.settings) {
		d.settings = s
		wake.Signal(d.wake)
	}
}

// routeRetry is the interval in which routes that failed are set again.
const routeRetry = 5 * time.Second

// Run implements Source.
func (d *Docker) Run(ctx context.Context) error {
	var group errgroup.Group
	group.Go(func() error { return d.client.Run(ctx) })

	var retry <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return group.Wait()
		case <-d.wake:
		case <-retry:
		}

		if !d.admit() {
			retry = time.After(routeRetry)
		}
	}
}

// admit gives new containers their routes, and only then lets their queries pass: a connection
// follows the reply. It reports whether all routes are set.
func (d *Docker) admit() bool {
	d.mu.Lock()
	settings, before := d.settings, d.senders
	d.mu.Unlock()

	all := d.client.Connected()
	problems := d.router.update(all, settings)

	senders := map[netip.Addr]sender{}
	for _, c := range all {
		s := sender{netns: c.Netns, inode: inodeOf(c.Netns), labels: c.Labels}
		if len(c.Addresses) > 0 {
			s.namespace = Namespace(c.Labels)
		}

		for _, e := range c.Endpoints {
			for _, a := range e.Addresses {
				if last := before[a]; last.netns == c.Netns && last.inode != 0 {
					s.inode = last.inode
				}
				if other, taken := senders[a]; !taken || other.ended() {
					senders[a] = s
				}
			}
		}
	}

	d.mu.Lock()
	defer d.mu.Unlock()
	close(d.renewed)
	d.senders, d.renewed, d.routing = senders, make(chan struct{}), problems
	return len(problems) == 0
}

// Identify implements dns.Identifier. A container with several networks sends its first query from
// another one, whose addresses are not allowed.
func (d *Docker) Identify(client netip.Addr, allowed bool) (namespace string, pending <-chan struct{}) {
	d.mu.Lock()
	network, renewed := d.settings.Network, d.renewed
	s, known := d.senders[client]
	d.mu.Unlock()

	switch {
	case network == nil:
	case known && !s.ended():
		return s.namespace, nil
	case !allowed, view.Owns(network.Subnets, client) && !slices.Contains(network.Gateways, client):
		return "", renewed
	}
	return "", nil
}

// Containers implements Source.
func (d *Docker) Containers() []round.Container {
	var out []round.Container
	for _, c := range d.client.Connected() {
		if len(c.Addresses) == 0 {
			continue
		}

		// Such a container has the labels of its service, but is a shell or a job. Compose publishes no ports for it either.
		if c.Labels[composeOneOff] == "True" {
			c.Health = "a one-off container of `docker compose run`"
		}

		own := lists.First(c.Endpoints, func(e docker.Endpoint) bool { return slices.Equal(e.Addresses, c.Addresses) })

		out = append(out, round.Container{
			Pod: record.Pod{Namespace: Namespace(c.Labels), Engine: schema.Docker, Addresses: c.Addresses, Labels: c.Labels},
			ID:  c.ID, ContainerName: c.Name, Health: c.Health, Netns: c.Netns, Inode: inodeOf(c.Netns),
			Endpoint: own.ID, MAC: own.MAC, Published: c.Published, OtherNetworks: len(c.Endpoints) > 1,
		})
	}
	return out
}

// Problems implements Source.
func (d *Docker) Problems() []record.Problem {
	d.mu.Lock()
	network, routing := d.settings.Network, d.routing
	d.mu.Unlock()

	out := slices.Clone(d.client.Failures())
	if network != nil && d.client.Stopped() {
		out = append(out, withoutDocker(network)...)
		out = append(out, onlyRootlessDocker(os.DirFS("/run"))...)
	}
	if p := d.client.Problem(); p.What != "" {
		out = append(out, record.Problem{Code: "docker-network", Subject: "docker", What: p.What, Remedy: p.Remedy})
	}
	return append(out, routing...)
}
