package round

import (
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

// Container is a running container of this node that can be a pod. The source of its engine creates it, and
// rounds take it as an input. `poplin state` prints the fields that have a JSON key.
type Container struct {
	// Pod is the pod that the container stands for. A source sets no Name; the set of all engines' containers assigns it.
	// Without Addresses, Poplin selects them. A source reports all Labels. Before a round computes, they are
	// reduced to those that its revision needs, and Digests stands for the others.
	record.Pod
	Ports []schema.ContainerPort // on which it should listen; empty: those that Services use
	// HostPorts are the ports that Poplin publishes for it.
	HostPorts []schema.HostPort
	Health    string // as the engine reports it; "" if it does not check
	// LabelsPending says that the engine has not reported the labels yet.
	LabelsPending bool `json:",omitempty"`

	// The fields below are empty in inputs that come from `poplin state`, so Compute must not read them.

	ID            string `json:"-"` // unique within the engine
	ContainerName string `json:"-"` // as the engine shows it; Name is that of the pod
	Netns         string `json:"-"` // path of its network namespace
	Inode         uint64 `json:"-"` // of that namespace; 0 if it is gone

	// Only containers of Docker have these; see compile.DockerPort.
	Endpoint      string            `json:"-"` // changes whenever the container is connected
	MAC           object.MAC        `json:"-"`
	Published     []schema.HostPort `json:"-"`
	OtherNetworks bool              `json:"-"`
}

// PodName returns the namespace and the name of the container's pod.
func (c Container) PodName() schema.Name { return schema.Name{Namespace: c.Namespace, Name: c.Name} }

// NetnsName returns the name under which the targets and probes know the container's network namespace.
func (c Container) NetnsName() string { return object.NamespaceName(c.Namespace, c.Name) }

// container returns the container that is a pod of this node, or the zero value.
func (in Inputs) container(pod schema.Name) Container {
	for i := range in.Containers { // by index, because containers are large, and each pod searches them
		if c := &in.Containers[i]; c.Name == pod.Name && c.Namespace == pod.Namespace {
			return *c
		}
	}
	return Container{}
}

// EngineHealth returns why the engine of a container considers it not ready, or "".
func (in Inputs) EngineHealth(pod schema.Name) string {
	if c := in.container(pod); c.Health != "" && c.Health != "healthy" {
		return c.Engine + " reports that it is " + c.Health
	}
	return ""
}
