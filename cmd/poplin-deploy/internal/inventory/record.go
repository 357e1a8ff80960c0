package inventory

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/places"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// RecordVersion is the version of the layout of a Record. Version 1 lacks only IsClosed.
const RecordVersion = 2

// Record is a file in the state of a project. It outlives the containers and the Project, and an export includes it.
type Record struct {
	Version int `json:"version"`
	// Document and Path are the name and spec.path of the Project.
	Document schema.Name `json:"document,omitzero"`
	Path     string      `json:"path,omitempty"`

	Services []string `json:"services,omitempty"`
	Mounts   []Mount  `json:"mounts,omitempty"`

	// Since and Until are the start and the end of the project's last run on this host. Until is zero while that lasts.
	Since time.Time `json:"since,omitzero"`
	Until time.Time `json:"until,omitzero"`
	// IsStopped and IsImported say what a command has done since the last turn.
	IsStopped  bool `json:"stopped,omitempty"`
	IsImported bool `json:"imported,omitempty"`
	// IsClosed says that the deployer has closed the project's directory to other users, and so may open it again.
	IsClosed bool `json:"closed,omitempty"`
	// Policies has the restart policy of each container that a command has stopped, by its ID.
	Policies map[string]string `json:"policies,omitempty"`
}

// Versions implements jsonfile.Versioned.
func (r *Record) Versions() (saved, newest int) { return r.Version, RecordVersion }

// Mount is a places.Mount on this host.
type Mount struct {
	places.Mount
	Content Content `json:"content,omitempty"`

	// Dir is the directory or the file with the data. It is "" for a volume that is remote or does not exist.
	Dir string `json:"-"`
	// IsLost says that the place had data, and is missing or was emptied while the project did not run.
	IsLost bool `json:"-"`
}

// Content says whether a place has data. It is "" until the place has been measured.
type Content string

// The contents.
const (
	Empty  Content = "empty"
	Filled Content = "filled"
)

// HasData reports whether a service would miss something without the files of a mount. A lost place still has data.
func (m Mount) HasData() bool { return !m.ReadOnly && m.Content != Empty }

// HasData reports whether one of some mounts has data.
func HasData(mounts []Mount) bool { return slices.ContainsFunc(mounts, Mount.HasData) }

func (m Mount) compare(other Mount) int {
	return cmp.Or(
		cmp.Compare(m.Service, other.Service), cmp.Compare(m.Target, other.Target),
		cmp.Compare(m.Place, other.Place), cmp.Compare(m.Volume, other.Volume),
	)
}

func (m Mount) isSame(other Mount) bool { return m.compare(other) == 0 }

// MountsOf returns the volumes and paths of a container. Locate completes them.
func MountsOf(c docker.Container) (mounts []Mount) {
	for _, d := range c.Mounts {
		m := places.Mount{Service: c.Service(), Target: d.Destination, ReadOnly: !d.RW}

		switch {
		case d.Type == "bind":
			m.Place = places.Path.Named(filepath.Clean(d.Source))
		case d.Type != "volume":
			continue
		case docker.IsAnonymousName(d.Name):
			m.Place = places.AnonymousAt(c.Project(), c.Service(), d.Destination)
			m.Volume = d.Name
		default:
			m.Place = places.Volume.Named(d.Name)
			m.Volume = d.Name
		}

		request := lists.First(c.HostConfig.Mounts, func(r docker.MountRequest) bool { return filepath.Clean(r.Target) == d.Destination })
		m.Subpath = request.VolumeOptions.Subpath
		mounts = append(mounts, Mount{Mount: m})
	}
	return mounts
}

// Locate finds the files of a mount. mayHaveData is false for a socket, a device, a system path and a volume in memory.
func (h Host) Locate(m Mount) (_ Mount, mayHaveData bool) {
	v := h.volume(m.Volume)
	if v.Name != "" && m.Place.Kind() == places.Volume {
		defined, isStored := places.MountOf(places.VolumeSource{Name: v.Name, Driver: v.Driver, Options: v.Options})
		if !isStored {
			return m, false
		}

		m.Place = defined.Place
		m.Remote = defined.Remote
		m.Location = defined.Location
	}

	if m.Place.Kind() != places.Path {
		if m.Dir = ""; v.Mountpoint != "" && !m.Remote {
			m.Dir = Resolve(filepath.Join(v.Mountpoint, m.Subpath))
		}
		return m, true
	}

	m.Location = Resolve(m.Place.Name())
	m.Dir = filepath.Join(m.Location, m.Subpath)

	info, err := os.Stat(m.Dir)
	isSpecial := err == nil && !info.IsDir() && !info.Mode().IsRegular()
	return m, !isSpecial && !places.IsSystemPath(m.Place.Name())
}

// Resolve follows the links in as much of a path as exists.
func Resolve(path string) string {
	resolved, err := filepath.EvalSymlinks(path)
	if parent := filepath.Dir(path); err != nil && parent != path {
		return filepath.Join(Resolve(parent), filepath.Base(path))
	}
	return resolved
}
