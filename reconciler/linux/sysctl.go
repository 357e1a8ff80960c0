package linux

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

// procSys is the directory of sysctls. Its subdirectory net shows the network
// namespace of the reading thread.
const procSys = "/proc/sys"

func readSysctl(name string) (string, error) {
	data, err := readProcSys(name)
	if delay, ok := findProxyDelay(name, err); ok {
		return delay.read()
	}
	return strings.Join(strings.Fields(string(data)), " "), err
}

// readProcSys reads a file below /proc/sys. os.ReadFile would add it to the poller of the runtime, which
// doubles the system calls and wakes another thread. An idle daemon reads such files every second.
func readProcSys(name string) ([]byte, error) {
	path := filepath.Join(procSys, name)
	fd, err := unix.Open(path, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: path, Err: err}
	}

	file := os.NewFile(uintptr(fd), path)
	defer file.Close()

	return io.ReadAll(file)
}

func writeSysctl(name, value string) error {
	file, err := os.OpenFile(filepath.Join(procSys, name), os.O_WRONLY|os.O_TRUNC, 0)
	if delay, ok := findProxyDelay(name, err); ok {
		return delay.write(value)
	}
	if err != nil {
		return err
	}

	_, err = file.WriteString(value)
	return errors.Join(err, file.Close())
}

// NeighbourTables returns the families whose limits of neighbour entries this process can
// change. Only the initial network namespace has these settings.
func NeighbourTables() []schema.Family {
	return slices.DeleteFunc(schema.Families(), func(f schema.Family) bool {
		return unix.Access(filepath.Join(procSys, "net", strings.ToLower(f.String()), "neigh/default/gc_thresh3"), unix.W_OK) != nil
	})
}

// isTableSize reports whether a setting is the size of a table that all network namespaces share.
func isTableSize(name string) bool {
	return strings.Contains(name, "/neigh/default/gc_thresh") || name == conntrackMax || name == conntrackBuckets
}

// effectiveValue returns the desired value if a setting is a limit that is high enough, and
// otherwise current. So limits are only ever raised.
func effectiveValue(desired object.Sysctl, current string) string {
	if !desired.IsMinimum() {
		return current
	}

	have, _ := strconv.Atoi(current)
	isUnlimited := desired.Name == conntrackMax && current == "0"
	if want, err := strconv.Atoi(desired.Value); err == nil && (have > want || isUnlimited) {
		return desired.Value
	}
	return current
}

// inNetns runs fn in a pod's network namespace, or in the host's for "".
func (t *Target) inNetns(netns string, fn func() error) error {
	if netns == "" {
		return fn()
	}
	p := t.pods[netns]
	if p == nil {
		return fmt.Errorf("netns %s is missing: %w", netns, os.ErrNotExist)
	}
	return inNetnsFile(p.file, fn)
}

// readSysctls reads the recorded settings of a namespace. It omits a setting
// that cannot be read because its link is gone.
func (t *Target) readSysctls(netns string) []reconciler.Object {
	var managed []sysctlRecord
	for _, r := range t.records.sysctls {
		if r.Netns == netns && !r.Released {
			managed = append(managed, r)
		}
	}
	if len(managed) == 0 {
		return nil
	}
	var out []reconciler.Object
	_ = t.inNetns(netns, func() error {
		for _, r := range managed {
			if value, err := readSysctl(r.Name); err == nil {
				if r.Name == reservedPorts {
					value = ownPorts(value, r.Value)
				}
				s := object.Sysctl{Netns: netns, Link: r.Link, Name: r.Name, Value: r.Value}
				s.Value = effectiveValue(s, value)
				out = append(out, s)
			}
		}
		return nil
	})
	return out
}

// setSysctl sets a value. It first records the current one.
func (t *Target) setSysctl(s object.Sysctl) error {
	return t.inNetns(s.Netns, func() error {
		current, err := readSysctl(s.Name)
		if err != nil {
			return err
		}
		if s.Name == reservedPorts {
			return t.setPorts(s, current)
		}

		current = effectiveValue(s, current)
		record := sysctlRecord{Name: s.Name, Netns: s.Netns, Before: current, Already: current == s.Value}
		old := t.records.sysctl(record.key())
		if old != nil {
			record = *old
		} else if !record.Already {
			record.SideEffects = readSideEffects(s.Name)
		}
		record.Link, record.Value, record.Released = s.Link, s.Value, false
		if current != s.Value {
			record.BootID = t.records.namespaces.BootID
			// The host's owner chose the current value, or a new boot did.
			if old != nil && (old.Already && !isForwardingSwitch(s.Name) || s.IsMinimum() && current != old.Value) {
				record.Before, record.Already = current, false
			}
		}
		if old == nil || !reflect.DeepEqual(*old, record) {
			if err := t.records.putSysctl(record); err != nil {
				return err
			}
		}
		if current == s.Value {
			return nil
		}
		if err := writeSysctl(s.Name, s.Value); err != nil {
			return err
		}
		return t.recordSideEffects(record)
	})
}

// isForeignSwitch reports whether a setting is 1 and another program has set it
// since the host was booted.
func (t *Target) isForeignSwitch(name string) bool {
	if r := t.records.sysctl(object.Sysctl{Name: name}); r != nil && r.BootID == t.records.namespaces.BootID {
		return false
	}
	value, _ := readSysctl(name)
	return value == "1"
}

// ipv6Forwarding is the global forwarding switch of IPv6.
const ipv6Forwarding = "net/ipv6/conf/all/forwarding"

// acceptsRA reports whether the kernel would accept router advertisements on a link if
// poplin did not enable forwarding. It is false if accept_ra is 2 without poplin.
func (t *Target) acceptsRA(link string) bool {
	dir := "net/ipv6/conf/" + link + "/"

	value, _ := readSysctl(dir + "accept_ra")
	if t.records.sysctl(object.Sysctl{Name: dir + "accept_ra"}) != nil {
		return value == "1" || value == "2"
	}
	if value != "1" {
		return false
	}

	if forwarding, _ := readSysctl(dir + "forwarding"); forwarding == "0" {
		return true
	}
	r := t.records.sysctl(object.Sysctl{Name: ipv6Forwarding})
	wasRouter := func(s sideEffect) bool { return s.Name == dir+"forwarding" && s.Before != "0" }
	return r != nil && r.BootID == t.records.namespaces.BootID && !slices.ContainsFunc(r.SideEffects, wasRouter)
}

// staysWithForwarding reports whether a setting must keep its value while forwarding is on:
// it is a forwarding switch, or lets a link accept router advertisements in spite of one.
func staysWithForwarding(r sysctlRecord) bool {
	if filepath.Base(r.Name) != "accept_ra" {
		return isForwardingSwitch(r.Name)
	}

	value, _ := readSysctl(r.Name)
	forwarding, _ := readSysctl(ipv6Forwarding)
	return value == r.Value && forwarding == "1"
}

// isForwardingSwitch reports whether a setting is a global forwarding switch.
// Writing one changes the forwarding of every interface, and for IPv4 also
// accept_redirects (inet_forward_change in net/ipv4/devinet.c).
func isForwardingSwitch(name string) bool {
	switch name {
	case "net/ipv4/ip_forward", "net/ipv4/conf/all/forwarding", ipv6Forwarding:
		return true
	}
	return false
}

// readSideEffects reads the settings that writing name will also change.
func readSideEffects(name string) []sideEffect {
	if !isForwardingSwitch(name) {
		return nil
	}
	family := strings.Split(name, "/")[1]
	paths, _ := filepath.Glob(filepath.Join(procSys, "net", family, "conf/*/forwarding"))
	if family == "ipv4" {
		paths = append(paths, filepath.Join(procSys, "net/ipv4/conf/all/accept_redirects"))
	}
	var sides []sideEffect
	for _, path := range paths {
		side := strings.TrimPrefix(path, procSys+"/")
		// conf/all/forwarding is the switch itself.
		if side == "net/"+family+"/conf/all/forwarding" {
			continue
		}
		if value, err := readSysctl(side); err == nil {
			sides = append(sides, sideEffect{Name: side, Before: value})
		}
	}
	return sides
}

// recordSideEffects records the values of the side effects after the first
// write of their setting.
func (t *Target) recordSideEffects(r sysctlRecord) error {
	if len(r.SideEffects) == 0 || r.SideEffects[0].After != "" {
		return nil
	}
	sides := slices.Clone(r.SideEffects)
	for i := range sides {
		if value, err := readSysctl(sides[i].Name); err == nil {
			sides[i].After = value
		}
	}
	r.SideEffects = sides
	return t.records.putSysctl(r)
}

// undoPeriod is how long after a change of the documents no other program is assumed to
// rely on the forwarding that it has enabled.
const undoPeriod = time.Hour

// noteNewSysctl remembers that a change of the documents is about to set a setting of the host.
func (t *Target) noteNewSysctl(s object.Sysctl, cause reconciler.Cause) {
	if cause != reconciler.CauseConfig || s.Netns != "" || s.Link != "" || t.records.sysctl(object.Sysctl{Name: s.Name}) != nil {
		return
	}

	if t.newSysctls == nil {
		t.newSysctls = map[string]time.Time{}
	}
	t.newSysctls[s.Name] = time.Now()
}

// removeSysctl restores a setting that is no longer desired. That includes forwarding switches
// and limits if the change that set them is undone.
func (t *Target) removeSysctl(key object.Sysctl) error {
	since, isNew := t.newSysctls[key.Name]
	isUndone := isNew && key.Netns == "" && time.Since(since) < undoPeriod
	if !isUndone || !isForwardingSwitch(key.Name) {
		return t.restoreSysctl(key, isUndone && isTableSize(key.Name))
	}

	// Values of accept_ra that were removed before the switch have waited for it.
	errs := []error{t.restoreSysctl(key, true)}
	for _, r := range slices.Clone(t.records.sysctls) {
		if r.Released && filepath.Base(r.Name) == "accept_ra" {
			errs = append(errs, t.restoreSysctl(r.key(), false))
		}
	}
	return errors.Join(errs...)
}

// restoreSysctl restores a setting and deletes its record. Forwarding switches and raised
// limits stay unless restoreForwarding is set: a container engine may rely on them.
func (t *Target) restoreSysctl(key object.Sysctl, restoreForwarding bool) error {
	found := t.records.sysctl(key)
	if found == nil {
		return nil
	}
	r := *found
	if r.Netns == "" && !r.Already && !restoreForwarding && (staysWithForwarding(r) || isTableSize(r.Name)) {
		r.Released = true
		return t.records.putSysctl(r)
	}
	if !r.Already {
		err := t.inNetns(r.Netns, func() error { return restoreValues(r) })
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
	}
	return t.records.removeSysctls(func(s sysctlRecord) bool { return s.key() == key })
}

// restoreValues restores the original values, except those that another program
// has changed since.
func restoreValues(r sysctlRecord) error {
	if r.Name == reservedPorts {
		return removePorts(r)
	}
	current, err := readSysctl(r.Name)
	if err != nil || current != r.Value {
		return err
	}
	// Writing the switch changes the side effects again, so read them first.
	now := map[string]string{}
	for _, side := range r.SideEffects {
		if value, err := readSysctl(side.Name); err == nil {
			now[side.Name] = value
		}
	}
	errs := []error{writeSysctl(r.Name, r.Before)}
	for _, side := range r.SideEffects {
		value, exists := now[side.Name]
		if !exists {
			continue // its interface is gone
		}
		if value == side.After {
			value = side.Before
		}
		if left, err := readSysctl(side.Name); err == nil && left != value {
			errs = append(errs, writeSysctl(side.Name, value))
		}
	}
	return errors.Join(errs...)
}

// pruneSysctls deletes records of undesired settings whose link is gone.
func (t *Target) pruneSysctls(desired reconciler.State) error {
	wanted := map[object.Sysctl]bool{}
	for _, o := range desired.Objects() {
		if s, ok := o.(object.Sysctl); ok {
			wanted[s.Key().(object.Sysctl)] = true
		}
	}
	return t.records.removeSysctls(func(r sysctlRecord) bool {
		if r.Netns != "" || wanted[r.key()] {
			return false
		}
		_, err := readSysctl(r.Name)
		return errors.Is(err, os.ErrNotExist)
	})
}
