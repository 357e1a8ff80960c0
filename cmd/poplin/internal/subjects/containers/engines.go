package containers

import (
	"log/slog"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/contract"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/linux"
	"github.com/poplin-net/poplin/schema"
)

// Options configure Engines.
type Options struct {
	Node, RunDir string
	Attached     *Attached
	Docker       *Docker
	// Addresses are those that pods had when the daemon last ran.
	Addresses map[schema.Name][]netip.Addr
	Linux     *linux.Target
	Log       *slog.Logger
}

// Engines follows the containers of all engines for the rounds of a node.
type Engines struct {
	*Set
	o       Options
	plugins *Plugins
	ports   *Ports
}

// NewEngines returns the attached containers and those of Docker.
func NewEngines(o Options) *Engines {
	plugins := NewPlugins(o.Attached, o.Linux.Inodes, o.RunDir, o.Log)
	return &Engines{Set: NewSet(o.Node, o.Addresses, plugins, o.Docker), o: o, plugins: plugins, ports: NewPorts()}
}

// AddTo adds the running containers to inputs, with all their labels. It returns the inodes of the network
// namespaces of pods and containers, by name.
func (e *Engines) AddTo(in *round.Inputs) (namespaces map[string]uint64) {
	namespaces = e.o.Linux.Namespaces()
	all := e.Refresh()
	e.ports.AddTo(in, all)
	in.Containers = append(in.Containers, all...)

	for _, c := range all {
		// An attached container stays ready while its namespace is bound again.
		netns := c.NetnsName()
		rebinding := in.PodsUp[netns] && namespaces[netns] == 0
		if c.Inode != 0 && (c.Engine == schema.Docker || rebinding) {
			namespaces[netns] = c.Inode
		}
	}
	return namespaces
}

// Bind tells the target which namespaces to bind instead of creating them: those of the last Refresh.
func (e *Engines) Bind() {
	namespaces := map[string]linux.ContainerNamespace{}
	for _, c := range attachedOnly(e.Last()) {
		namespaces[c.NetnsName()] = linux.ContainerNamespace{Path: c.Netns, Inode: c.Inode}
	}
	e.o.Linux.SetContainerNamespaces(namespaces)
}

// Enter runs fn in the network namespace of a pod or container.
func (e *Engines) Enter(netns string, fn func() error) error {
	for _, c := range e.Last() {
		if c.Engine == schema.Docker && c.NetnsName() == netns {
			return linux.EnterPath(c.Netns, fn)
		}
	}
	return e.o.Linux.Enter(netns, fn)
}

// attachedOnly returns the containers that Poplin connects, and not Docker.
func attachedOnly(all []round.Container) []round.Container {
	return slices.DeleteFunc(slices.Clone(all), isOfDocker)
}

func isOfDocker(c round.Container) bool { return c.Engine == schema.Docker }

// Components returns the parts that follow the engines beside the rounds.
func (e *Engines) Components(docker *DockerNetwork, absences *Absences, kick func()) []contract.Component {
	plugins := NewPluginWatcher(e, kick)
	listeners := &Listeners{Containers: e.Last, Enter: e.Enter}
	networks := &OtherNetworks{Engines: e}

	return []contract.Component{
		{Run: e.Run, Problems: func(round.Snapshot) []record.Problem { return e.Problems() }},
		{Prepare: docker.Prepare, Finish: docker.Finish, Problems: docker.Problems, Costly: true},
		{Prepare: absences.Prepare},
		{Run: plugins.Run, Prepare: plugins.Prepare, Problems: plugins.Problems, Costly: true},
		{Problems: listeners.Problems, Costly: true},
		{Problems: networks.Problems, Costly: true, Describe: networks.Describe},
	}
}
