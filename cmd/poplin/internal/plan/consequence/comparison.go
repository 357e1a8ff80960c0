// Package consequence has what the plan and the subjects use to say what a change means. It is pure.
package consequence

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/reconciler/services"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// Comparison has the cluster before and after a change, and collects the consequences.
type Comparison struct {
	Before, After Cluster
	// HidesContainers says that the cluster has containers, which a comparison of documents lacks.
	HidesContainers bool
	// HasUnknownEndpoints reports whether a Service selects containers that After lacks.
	HasUnknownEndpoints func(*schema.Service) bool

	Found []Ranked
}

// Cluster is a revision with what a node has computed from it.
type Cluster struct {
	Config *schema.Config
	// Services are sorted by name.
	Services []*services.Service
	// PodAddresses returns the addresses of all pods. That is costly.
	PodAddresses func() map[schema.Name][]netip.Addr
}

// Ranked is a consequence with its place in a plan.
type Ranked struct {
	api.Consequence
	Importance Importance
}

// Importance orders consequences, the worst first. It is finer than their severity.
type Importance int

// The importances.
const (
	Outage   Importance = iota // connections that work now will fail, or a restriction is lifted
	Topology                   // nodes, ranges or addresses change
	Degraded                   // a service has fewer endpoints
	Other
)

func (i Importance) severity() api.Severity {
	switch i {
	case Outage:
		return api.Harmful
	case Other:
		return api.Info
	}
	return api.Warning
}

// HarmfulIf returns the importance of a change that may or may not take something away.
func HarmfulIf(takesAway bool) Importance {
	if takesAway {
		return Outage
	}
	return Topology
}

// Append adds a consequence, and sets its severity.
func (c *Comparison) Append(i Importance, found api.Consequence) {
	found.Severity = i.severity()
	c.Found = append(c.Found, Ranked{found, i})
}

// Add adds a consequence that is only a text.
func (c *Comparison) Add(i Importance, format string, args ...any) {
	c.Append(i, api.Consequence{What: fmt.Sprintf(format, args...)})
}

// AddNames adds a consequence that counts documents, unless there are none.
func (c *Comparison) AddNames(i Importance, format string, names []string) {
	if len(names) > 0 {
		c.Append(i, api.Consequence{What: fmt.Sprintf(format, len(names)), Names: names})
	}
}

// AddSetting adds the change of a field of the Cluster. e.What says what the new value means.
func (c *Comparison) AddSetting(i Importance, e api.Consequence) {
	e.What = fmt.Sprintf("%s: %s → %s: %s", e.Setting, e.Before, e.After, e.What)
	c.Append(i, e)
}

// Sorted returns the consequences, the most important first.
func (c *Comparison) Sorted() []api.Consequence {
	slices.SortStableFunc(c.Found, func(a, b Ranked) int { return cmp.Compare(a.Importance, b.Importance) })
	return lists.Map(c.Found, func(r Ranked) api.Consequence { return r.Consequence })
}

// Harmful returns a harmful consequence, for a plan that has no Comparison.
func Harmful(format string, args ...any) api.Consequence {
	return api.Consequence{What: fmt.Sprintf(format, args...), Severity: api.Harmful}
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
