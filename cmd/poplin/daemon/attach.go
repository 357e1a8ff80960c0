package daemon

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
	"github.com/poplin-net/poplin/cmd/poplin/internal/containers"
	"github.com/poplin-net/poplin/cmd/poplin/planner"
	"github.com/poplin-net/poplin/cmd/poplin/report"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/linux"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/reconciler/wake"
	"github.com/poplin-net/poplin/schema"
)

// attachTimeout is how long a plugin waits for a container's network.
const attachTimeout = 20 * time.Second

// AttachContainer implements api.Backend. A container can start while the host boots,
// before the node has its documents or a subnet.
func (d *Daemon) AttachContainer(ctx context.Context, c api.Container) (api.ContainerNetwork, error) {
	ctx, cancel := context.WithTimeout(ctx, attachTimeout)
	defer cancel()

	c.Namespace = containers.Namespace(c.Labels)
	if _, err := containers.HostPorts(c.Ports); err != nil {
		return api.ContainerNetwork{}, err
	}

	var adopted time.Time
	for {
		err := d.allowsEngine(c.Engine)
		if err == nil && adopted.IsZero() {
			if err = d.node.Load().adopt(c); err == nil {
				adopted = time.Now()
				d.kick()
			}
		}
		if err == nil {
			var network api.ContainerNetwork
			if network, err = d.containerNetwork(c.ID, adopted); err == nil {
				defer d.kick() // the addresses are an input, and plan compares with those of the last round
				return network, d.saved.attached.KeepAddresses(c.ID, network)
			}
			if errors.As(err, new(*reconciler.ConflictError)) {
				return api.ContainerNetwork{}, errors.Join(err, d.DetachContainer(c.ID))
			}
		} else if !errors.Is(err, errNotConfigured) && !errors.Is(err, errNoSubnet) {
			return api.ContainerNetwork{}, err
		}
		if !wake.Wait(ctx, time.After(10*time.Millisecond)) {
			return api.ContainerNetwork{}, errors.Join(err, d.DetachContainer(c.ID))
		}
	}
}

// adopt makes a container a pod. The next round binds its network namespace.
func (n *node) adopt(c api.Container) (err error) {
	n.loop.BetweenRounds(func(*reconciler.Engine) {
		snap, name := n.status.snapshot(), n.engines.NameFor(containers.FromPlugin(c))
		if err = (record.Pod{Namespace: name.Namespace, Name: name.Name}).Check(); err != nil {
			return
		}
		if err = n.checkName(c, name); err != nil {
			return
		}
		if err = n.checkPorts(c, name); err != nil {
			return
		}
		for _, ip := range c.IPs {
			if err = checkIP(snap.Result, name, ip); err != nil {
				return
			}
		}
		if c.Inode, err = n.targets.linux.CheckNamespace(c.Netns); err != nil {
			return
		}
		if err = n.checkLinkIsFree(c); err != nil {
			return
		}

		err = n.engines.plugins.Add(c)
		n.setContainerNamespaces(n.engines.Refresh())
	})
	return err
}

// checkLinkIsFree returns an error if a container has an interface with the name of a pod's,
// unless an earlier request for the same container has created it.
func (n *node) checkLinkIsFree(c api.Container) error {
	if before, known := n.saved.attached.Get(c.ID); known && before.Inode == c.Inode {
		return nil
	}

	return n.targets.linux.EnterContainer(c.Netns, func() error {
		if _, err := net.InterfaceByName(compile.PodLink); err == nil {
			return fmt.Errorf("%s already has an interface %s: give the container's other networks other names", c.Netns, compile.PodLink)
		}
		return nil
	})
}

// checkName returns an error if there is another pod with the name of a container's.
func (n *node) checkName(c api.Container, name schema.Name) error {
	if slices.ContainsFunc(n.documents.Current().Config.Pods, func(p *schema.Pod) bool { return p.Meta.Name == name }) {
		return fmt.Errorf("there is a Pod document with the name %s", name)
	}
	for _, other := range n.engines.plugins.Containers() {
		if other.ID != c.ID && other.Engine == c.Engine && other.Name == c.Name && other.Pod.Namespace == c.Namespace {
			return fmt.Errorf("another container is pod %s already", n.engines.NameFor(other))
		}
	}
	return nil
}

// checkPorts returns an error if a container cannot publish its ports. It compares them with the
// containers of this moment: the last round lacks those that start at the same time.
func (n *node) checkPorts(c api.Container, name schema.Name) error {
	if len(c.Ports) == 0 {
		return nil
	}

	config := *n.documents.Current().Config
	pods := slices.Clone(config.PodsOn(n.o.Node))
	for _, other := range n.engines.Refresh() {
		if other.ID != c.ID {
			meta := schema.Meta{Name: other.Pod, Place: schema.Place{File: other.Engine + ":" + other.Name}}
			pods = append(pods, &schema.Pod{Meta: meta, Engine: other.Engine, HostPorts: other.HostPorts})
		}
	}
	config.PodsByNode = map[string][]*schema.Pod{n.o.Node: pods}

	return planner.CheckHostPorts(&config, n.o.Node, name, containers.FromPlugin(c).HostPorts)
}

// checkIP returns an error if a container cannot have an address.
func checkIP(r planner.Result, name schema.Name, ip netip.Addr) error {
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

// DetachContainer implements api.Backend. It deletes the container's link itself, because
// rounds delete nothing while the node waits for its peers.
func (d *Daemon) DetachContainer(id string) (err error) {
	c, known := d.saved.attached.Get(id)
	if !known {
		return nil
	}
	n := d.node.Load()
	if n == nil {
		return errors.Join(d.saved.attached.Remove(id), errNotConfigured)
	}

	// A round that has started would create the link again.
	n.loop.BetweenRounds(func(*reconciler.Engine) {
		netns := n.engines.NameFor(containers.FromPlugin(c))
		if err = d.saved.attached.Remove(id); err == nil {
			err = n.deleteLink(object.NamespaceName(netns.Namespace, netns.Name), c.Inode)
		}
		n.kick()
	})
	return err
}

// deleteLink deletes the link of a pod, if its network namespace is the one with the inode.
func (n *node) deleteLink(netns string, inode uint64) error {
	if bound, exists := n.targets.linux.Namespaces()[netns]; !exists || bound != inode {
		return nil
	}
	return n.targets.linux.Enter(netns, func() error { return linux.DeletePodLink(compile.PodLink) })
}

// LabelsFailed implements api.LabelFailures.
func (d *Daemon) LabelsFailed(id, cause string) {
	if n := d.node.Load(); n != nil {
		n.engines.plugins.LabelsFailed(id, cause)
	}
}

// LabelContainer implements api.Backend. The namespace stays: it is in the pod's name.
func (d *Daemon) LabelContainer(id string, labels map[string]string) error {
	err := d.saved.attached.Update(func(attached map[string]api.Container) {
		if c, known := attached[id]; known {
			all := map[string]string{}
			maps.Copy(all, labels)
			maps.Copy(all, c.Labels)
			c.Labels, c.LabelsFollow = all, false
			attached[id] = c
		}
	})
	d.kick()
	return err
}

// Containers implements api.Backend.
func (d *Daemon) Containers(engine string) ([]api.Container, error) {
	if err := d.allowsEngine(engine); err != nil {
		return nil, err
	}
	if len(d.status.snapshot().Result.Subnets) == 0 {
		return nil, errNoSubnet
	}
	return slices.DeleteFunc(d.saved.attached.List(), func(c api.Container) bool { return c.Engine != engine }), nil
}

// allowsEngine returns an error if containers of an engine cannot join.
func (d *Daemon) allowsEngine(engine string) error {
	current := d.documents.Current()
	if current == nil || d.node.Load() == nil {
		return errNotConfigured
	}
	if !slices.Contains(current.Config.Cluster.RuntimePods, engine) {
		return fmt.Errorf("the Cluster does not allow containers to join: add %s to its spec.runtimePods", engine)
	}
	if !slices.Contains(confirmedCluster(current).RuntimePods, engine) {
		return fmt.Errorf("containers of %s can join when revision %s is confirmed; see `poplin status`", engine, current.ID)
	}
	return nil
}

// ContainerNetwork implements api.Backend.
func (d *Daemon) ContainerNetwork(id string) (api.ContainerNetwork, error) {
	return d.containerNetwork(id, time.Time{})
}

// containerNetwork returns the network of a container if a round that started after since
// has connected it.
func (d *Daemon) containerNetwork(id string, since time.Time) (api.ContainerNetwork, error) {
	if _, known := d.saved.attached.Get(id); !known {
		return api.ContainerNetwork{}, &api.UnknownError{Message: "the daemon does not know the container " + id}
	}
	n := d.node.Load()
	if n == nil {
		return api.ContainerNetwork{}, errNotConfigured
	}

	list := attachedOnly(n.engines.Last())
	i := slices.IndexFunc(list, func(c containers.Container) bool { return c.ID == id })
	if i < 0 {
		return api.ContainerNetwork{}, fmt.Errorf("the network namespace of container %s is gone", id)
	}

	snap, name, netns := d.status.snapshot(), list[i].Pod, list[i].NetnsName()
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
	return network, n.targets.linux.Enter(netns, func() error { return hasAddresses(network.Addresses) })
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
func attachProblem(snap report.Snapshot, name schema.Name) error {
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
