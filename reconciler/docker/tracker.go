package docker

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema/healthcheck"
	"github.com/poplin-net/poplin/schema/text"
)

// tracker has what events, lists and inspections say about the running containers. It sends no requests.
type tracker struct {
	network    string
	containers map[string]*tracked // by ID
	// newer are the containers with an event since the last list was requested.
	newer map[string]bool
}

// tracked is a running container.
type tracked struct {
	details         // of the last inspection; only ID before the first
	listed  summary // empty until a list has had it

	outdated   bool // it has to be inspected
	inspecting bool
	failure    error // of the last inspection

	// stoppingUntil is set by a stop signal. A container that runs longer has survived the signal.
	stoppingUntil time.Time
}

func newTracker(network string) *tracker {
	return &tracker{network: network, containers: map[string]*tracked{}, newer: map[string]bool{}}
}

// outdate marks a container for inspection, and adds it if it is new.
func (t *tracker) outdate(id string) *tracked {
	c := t.containers[id]
	if c == nil {
		c = &tracked{details: details{Container: Container{ID: id}}}
		t.containers[id] = c
	}
	c.outdated = true
	return c
}

// applyEvent applies an event. Those that occur while Docker shuts down outdate nothing: a request
// would make systemd start Docker again.
func (t *tracker) applyEvent(e event, grace time.Duration) {
	id := e.container()
	if id == "" {
		return
	}
	t.newer[id] = true

	c := t.containers[id]
	health, isHealth := strings.CutPrefix(e.Action, "health_status: ")
	switch {
	case e.Action == "start" || e.Action == "connect" || e.Action == "unpause" || e.Action == "rename":
		t.outdate(id)
		return
	case c == nil:
		return
	case isHealth:
		c.Health = health
		c.dockerHealth = ""
	case e.Action == "kill":
		// Stop new connections while the container finishes. Other signals reload it, for example.
		number, _ := strconv.Atoi(e.Actor.Attributes["signal"])
		if slices.Contains([]unix.Signal{c.stopSignal, unix.SIGTERM, unix.SIGKILL}, unix.Signal(number)) {
			c.stoppingUntil = time.Now().Add(c.stopTimeout + grace)
		}
	case e.Action == "disconnect":
		left := func(endpoint Endpoint) bool { return endpoint.Network == e.Actor.Attributes["name"] }
		c.Endpoints = slices.DeleteFunc(slices.Clone(c.Endpoints), left)
		// Docker publishes the ports again for another network, maybe with other numbers.
		c.outdated = c.outdated || len(c.Endpoints) > 0 && len(c.Published) > 0 && !c.stopping()
	case e.Action == "die" || e.Action == "pause" || e.Action == "destroy":
		delete(t.containers, id)
	}

	c.outdated = c.outdated || c.inspecting // the answer may be older than the event
}

// applyList compares all containers with a list, which finds the changes whose events were lost.
func (t *tracker) applyList(all []summary) {
	running := map[string]bool{}
	for _, s := range all {
		running[s.ID] = s.running()
		c := t.containers[s.ID]
		if !s.running() || t.newer[s.ID] {
			continue
		}

		if c == nil || !c.inspecting && (c.failure != nil || !s.describes(c.Container)) {
			c = t.outdate(s.ID)
		}
		c.listed = s
		c.applyListedHealth(s.health())
	}

	maps.DeleteFunc(t.containers, func(id string, _ *tracked) bool { return !running[id] && !t.newer[id] })
}

// applyListedHealth applies the health status of a list. Only an inspection tells whether a pause has caused the status unhealthy.
// If so, each list asks for another inspection, because Docker sends no event when the next check fails, too.
func (c *tracked) applyListedHealth(health string) {
	wasInspected := c.dockerHealth == healthcheck.Unhealthy
	if health != healthcheck.Unhealthy || !wasInspected {
		c.Health = cmp.Or(health, c.Health)
		c.dockerHealth = ""
	}

	hasFailed := wasInspected && c.Health == healthcheck.Unhealthy
	if health == healthcheck.Unhealthy && !hasFailed && !c.inspecting && !c.stopping() {
		c.outdated = true
	}
}

// applyInspection applies the result of inspect. A container keeps its last details after a failure.
func (t *tracker) applyInspection(c *tracked, found *details, err error) {
	c.inspecting = false
	if t.containers[c.ID] != c || c.outdated {
		return
	}

	c.failure = err
	switch {
	case err != nil:
	case found == nil:
		delete(t.containers, c.ID)
	default:
		if c.started != "" && c.started != found.started {
			c.stoppingUntil = time.Time{}
		}
		c.details = *found
	}
}

func (c *tracked) stopping() bool { return time.Now().Before(c.stoppingUntil) }

// hasOne reports whether a condition holds for one of the containers.
func (t *tracker) hasOne(holds func(*tracked) bool) bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(t.containers)), holds)
}

// connected returns the containers that have a network of their own, sorted by name.
func (t *tracker) connected() []Container {
	var out []Container
	for _, tracked := range t.containers {
		c := tracked.Container
		c.Addresses = addressesOn(c.Endpoints, t.network)
		if tracked.stopping() {
			c.Health = "stopping"
		}
		if len(c.Endpoints) > 0 {
			out = append(out, c)
		}
	}

	slices.SortFunc(out, func(a, b Container) int { return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.ID, b.ID)) })
	return out
}

// problems reports the containers on the network that cannot be inspected.
func (t *tracker) problems() []record.Problem {
	var out []record.Problem
	for _, c := range t.containers {
		if _, onNetwork := c.listed.NetworkSettings.Networks[t.network]; onNetwork && c.failure != nil {
			name := c.listed.name()
			out = append(out, record.Problem{
				Code: "docker-not-answering", Subject: "container " + name,
				What: fmt.Sprintf("container %s cannot join or may be out of date, because Docker does not describe it: %v",
					name, c.failure),
				Remedy: text.Command("if `docker inspect -- %s` fails too, remove the container or restart Docker", name),
			})
		}
	}

	slices.SortFunc(out, func(a, b record.Problem) int { return cmp.Compare(a.Subject, b.Subject) })
	return out
}
