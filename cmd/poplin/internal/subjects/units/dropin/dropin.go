// Package dropin puts units into pods and takes them out, with a drop-in file of its own for each unit.
package dropin

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/units/systemd"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

const (
	unitDir  = "/etc/systemd/system"
	fileName = "poplin-pod.conf"
)

// unitLines are the lines of all types of units. Without its pod, a unit is skipped instead of failed, so the upgrade of its package works.
const unitLines = `# Written by "poplin unit add". To take the unit out of its pod, run: poplin unit remove UNIT
[Unit]
Wants=poplin-pod@NETNS.service
PartOf=poplin-pod@NETNS.service
After=poplin-pod@NETNS.service
ConditionPathExists=/run/netns/NETNS
`

// drainLine follows unitLines for a server.
const drainLine = "Wants=poplin-drain@%N.service\n"

// serviceLines follow those. They leave out the variables of Services: those would replace the unit's own.
const serviceLines = `
[Service]
NetworkNamespacePath=/run/netns/NETNS
BindReadOnlyPaths=/run/poplin/pods/NETNS/resolv.conf:/etc/resolv.conf
TemporaryFileSystem=/run/systemd/resolve
`

// socketLines follow unitLines. They repeat the default dependencies of a socket, except for the one that starts it before the daemon.
const socketLines = `DefaultDependencies=no
After=sysinit.target
Conflicts=shutdown.target
Before=shutdown.target

[Socket]
NetworkNamespacePath=/run/netns/NETNS
`

// Path returns the drop-in of a unit or a template.
func Path(unit string) string { return filepath.Join(unitDir, unit+".d", fileName) }

// Units returns the units and templates that have a drop-in.
func Units() []string {
	paths, _ := filepath.Glob(Path("*")) // the pattern is valid
	return lists.Map(paths, unitOf)
}

func unitOf(path string) string { return strings.TrimSuffix(filepath.Base(filepath.Dir(path)), ".d") }

// Source returns the file that puts a unit into its pod, and whether that is a drop-in of this package.
func Source(u systemd.Unit) (path string, isOwn bool) {
	dropIns := u.List("DropInPaths")
	if own := lists.First(dropIns, func(path string) bool { return filepath.Base(path) == fileName }); own != "" {
		return own, true
	}

	for _, path := range dropIns {
		if content, _ := os.ReadFile(path); bytes.Contains(content, []byte("poplin-pod@")) {
			return path, false
		}
	}
	return u.Text("FragmentPath"), false
}

// content returns the drop-in for a unit, or nil if netns is "". That name may have specifiers.
func content(unit, netns string, isServer bool) []byte {
	if netns == "" {
		return nil
	}

	lines := unitLines + serviceLines
	if strings.HasSuffix(unit, ".socket") {
		lines = unitLines + socketLines
	} else if isServer {
		lines = unitLines + drainLine + serviceLines
	}
	return []byte(strings.NewReplacer("NETNS", netns, "UNIT", unit).Replace(lines))
}

// write writes or, if that is nil, removes the drop-in of a unit. It reports whether that has changed it.
func write(unit string, content []byte) (changed bool, err error) {
	path := Path(unit)
	if old, err := os.ReadFile(path); bytes.Equal(old, content) && (content != nil || errors.Is(err, fs.ErrNotExist)) {
		return false, nil
	}

	if content == nil {
		err = os.Remove(path)
		_ = os.Remove(filepath.Dir(path)) // it fails if there are other drop-ins
		return true, err
	}

	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return false, err
	}
	return true, durable.WriteFile(path, content, 0o644)
}

// specifiers matches those of systemd that the name of a pod may have.
var specifiers = regexp.MustCompile(`%[ilH]`)

// podName matches NAMESPACE/NAME once its specifiers are replaced.
var podName = regexp.MustCompile(`^[a-z0-9]([-a-z0-9]*[a-z0-9])?/[a-z0-9]([-a-z0-9.]*[a-z0-9])?$`)

// ParsePod parses the name of a pod for a unit. It may have the specifiers %i, %l and %H.
func ParsePod(name, unit string) (schema.Name, error) {
	pod, err := schema.ParseName(name)
	switch plain := specifiers.ReplaceAllString(pod.String(), "x"); {
	case err != nil:
		return pod, err
	case !podName.MatchString(plain) || len(plain) > 200:
		return pod, fmt.Errorf("%.200q is not the name of a pod", name)
	case strings.Contains(name, "%i") && !strings.Contains(unit, "@"):
		return pod, fmt.Errorf("%s is no template, so %%i stands for nothing", unit)
	}
	return pod, nil
}
