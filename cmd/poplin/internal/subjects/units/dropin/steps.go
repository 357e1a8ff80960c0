package dropin

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/units/systemd"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
	"github.com/poplin-net/poplin/schema/text"
)

// Result says what Add or Remove has done.
type Result struct {
	// Units are the names of the unit and of its sockets.
	Units []string
	// Pod is the pod that they are in now, or "". An instance that loses its own drop-in may still have that of its template.
	Pod     string
	Changed bool
	// Started are the units that run again, and Waiting those that start when their pod is there.
	Started, Waiting []string
}

// Add puts a unit into a pod, with the sockets that listen for it. It restarts the units that run, and starts no other.
// If one of them fails in the pod, all return to where they were.
func Add(ctx context.Context, m systemd.Manager, name string, pod schema.Name) (Result, error) {
	unit, name, err := load(ctx, m, name)
	if err != nil {
		return Result{}, err
	}

	netns := object.NamespaceName(pod.Namespace, pod.Name)
	if err := checkJoin(unit, name); err != nil {
		return Result{}, err
	}

	names, err := withSockets(ctx, m, unit, name)
	if err != nil {
		return Result{}, err
	}
	return move(ctx, m, names, netns, unit.IsServer())
}

// Remove takes a unit and its sockets out of their pod. It restarts those that run or wait, in the network of the host.
func Remove(ctx context.Context, m systemd.Manager, name string) (Result, error) {
	unit, canonical, err := load(ctx, m, name)
	switch path, isOwn := Source(unit); {
	case err != nil && durable.Exists(Path(name)): // the unit's package is gone, or it is masked
		changed, err := write(name, nil)
		return Result{Units: []string{name}, Changed: changed}, errors.Join(err, m.ReloadContext(ctx))
	case err != nil:
		return Result{}, err
	case unit.Netns() != "" && !isOwn:
		return Result{}, fmt.Errorf("`poplin unit add` has not put %s into its pod; delete the lines that name the pod from %s", canonical, path)
	case isOwn && unitOf(path) != canonical:
		return Result{}, fmt.Errorf("%s is in its pod as an instance of a template; run `%s` for all instances", canonical,
			text.Command("poplin unit remove %s", unitOf(path)))
	}

	names, err := withSockets(ctx, m, unit, canonical)
	if err != nil {
		return Result{}, err
	}
	return move(ctx, m, names, "", false)
}

// sampleInstance stands for all instances of a template, which systemd cannot load by itself.
const sampleInstance = "@poplin-sample."

func isTemplate(name string) bool { return strings.HasSuffix(name, "@"+filepath.Ext(name)) }

// load reads a unit, or an instance of a template. It also returns the name without aliases.
func load(ctx context.Context, m systemd.Manager, name string) (_ systemd.Unit, canonical string, _ error) {
	asked := name
	if isTemplate(name) {
		asked = strings.Replace(name, "@.", sampleInstance, 1)
	}

	unit, err := m.Unit(ctx, asked)
	switch {
	case err != nil:
		return unit, "", err
	case unit.Load == "not-found":
		return unit, "", fmt.Errorf("this host has no unit %s, or it needs `systemctl daemon-reload`", name)
	case unit.Load != "loaded":
		return unit, "", fmt.Errorf("%s has the state %s; see `%s`", name, unit.Load, text.Command("systemctl status %s", name))
	}
	return unit, strings.Replace(unit.Name, sampleInstance, "@.", 1), nil
}

// earlyUnits start before the daemon, so a unit that starts before one of them cannot wait for a pod.
var earlyUnits = []string{"sysinit.target", "basic.target", "network-pre.target", "network.target", "poplin.service"}

// checkJoin returns why a unit cannot be put into a pod.
func checkJoin(unit systemd.Unit, name string) error {
	path, isOwn := Source(unit)
	parts := slices.DeleteFunc(unit.List("ConsistsOf"), systemd.IsHelper)
	early := lists.First(unit.List("Before"), func(other string) bool { return slices.Contains(earlyUnits, other) })

	switch {
	case unit.Properties["Transient"] == true:
		return fmt.Errorf("%s is transient, and is gone once it stops; give it a file in %s", name, unitDir)
	case unit.Properties["RefuseManualStop"] == true, unit.Properties["RefuseManualStart"] == true:
		return fmt.Errorf("%s refuses to be stopped or started by a command, so it cannot follow a pod", name)
	case unit.Netns() != "" && !isOwn:
		return fmt.Errorf("%s puts %s into the pod %s; delete the lines that name the pod, and run `systemctl daemon-reload`",
			path, name, systemd.PodName(unit.Netns()))
	case name == "poplin.service", strings.HasPrefix(name, "poplin-"):
		return fmt.Errorf("%s is a part of Poplin", name)
	case slices.Contains([]string{"ssh", "sshd"}, strings.TrimSuffix(name, filepath.Ext(name))):
		return fmt.Errorf("%s would no longer accept your logins to this host; for an SSH server in a pod, write a second unit", name)
	case early != "":
		return fmt.Errorf("%s starts before %s, and so before there are pods", name, early)
	case unit.Text("Type") == "oneshot" && len(parts) > 0:
		return fmt.Errorf("%s only groups other units, which would stay on the host; name %s", name, strings.Join(parts, " or "))
	}
	return nil
}

// withSockets returns the name of a unit, after those of its sockets on the network. They would accept connections past the pod's policies.
func withSockets(ctx context.Context, m systemd.Manager, unit systemd.Unit, name string) (names []string, _ error) {
	// systemd does not know the socket of a service until that is enabled or started. A socket with Accept=yes has no @ in its name.
	candidates := unit.List("TriggeredBy")
	if stem, isService := strings.CutSuffix(unit.Name, ".service"); isService {
		candidates = lists.AppendNew(candidates, stem+".socket", strings.Replace(stem+".socket", sampleInstance, ".", 1))
	}

	for _, trigger := range candidates {
		if !strings.HasSuffix(trigger, ".socket") {
			continue
		}

		socket, err := m.Unit(ctx, trigger)
		if err != nil {
			return nil, err
		}

		// An entry has a type and an address. That of a Unix socket begins with / or @.
		listeners, _ := socket.Properties["Listen"].([][]any)
		isOnNetwork := slices.ContainsFunc(listeners, func(l []any) bool { return strings.Contains(fmt.Sprint(l[1]), ":") })
		isOwn := slices.Contains(socket.List("Triggers"), unit.Name) || (socket.Properties["Accept"] == true && isTemplate(name))
		if isOnNetwork && isOwn {
			names = append(names, strings.Replace(trigger, sampleInstance, "@.", 1))
		}
	}
	return append(names, name), nil
}
