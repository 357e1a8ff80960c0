package containers

import (
	"fmt"
	"slices"
	"sync"

	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/sockets"
	"github.com/poplin-net/poplin/schema"
)

// unreachable begins each result of ListenerFault.
const unreachable = "Services cannot reach it"

// EnterFunc runs a function in the network namespace of a pod.
type EnterFunc func(netns string, fn func() error) error

// Listeners finds healthy containers that refuse the connections of their Services. A health check runs inside of its container,
// so it also passes if the server listens on loopback, or on another port.
type Listeners struct {
	Containers func() []round.Container
	Enter      EnterFunc

	mu        sync.Mutex
	config    *schema.Config
	targetsOf func(record.Pod) []schema.ContainerPort
	// verified has the target ports that have passed, by Container.Endpoint. They are not checked again, because the kernel
	// searches the connections of the whole host to list the sockets of one container.
	verified map[string][]schema.ContainerPort
}

// Problems reports such containers.
func (l *Listeners) Problems(snap round.Snapshot) (out []record.Problem) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if config := snap.Inputs.Revision.Config; config != l.config {
		l.config = config
		l.targetsOf = round.TargetPorts(config, snap.Inputs.Node)
	}

	before := l.verified
	l.verified = map[string][]schema.ContainerPort{}

	for _, c := range l.Containers() {
		if c.Health != "healthy" {
			continue
		}

		targets := l.targetsOf(c.Pod)
		if slices.Equal(targets, before[c.Endpoint]) {
			l.verified[c.Endpoint] = targets
			continue
		}

		table, err := Sockets(c, l.Enter)
		if err != nil {
			continue // it has just ended
		}

		fault := ListenerFault(c, table, targets)
		if fault == "" {
			l.verified[c.Endpoint] = targets
			continue
		}

		out = append(out, record.Problem{
			Code: "container-not-listening", Subject: "container " + c.ContainerName,
			What:   fmt.Sprintf("container %s passes its health check, but %s", c.ContainerName, fault),
			Remedy: "correct the address of the server, or the targetPort or selector of the Service",
		})
	}
	return out
}

// Sockets lists the TCP sockets of a container.
func Sockets(c round.Container, enter EnterFunc) (table []sockets.Socket, err error) {
	err = enter(c.NetnsName(), func() (err error) {
		table, err = sockets.Read(schema.TCP)
		return err
	})
	return table, err
}

// ListenerFault returns why Services cannot reach a container at their target ports, or "".
// A port without any listener may be unused, so it is a fault only if no other port works.
func ListenerFault(c round.Container, table []sockets.Socket, targets []schema.ContainerPort) string {
	serves := func(s sockets.Socket) bool {
		return s.Local.Addr().IsUnspecified() || slices.Contains(c.Addresses, s.Local.Addr())
	}

	servesAny := false
	for _, target := range targets {
		listeners := slices.DeleteFunc(slices.Clone(table), func(s sockets.Socket) bool {
			return s.State != sockets.Listen || s.Local.Port() != target.Port
		})

		if slices.ContainsFunc(listeners, serves) {
			servesAny = true
		} else if len(listeners) > 0 {
			return fmt.Sprintf("%s, because it listens on %s; make it listen on 0.0.0.0:%d", unreachable, listeners[0].Local, target.Port)
		}
	}

	if servesAny || len(targets) == 0 {
		return ""
	}
	return fmt.Sprintf("%s, because nothing listens on TCP port %d; correct the targetPort, or make it listen on 0.0.0.0:%[2]d",
		unreachable, targets[0].Port)
}
