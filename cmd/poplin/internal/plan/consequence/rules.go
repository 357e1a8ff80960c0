package consequence

import (
	"net/netip"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/reach"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/guard"
	"github.com/poplin-net/poplin/schema"
)

// Rules are what a subject adds to plans from the documents alone. Each field may be nil.
type Rules struct {
	// Compare has the functions that add the subject's consequences to each plan.
	Compare map[Section]func(*Comparison)
	// Errors returns what the documents ask for and do not achieve. Such errors fail `poplin validate` and each plan.
	Errors func(*schema.Config, Published) schema.Diagnostics
	// ComparePublished returns warnings about the ports that Projects publish. Only a plan in a clone has their files.
	ComparePublished func(Projects) []api.Consequence
	// NoteWithoutDaemon returns what only a running daemon would add to a plan with some consequences, or "".
	// before is nil if the node has no revision.
	NoteWithoutDaemon func(before, after *schema.Config, found []api.Consequence) string
}

// Section is a place in a plan. Consequences of the same importance are listed in this order.
type Section int

// The sections.
const (
	Workloads Section = iota // before the Services
	Nodes                    // after the nodes that leave
	Settings                 // after the other fields of the Cluster
	Pods                     // after the addresses of pods
)

// Subjects has all that a plan asks the subjects. Programs pass subjects.Plans.
type Subjects struct {
	Rules []Rules
	// Guards let a plan decide about a revision as a node does.
	Guards guard.Subjects
	// Firewalls lets it follow connections.
	Firewalls reach.Firewalls
}

// Errors returns the errors of all subjects. published is nil without the files of Projects.
func (s Subjects) Errors(c *schema.Config, published Published) (out schema.Diagnostics) {
	for _, rules := range s.Rules {
		if rules.Errors != nil {
			out = append(out, rules.Errors(c, published)...)
		}
	}
	return out
}

// Projects describes the Projects of a change, with what their compose files publish.
type Projects struct {
	// Before is nil for a first revision.
	Before, After *schema.Config
	// Published is for the Projects of After.
	Published Published
	// IsDeployed reports whether the change adds or changes a Project on a node.
	IsDeployed func(p *schema.Project, node string) bool
}

// Published reads the ports of a Project from its compose files. That is costly.
type Published func(*schema.Project) []PublishedPort

// PublishedPort is an entry of ports that other hosts may dial.
type PublishedPort struct {
	// Service has the entry. Labels are those of its containers in the compose files, as KEY=VALUE.
	Service string
	Labels  []string
	// Targets are the ports of the container. The range is zero if only the host knows them.
	Targets schema.PortRange
	// Ports are those of the host. The range is zero if Docker chooses the port, or if only the host knows its variable.
	Ports schema.Ports
	// Address is not valid if the entry names none.
	Address netip.Addr
	// HasVariable says that the .env of a host may give the entry another address or port.
	HasVariable bool
	// Entry is the entry in YAML's flow style, with its variables.
	Entry string
}
