package systemd

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/poplin-net/poplin/schema"
)

// Unit is what systemd says about a unit.
type Unit struct {
	// Name is the unit's own name, also if it was asked for by an alias.
	Name string
	// Load and State are those of `systemctl list-units`. Job is the type of its job, or "".
	Load, State, Job string
	// Started is the time at which it has last left the state inactive.
	Started time.Duration
	// IsWaiting says that it starts when its pod is there.
	IsWaiting bool
	// HasDrain says that its pod is drained before it stops.
	HasDrain bool

	// Properties has all that `systemctl show` prints.
	Properties map[string]any
}

// Unit reads a unit. One that does not exist has the Load "not-found".
func (m Manager) Unit(ctx context.Context, name string) (Unit, error) {
	properties, err := m.GetAllPropertiesContext(ctx, name)
	if err != nil {
		return Unit{}, fmt.Errorf("read %s: %w", name, err)
	}

	started, _ := properties["InactiveExitTimestampMonotonic"].(uint64)
	u := Unit{Properties: properties, Started: time.Duration(started) * time.Microsecond}
	u.Name = u.Text("Id")

	// One call gives the states of one moment. A pattern, unlike a name, loads no unit.
	resume, drain := markOf(u.Name), drainUnit(u.Name)
	quote := strings.NewReplacer(`\`, `[\\]`).Replace
	list, err := m.ListUnitsByPatternsContext(ctx, nil, []string{quote(u.Name), quote(resume), quote(drain)})
	if err != nil {
		return Unit{}, fmt.Errorf("read %s: %w", name, err)
	}

	u.Load, u.State = u.Text("LoadState"), u.Text("ActiveState")
	for _, listed := range list {
		isOn := listed.JobType == "start" || listed.JobType == "restart" || (listed.ActiveState == "active" && listed.JobType != "stop")

		switch listed.Name {
		case u.Name:
			u.State, u.Job = listed.ActiveState, listed.JobType
		case resume:
			u.IsWaiting = isOn
		case drain:
			u.HasDrain = isOn
		}
	}
	return u, nil
}

// Text returns a property that is a string.
func (u Unit) Text(property string) string {
	value, _ := u.Properties[property].(string)
	return value
}

// List returns the entries of some properties that are lists of strings.
func (u Unit) List(properties ...string) (all []string) {
	for _, property := range properties {
		values, _ := u.Properties[property].([]string)
		all = append(all, values...)
	}
	return all
}

// IsUp reports whether the unit may have processes or sockets.
func (u Unit) IsUp() bool { return u.State != "inactive" && u.State != "failed" }

// IsStopping reports whether a command or a dependency is ending the unit's program. That is not so after a crash.
func (u Unit) IsStopping() bool {
	return (u.Job == "stop" || u.Job == "restart") && u.IsUp() && u.State != "activating"
}

// IsStarting reports whether a job will start the unit.
func (u Unit) IsStarting() bool { return u.Job == "start" || u.Job == "restart" }

// IsWanted reports whether the unit runs or is going to, if nothing happens. A marked one does, also while it stops.
func (u Unit) IsWanted() bool {
	return u.IsWaiting || u.IsStarting() || (u.Job != "stop" && u.IsUp() && u.State != "deactivating")
}

// IsServer reports whether the unit is a service that stays active. A job that only runs to its end needs no drain.
func (u Unit) IsServer() bool {
	return strings.HasSuffix(u.Name, ".service") && (u.Text("Type") != "oneshot" || u.Properties["RemainAfterExit"] == true)
}

// AsksForDrain reports whether the unit's own lines start its drain.
func (u Unit) AsksForDrain() bool { return slices.Contains(u.List("Wants"), drainUnit(u.Name)) }

// JoinsNamespace reports whether the unit cannot start without a network namespace.
func (u Unit) JoinsNamespace() bool { return u.Text("NetworkNamespacePath") != "" }

// RunsElsewhere reports whether the unit's main process is not in the network namespace that it has asked for.
func (u Unit) RunsElsewhere() bool {
	pid, _ := u.Properties["MainPID"].(uint32)
	used, err := os.Stat(fmt.Sprintf("/proc/%d/ns/net", pid))
	wanted, _ := os.Stat(u.Text("NetworkNamespacePath"))
	return err == nil && u.JoinsNamespace() && !os.SameFile(used, wanted)
}

// Netns returns the name of the network namespace of the unit's pod, or "".
func (u Unit) Netns() string {
	for _, other := range u.List("PartOf", "BindsTo", "Requires") {
		if netns, isPod := netnsOf(other); isPod {
			return netns
		}
	}
	return ""
}

func netnsOf(podUnit string) (netns string, isPod bool) {
	return strings.CutPrefix(strings.TrimSuffix(podUnit, ".service"), podPrefix)
}

// PodName returns the pod that has a network namespace.
func PodName(netns string) schema.Name {
	namespace, name, _ := strings.Cut(netns, "_")
	return schema.Name{Namespace: namespace, Name: name}
}

// dependents returns the units to which systemd passes a stop of u on, except for Poplin's own.
func (u Unit) dependents() []string {
	all := u.List("RequiredBy", "RequisiteOf", "BoundBy", "ConsistsOf", "PropagatesStopTo")
	return slices.DeleteFunc(all, IsHelper)
}

// stoppers returns the units from which systemd passes a stop on to u, except for Poplin's own.
func (u Unit) stoppers() []string {
	all := u.List("Requires", "Requisite", "BindsTo", "PartOf", "StopPropagatedFrom")
	return slices.DeleteFunc(all, IsHelper)
}

// IsHelper reports whether a unit is one of those that keep the state of this package.
func IsHelper(name string) bool {
	return strings.HasPrefix(name, podPrefix) || strings.HasPrefix(name, drainPrefix) || strings.HasPrefix(name, resumePrefix)
}

// unitName matches what systemd accepts, and templates.
var unitName = regexp.MustCompile(`^[\w:.\\-]+(@[\w:.\\@-]*)?$`)

// ParseName returns the full name of a service or a socket. As for systemctl, one without a suffix is a service.
func ParseName(name string) (string, error) {
	switch suffix := filepath.Ext(name); {
	case !unitName.MatchString(name) || len(name) > 200:
		return "", fmt.Errorf("%.200q is not the name of a unit", name)
	case suffix == ".service", suffix == ".socket":
		return name, nil
	case slices.Contains([]string{".target", ".timer", ".path", ".mount", ".automount", ".swap", ".slice", ".scope", ".device"}, suffix):
		return "", fmt.Errorf("%s has no network; name a service or a socket", name)
	}
	return name + ".service", nil
}
