package contract

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/reconciler/services"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// Comparison has the cluster before and after a change, and collects the effects.
type Comparison struct {
	Before, After Cluster
	// HidesContainers says that the cluster has containers, which a comparison of documents lacks.
	HidesContainers bool
	// HasUnknownEndpoints reports whether a Service selects containers that After lacks.
	HasUnknownEndpoints func(*schema.Service) bool

	Found []Effect
}

// Cluster is a revision with what a node has computed from it.
type Cluster struct {
	Config *schema.Config
	// Services are sorted by name.
	Services []*services.Service
	// PodAddresses returns the addresses of all pods. That is costly.
	PodAddresses func() map[schema.Name][]netip.Addr
}

// Effect becomes a planner.Consequence, which describes the fields.
type Effect struct {
	Importance Importance
	What       string
	Names      []string
	Omitted    int

	Setting, Before, After string
	Access                 string
	Project                *ProjectChange
}

// ProjectChange becomes a planner.ProjectChange.
type ProjectChange struct {
	Name, Action string
	Nodes        []string
}

// Importance orders effects, the worst first.
type Importance int

// The importances.
const (
	Outage   Importance = iota // connections that work now will fail
	Topology                   // nodes, ranges or addresses change
	Degraded                   // a service has fewer endpoints
	Other
)

// HarmfulIf returns the importance of a change that may or may not take something away.
func HarmfulIf(takesAway bool) Importance {
	if takesAway {
		return Outage
	}
	return Topology
}

// Add adds an effect.
func (c *Comparison) Add(i Importance, format string, args ...any) {
	c.Found = append(c.Found, Effect{Importance: i, What: fmt.Sprintf(format, args...)})
}

// AddNames adds an effect that counts documents, unless there are none.
func (c *Comparison) AddNames(i Importance, format string, names []string) {
	if len(names) > 0 {
		c.Found = append(c.Found, Effect{Importance: i, What: fmt.Sprintf(format, len(names)), Names: names})
	}
}

// AddSetting adds the change of a field of the Cluster. e.What says what the new value means.
func (c *Comparison) AddSetting(e Effect) {
	e.What = fmt.Sprintf("%s: %s → %s: %s", e.Setting, e.Before, e.After, e.What)
	c.Found = append(c.Found, e)
}

// Unset is the value of a setting that is an empty list, or the number 0.
const Unset = "none"

// Either returns one of two texts, for the tables of settings.
func Either(condition bool, yes, no string) string {
	if condition {
		return yes
	}
	return no
}

// ListText returns the value of a setting that is a list.
func ListText[T fmt.Stringer](list []T) string {
	return cmp.Or(strings.Join(lists.Map(list, T.String), ", "), Unset)
}

// Backend returns the Service of a route's backend, and its TCP port. Each is nil if it does not exist.
func (c Cluster) Backend(b schema.RouteBackend) (*services.Service, *schema.ServicePort) {
	byName := func(s *services.Service, name schema.Name) int { return s.Document.Meta.Name.Compare(name) }
	i, found := slices.BinarySearchFunc(c.Services, b.Service, byName)
	if !found {
		return nil, nil
	}

	s := c.Services[i]
	i = slices.IndexFunc(s.Document.Ports, func(p schema.ServicePort) bool {
		return p.Protocol == schema.TCP && (p.Port == b.Port.Number || (b.Port.Name != "" && p.Name == b.Port.Name))
	})
	if i < 0 {
		return s, nil
	}
	return s, &s.Document.Ports[i]
}
