package containers

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/linux"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/reconciler/services"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/wake"
)

// attachTimeout is how long a plugin waits for a container's network.
const attachTimeout = 20 * time.Second

var (
	errNotConfigured = errors.New("the node is not configured yet")
	errNoSubnet      = errors.New("the node has no subnet yet; `poplin status` says why")
)

// Attacher answers the requests of the plugins of podman and CNI. It exists from the start of the daemon.
type Attacher struct {
	Attached *Attached
	// Current and Engines return nil until the node has a revision.
	Current func() *revision.Revision
	Engines func() *Engines

	LastRound func() round.Snapshot
	// Kick requests a round.
	Kick func()
	// BetweenRounds calls a function while no round runs. It needs a revision.
	BetweenRounds func(func())
}

// Attach connects a container, and returns its network. A container can start while the host boots,
// before the node has its documents or a subnet.
func (a *Attacher) Attach(ctx context.Context, c api.Attachment) (api.ContainerNetwork, error) {
	ctx, cancel := context.WithTimeout(ctx, attachTimeout)
	defer cancel()

	c.Namespace = Namespace(c.Labels)
	if _, err := HostPorts(c.Ports); err != nil {
		return api.ContainerNetwork{}, err
	}

	var adopted time.Time
	for {
		err := a.allowsEngine(c.Engine)
		if err == nil && adopted.IsZero() {
			if err = a.adopt(c); err == nil {
				adopted = time.Now()
				a.Kick()
			}
		}
		if err == nil {
			var network api.ContainerNetwork
			if network, err = a.containerNetwork(c.ID, adopted); err == nil {
				defer a.Kick() // the addresses are an input, and plan compares with those of the last round
				return network, a.Attached.KeepAddresses(c.ID, network)
			}
			if errors.As(err, new(*reconciler.ConflictError)) {
				return api.ContainerNetwork{}, errors.Join(err, a.Detach(c.ID))
			}
		} else if !errors.Is(err, errNotConfigured) && !errors.Is(err, errNoSubnet) {
			return api.ContainerNetwork{}, err
		}
		if !wake.Wait(ctx, time.After(10*time.Millisecond)) {
			return api.ContainerNetwork{}, errors.Join(err, a.Detach(c.ID))
		}
	}
}

// adopt makes a container a pod. The next round binds its network namespace.
func (a *Attacher) adopt(c api.Attachment) (err error) {
	engines := a.Engines()
	a.BetweenRounds(func() {
		snap, name := a.LastRound(), engines.NameFor(FromPlugin(c))
		if err = (record.Pod{Namespace: name.Namespace, Name: name.Name}).Check(); err != nil {
			return
		}
		if err = a.checkName(c, name); err != nil {
			return
		}
		if err = a.checkPorts(c, name); err != nil {
			return
		}
		for _, ip := range c.IPs {
			if err = checkIP(snap.Result, name, ip); err != nil {
				return
			}
		}
		if c.Inode, err = engines.o.Linux.CheckNamespace(c.Netns); err != nil {
			return
		}
		if err = a.checkLinkIsFree(c); err != nil {
			return
		}

		err = engines.plugins.Add(c)
		engines.Refresh()
		engines.Bind()
	})
	return err
}

// checkLinkIsFree returns an error if a container has an interface with the name of a pod's,
// unless an earlier request for the same container has created it.
func (a *Attacher) checkLinkIsFree(c api.Attachment) error {
	if before, known := a.Attached.Get(c.ID); known && before.Inode == c.Inode {
		return nil
	}

	return a.Engines().o.Linux.EnterContainer(c.Netns, func() error {
		if _, err := net.InterfaceByName(compile.PodLink); err == nil {
			return fmt.Errorf("%s already has an interface %s: give the container's other networks other names", c.Netns, compile.PodLink)
		}
		return nil
	})
}

// checkName returns an error if there is another pod with the name of a container's.
func (a *Attacher) checkName(c api.Attachment, name schema.Name) error {
	if slices.ContainsFunc(a.Current().Config.Pods, func(p *schema.Pod) bool { return p.Meta.Name == name }) {
		return fmt.Errorf("there is a Pod document with the name %s", name)
	}
	for _, other := range a.Engines().plugins.Containers() {
		if other.ID != c.ID && other.Engine == c.Engine && other.ContainerName == c.Name && other.Namespace == c.Namespace {
			return fmt.Errorf("another container is pod %s already", a.Engines().NameFor(other))
		}
	}
	return nil
}

// checkPorts returns an error if a container cannot publish its ports. It compares them with the
// containers of this moment: the last round lacks those that start at the same time.
func (a *Attacher) checkPorts(c api.Attachment, name schema.Name) error {
	if len(c.Ports) == 0 {
		return nil
	}

	config, node := *a.Current().Config, a.Engines().o.Node
	in := a.LastRound().Inputs
	in.Node = node
	in.Revision = &revision.Revision{Config: &schema.Config{Cluster: config.Cluster, Subnets: config.Subnets, Pods: config.PodsOn(node)}}
	in.Members.Peers = nil
	in.Containers = nil
	for _, other := range a.Engines().Refresh() {
		if other.ID != c.ID {
			in.Containers = append(in.Containers, other)
		}
	}

	config.PodsByNode = map[string][]*schema.Pod{node: new(Pods).AddTo(in).Revision.Config.PodsOn(node)}
	return services.CheckHostPorts(&config, node, name, FromPlugin(c).HostPorts)
}

// checkIP returns an error if a container cannot have an address.
func checkIP(r round.Result, name schema.Name, ip netip.Addr) error {
	if len(r.Subnets) == 0 {
		return errNoSubnet
	}
	if !slices.ContainsFunc(r.Subnets, func(s compile.Subnet) bool { return !s.Docker && s.Assignable(ip) }) {
		return fmt.Errorf("%s is not an address for pods of this node", ip)
	}
	for other, addresses := range r.PodAddresses {
		if other != name && slices.Contains(addresses, ip) {
			return fmt.Errorf("pod %s has the address %s", other, ip)
		}
	}
	return nil
}

// Detach disconnects a container. It deletes the container's link itself, because
// rounds delete nothing while the node waits for its peers.
func (a *Attacher) Detach(id string) (err error) {
	c, known := a.Attached.Get(id)
	if !known {
		return nil
	}
	engines := a.Engines()
	if engines == nil {
		return errors.Join(a.Attached.Remove(id), errNotConfigured)
	}

	// A round that has started would create the link again.
	a.BetweenRounds(func() {
		netns := engines.NameFor(FromPlugin(c))
		if err = a.Attached.Remove(id); err == nil {
			err = a.deleteLink(object.NamespaceName(netns.Namespace, netns.Name), c.Inode)
		}
		a.Kick()
	})
	return err
}

// deleteLink deletes the link of a pod, if its network namespace is the one with the inode.
func (a *Attacher) deleteLink(netns string, inode uint64) error {
	host := a.Engines().o.Linux
	if bound, exists := host.Namespaces()[netns]; !exists || bound != inode {
		return nil
	}
	return host.Enter(netns, func() error { return linux.DeletePodLink(compile.PodLink) })
}

// LabelsFailed records why the labels of a container are missing.
func (a *Attacher) LabelsFailed(id, cause string) {
	if engines := a.Engines(); engines != nil {
		engines.plugins.LabelsFailed(id, cause)
	}
}

// Label adds the labels of a container. The namespace stays: it is in the pod's name.
func (a *Attacher) Label(id string, labels map[string]string) error {
	err := a.Attached.Update(func(attached map[string]api.Attachment) {
		if c, known := attached[id]; known {
			all := map[string]string{}
			maps.Copy(all, labels)
			maps.Copy(all, c.Labels)
			c.Labels, c.LabelsFollow = all, false
			attached[id] = c
		}
	})
	a.Kick()
	return err
}

// List returns the attached containers of an engine.
func (a *Attacher) List(engine string) ([]api.Attachment, error) {
	if err := a.allowsEngine(engine); err != nil {
		return nil, err
	}
	if len(a.LastRound().Result.Subnets) == 0 {
		return nil, errNoSubnet
	}
	return slices.DeleteFunc(a.Attached.List(), func(c api.Attachment) bool { return c.Engine != engine }), nil
}

// allowsEngine returns an error if containers of an engine cannot join.
func (a *Attacher) allowsEngine(engine string) error {
	current := a.Current()
	if current == nil || a.Engines() == nil {
		return errNotConfigured
	}
	if !slices.Contains(current.Config.Cluster.RuntimePods, engine) {
		return fmt.Errorf("the Cluster does not allow containers to join: add %s to its spec.runtimePods", engine)
	}
	if current.Fallback != nil && !slices.Contains(current.Fallback.Cluster.RuntimePods, engine) {
		return fmt.Errorf("containers of %s can join when revision %s is confirmed; see `poplin status`", engine, current.ID)
	}
	return nil
}

// Network returns the network of an attached container.
func (a *Attacher) Network(id string) (api.ContainerNetwork, error) {
	return a.containerNetwork(id, time.Time{})
}

// containerNetwork returns the network of a container if a round that started after since
// has connected it.
func (a *Attacher) containerNetwork(id string, since time.Time) (api.ContainerNetwork, error) {
	if _, known := a.Attached.Get(id); !known {
		return api.ContainerNetwork{}, &api.UnknownError{Message: "the daemon does not know the container " + id}
	}
	engines := a.Engines()
	if engines == nil {
		return api.ContainerNetwork{}, errNotConfigured
	}

	list := attachedOnly(engines.Last())
	i := slices.IndexFunc(list, func(c round.Container) bool { return c.ID == id })
	if i < 0 {
		return api.ContainerNetwork{}, fmt.Errorf("the network namespace of container %s is gone", id)
	}

	snap, name, netns := a.LastRound(), list[i].PodName(), list[i].NetnsName()
	group := snap.LastRound.Desired.State.Group("pod " + name.String())
	if group == nil || snap.LastRound.Started.Before(since) {
		return api.ContainerNetwork{}, attachProblem(snap, name)
	}
	for _, c := range snap.LastRound.Conflicts {
		if c.Key == (object.Namespace{Name: netns}) {
			return api.ContainerNetwork{}, &reconciler.ConflictError{Conflict: c}
		}
	}

	network := networkIn(group, path.Join("pods", netns, "resolv.conf"))
	// Errors of the round can be about other objects, so look at the link itself.
	return network, engines.o.Linux.Enter(netns, func() error { return hasAddresses(network.Addresses) })
}

// hasAddresses returns an error unless the container, in whose network namespace it runs,
// has the addresses.
func hasAddresses(want []netip.Prefix) error {
	link, err := net.InterfaceByName(compile.PodLink)
	if err != nil {
		return err
	}
	have, err := link.Addrs()
	for _, p := range want {
		if !slices.ContainsFunc(have, func(a net.Addr) bool { return a.String() == p.String() }) {
			return errors.Join(err, fmt.Errorf("%s does not have the address %s yet", link.Name, p))
		}
	}
	return err
}

// attachProblem says why a pod has no network.
func attachProblem(snap round.Snapshot, name schema.Name) error {
	if len(snap.Result.Subnets) == 0 {
		return errNoSubnet
	}
	for _, p := range snap.Result.Problems {
		if p.Subject == "pod "+name.String() {
			return errors.New(p.What + ": " + p.Remedy)
		}
	}
	return fmt.Errorf("pod %s has no network yet; see `poplin status`", name)
}

// networkIn reads the network of a pod from its desired objects.
func networkIn(pod *reconciler.Group, resolvConf string) api.ContainerNetwork {
	var out api.ContainerNetwork
	for _, o := range pod.Objects {
		switch o := o.(type) {
		case object.Link:
			if o.Netns != "" {
				out.MAC, out.MTU = o.MAC.String(), o.MTU
			}
		case object.Address:
			out.Addresses = append(out.Addresses, o.Prefix)
		case object.Route:
			if o.Destination.Bits() == 0 {
				out.Gateways = append(out.Gateways, o.Gateway)
			}
		case object.File:
			if strings.HasSuffix(o.Path, resolvConf) {
				out.ResolvConf = o.Content
			}
		}
	}
	return out
}
