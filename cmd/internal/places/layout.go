package places

import (
	"cmp"
	"path"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/schema/lists"
)

// Mount is a place as one service sees it. Mounts that cannot have data, such as a tmpfs, have no Mount.
type Mount struct {
	// Service is "" if a release before 0.6.0 has recorded the mount.
	Service string `json:"service,omitempty"`
	Target  string `json:"target"`
	// Place is a Volume, a Path or Anonymous. A volume whose options bind a directory of the host is a Path.
	Place    Place `json:"place"`
	ReadOnly bool  `json:"readOnly,omitempty"`

	// Volume is the name in Docker, if this is a volume and the name is known. Subpath is the part of it that is mounted.
	Volume  string `json:"volume,omitempty"`
	Subpath string `json:"subpath,omitempty"`
	// External says that the compose file does not create the volume.
	External bool `json:"external,omitempty"`
	// Remote says that a driver keeps the volume, so that its files are not on the host.
	Remote bool `json:"remote,omitempty"`
	// Location identifies the files if places with other names can lead to them: a path without links, or the source of a Remote volume.
	Location string `json:"location,omitempty"`
	// Implicit says that only the image declares the volume.
	Implicit bool `json:"-"`
}

// VolumeSource has the definition of a volume, as a compose file or Docker gives it.
type VolumeSource struct {
	Name, Driver string
	Options      map[string]string
}

// MountOf returns a mount of a volume, without a service and a target. ok is false for a volume in memory.
func MountOf(v VolumeSource) (m Mount, ok bool) {
	m = Mount{Place: Volume.Named(v.Name), Volume: v.Name}
	flags := strings.Split(v.Options["o"], ",")

	switch device := v.Options["device"]; {
	case cmp.Or(v.Driver, "local") != "local":
		m.Remote = true
	case v.Options["type"] == "tmpfs":
		return m, false
	case slices.Contains(flags, "bind"), slices.Contains(flags, "rbind"):
		m.Place = Path.Named(path.Clean(device))
	case device != "":
		// The other flags may have a password.
		m.Remote = true
		m.Location = lists.First(flags, func(flag string) bool { return strings.HasPrefix(flag, "addr=") }) + " " + device
	}
	return m, true
}

// systemPaths belong to each host, and have no data of a project. Many compose files mount them without :ro.
var systemPaths = []string{"/dev", "/proc", "/sys", "/run", "/var/run", "/etc/localtime", "/etc/timezone", "/lib/modules"}

// IsSystemPath reports whether a mounted path of the host needs no Mount.
func IsSystemPath(name string) bool {
	isDisk := IsBelow("/run/media", name) // udisks mounts them there
	return !isDisk && slices.ContainsFunc(systemPaths, func(dir string) bool { return IsBelow(dir, name) })
}

// IsBelow reports whether a clean path is a directory, or is in it.
func IsBelow(dir, name string) bool {
	return name == dir || strings.HasPrefix(name, strings.TrimSuffix(dir, "/")+"/")
}

// IsRuntime reports whether a service has a mount for its sockets and locks, which are no data.
func (m Mount) IsRuntime() bool { return IsBelow("/run", m.Target) || IsBelow("/var/run", m.Target) }

// location is the same for all mounts of the same files.
func (m Mount) location() string {
	if m.Place.Kind() == Path {
		return path.Join(cmp.Or(m.Location, m.Place.Name()), m.Subpath)
	}
	return path.Join(cmp.Or(m.Location, string(m.Place)), m.Subpath)
}

// IsSame reports whether two mounts show the same files.
func (m Mount) IsSame(other Mount) bool { return m.location() == other.location() }

// Includes reports whether a mount shows all files of another.
func (m Mount) Includes(other Mount) bool {
	return m.IsSame(other) || (m.Place.Kind() != Anonymous && IsBelow(m.location(), other.location()))
}

// Layout has the services of one version of a project, and their mounts.
type Layout struct {
	Services []string
	Mounts   []Mount
}

// Replacement is a writable mount, and the one that a service gets in its place.
type Replacement struct{ Old, New Mount }

// Replacements returns the writable mounts whose files a service would lack after a change, although it still has a place for them.
// A change that only removes or only adds a mount has none.
func Replacements(before, after Layout) (found []Replacement) {
	for _, old := range before.Mounts {
		if next, isReplaced := replacementOf(old, before, after); isReplaced && !old.ReadOnly && !old.IsRuntime() {
			found = append(found, Replacement{old, next})
		}
	}
	return found
}

func replacementOf(old Mount, before, after Layout) (next Mount, isReplaced bool) {
	// A service that has gone may have been renamed to any of the new ones.
	hasGone := !slices.Contains(after.Services, old.Service)
	heirs := lists.Filter(after.Mounts, func(m Mount) bool {
		return m.Service == old.Service || (hasGone && !slices.Contains(before.Services, m.Service))
	})

	atTarget := lists.Filter(heirs, func(m Mount) bool { return m.Target == old.Target })

	// An image that begins to declare a volume above the mount has moved its data there, as that of PostgreSQL 18 has.
	above := lists.First(heirs, func(m Mount) bool {
		isKnown := slices.ContainsFunc(before.Mounts, func(b Mount) bool {
			return b.Target == m.Target && (b.Service == old.Service || b.Service == m.Service)
		})
		return m.Implicit && !isKnown && IsBelow(m.Target, old.Target)
	})
	if above.Place != "" {
		return above, true
	}

	// Another service that only reads the files, such as a backup, does not take them over.
	isStillMounted := slices.ContainsFunc(after.Mounts, func(m Mount) bool {
		return m.Includes(old) && (!m.ReadOnly || slices.Contains(heirs, m))
	})

	switch {
	case slices.ContainsFunc(atTarget, old.IsSame), isStillMounted && (hasGone || len(atTarget) == 0):
		return next, false
	case len(atTarget) > 0:
		// If a commit removes a mount, the image's volume appears in its place.
		isRemoved := atTarget[0].Implicit && !hasGone && old.Place.Kind() != Anonymous && !slices.ContainsFunc(heirs, old.IsSame)
		return atTarget[0], !isRemoved
	}

	next = lists.First(heirs, func(m Mount) bool { return !m.ReadOnly && !slices.ContainsFunc(before.Mounts, m.IsSame) })
	return next, next.Place != ""
}

// Contested returns the first volume that two projects both create and write. An external volume is shared on purpose, and so is
// a path of the host that no volume stands for.
func Contested(a, b []Mount) (volume Mount, isFound bool) {
	creates := func(m Mount) bool { return m.Volume != "" && !m.External && !m.ReadOnly && m.Place.Kind() != Anonymous }

	for _, m := range lists.Filter(a, creates) {
		if slices.ContainsFunc(lists.Filter(b, creates), m.overlaps) {
			return m, true
		}
	}
	return volume, false
}

// overlaps reports whether the mounts of two volumes have files in common.
func (m Mount) overlaps(other Mount) bool {
	if m.Volume != other.Volume {
		return !m.Remote && (m.Includes(other) || other.Includes(m))
	}

	// Docker has one volume for a name, with the options of the project that came first.
	a, b := path.Join("/", m.Subpath), path.Join("/", other.Subpath)
	return IsBelow(a, b) || IsBelow(b, a)
}

// Writable returns the first writable mount of a service.
func (l Layout) Writable(service string) (m Mount, isFound bool) {
	m = lists.First(l.Mounts, func(m Mount) bool { return m.Service == service && !m.ReadOnly && !m.IsRuntime() })
	return m, m.Place != ""
}

// IsRenameOf reports whether a new project looks like one that the same commit removes, although its name and its path differ:
// a service has the same name, and writes to the same path in its container.
func (l Layout) IsRenameOf(former Layout) bool {
	return slices.ContainsFunc(former.Mounts, func(old Mount) bool {
		return !old.ReadOnly && slices.ContainsFunc(l.Mounts, func(m Mount) bool { return m.Service == old.Service && m.Target == old.Target })
	})
}
