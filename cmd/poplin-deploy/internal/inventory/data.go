package inventory

import (
	"cmp"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/internal/places"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/schema/lists"
)

// Data is all that a host has of one project.
type Data struct {
	// Project has the present mounts, and its directory without links.
	Project
	Containers []docker.Container
	// Volumes are the local ones whose files belong to the project, sorted by name.
	Volumes []docker.Resource
	// Gaps are sorted by their texts.
	Gaps []Gap
	// Needs are the places that the project only reads, and that an export lacks.
	Needs places.List

	host  Host
	users []user
}

// Gap is a place whose files an export lacks, or may not have of one moment.
type Gap struct {
	Place places.Place
	// Text completes a sentence that begins with "the export".
	Text string
	// HasData says that the project would miss something after an import.
	HasData bool
	// Remedy says how to include the place.
	Remedy string
}

// user is a mount of another project, or of a container that the deployer does not know.
type user struct {
	Mount
	// name completes a sentence, as in "the project wiki". container is set if a container has the mount.
	name, container string
	// mayRun says that the container runs, or that the project is present. isRunning is set only for a container.
	mayRun, isRunning bool
}

// DataOf returns the data of a project.
func (h Host) DataOf(p Project) Data {
	d := Data{Project: p, Containers: h.ContainersOf(p.Name), host: h, users: h.usersBeside(p)}
	d.Mounts = h.Mounts(p)
	d.Dir = Resolve(p.Dir)

	d.Volumes = lists.Filter(h.Volumes, d.owns)
	slices.SortFunc(d.Volumes, func(a, b docker.Resource) int { return cmp.Compare(a.Name, b.Name) })

	for _, m := range d.Mounts {
		d.findGap(m)
	}
	for _, dir := range d.Dirs() {
		for _, u := range lists.Filter(d.usersOf(dir), func(u user) bool { return u.isRunning && !u.ReadOnly }) {
			d.AddGap(Gap{
				Place: places.Container.Named(u.container), HasData: true,
				Text: "does not pause " + u.name + ", which can write to " + dir, Remedy: "stop that container, or make its mount read-only",
			})
		}
	}
	return d
}

// usersBeside returns the mounts of all containers but those of a project. It adds the recorded mounts of the other projects that
// are present, or that have run later, as after a rename.
func (h Host) usersBeside(p Project) (users []user) {
	for _, other := range h.Projects {
		if other.Name == p.Name || !(other.IsPresent() || other.Until.After(p.Until) && !p.IsPresent()) {
			continue
		}
		for _, m := range h.unmeasured(other) {
			users = append(users, user{Mount: m, name: "the project " + other.Name, mayRun: other.IsPresent()})
		}
	}

	for _, c := range lists.Filter(h.Containers, func(c docker.Container) bool { return c.Project() != p.Name }) {
		name := strings.TrimPrefix(c.Name, "/")
		for _, m := range MountsOf(c) {
			m, _ = h.Locate(m) // the socket of a database is in its directory
			users = append(users, user{Mount: m, name: "the container " + name, container: name, mayRun: c.Runs(), isRunning: c.Runs()})
		}
	}
	return users
}

// usersOf returns the users of a directory, or of a part of it.
func (d *Data) usersOf(dir string) []user {
	dir = Resolve(dir)
	return lists.Filter(d.users, func(u user) bool { return u.Dir != "" && places.IsBelow(dir, u.Dir) })
}

// owns reports whether the files of a volume belong to the project.
func (d *Data) owns(v docker.Resource) bool {
	defined, isStored := places.MountOf(places.VolumeSource{Name: v.Name, Driver: v.Driver, Options: v.Options})
	if !isStored || defined.Remote || defined.Place.Kind() != places.Volume {
		return false
	}

	mounts := lists.Filter(d.Mounts, func(m Mount) bool { return m.Volume == v.Name })
	switch {
	case len(mounts) == 0:
		return v.Labels[docker.ProjectLabel] == d.Name || slices.Contains(d.Created, v.Name) || slices.Contains(d.Anonymous, v.Name)
	case mounts[0].Place.Kind() == places.Anonymous:
		return !d.isReplicated(mounts[0])
	case !mounts[0].External:
		return true
	}

	// An external volume is a common way to keep data from `docker compose down --volumes`.
	writes := slices.ContainsFunc(mounts, func(m Mount) bool { return !m.ReadOnly })
	return !slices.ContainsFunc(d.users, func(u user) bool { return u.Volume == v.Name && u.mayRun && (!u.ReadOnly || !writes) })
}

// isReplicated reports whether several containers each have an anonymous volume in one place. No import can give these back to them.
func (d *Data) isReplicated(m Mount) bool {
	return slices.ContainsFunc(d.Mounts, func(other Mount) bool {
		return other.Place == m.Place && other.Volume != m.Volume && m.Service != ""
	})
}

// IsExternal reports whether the project uses a volume that its compose files do not create.
func (d *Data) IsExternal(volume string) bool {
	return slices.ContainsFunc(d.Mounts, func(m Mount) bool { return m.Volume == volume && m.External })
}

// VolumeNames returns the names of Volumes.
func (d *Data) VolumeNames() []string {
	return lists.Map(d.Volumes, func(v docker.Resource) string { return v.Name })
}

// Dirs returns the directories that an export includes.
func (d *Data) Dirs() []string {
	return append([]string{d.Dir}, lists.Map(d.Volumes, func(v docker.Resource) string { return v.Mountpoint })...)
}

// findGap adds a mount to Gaps and Needs unless an export includes it.
func (d *Data) findGap(m Mount) {
	isIncluded := slices.ContainsFunc(d.Dirs(), func(dir string) bool { return m.Dir != "" && places.IsBelow(Resolve(dir), m.Dir) })
	name, remark := m.Place.Name(), ""

	switch isMissing := m.Dir == "" && !m.Remote; {
	case m.IsLost && !d.IsJobsOwn(m):
		d.AddGap(Gap{m.Place, "lacks " + string(m.Place) + ", which had data and is missing or empty", true, "restore it on the host"})
		return
	case isIncluded, isMissing:
		return
	case m.Remote:
		name, remark = "the volume "+name, ", which is not on this host"
	case m.Place.Kind() == places.Anonymous:
		name = "the anonymous volumes of the replicas of " + m.Service
	case m.Place.Kind() == places.Volume:
		name, remark = "the volume "+name, ", which others use"
	case m.Location != name:
		name, remark = m.Location, ", to which the link "+name+" leads"
	}
	d.AddGap(Gap{
		Place: m.Place, HasData: m.HasData(),
		Text: "leaves out " + name + " at " + m.Target + remark, Remedy: "move that data into a named local volume that only this project writes",
	})

	switch {
	case !m.ReadOnly:
	case m.Place.Kind() == places.Path && HasFiles(m.Dir, nil):
		d.Needs = lists.AppendNew(d.Needs, places.Path.Named(m.Dir))
	case m.External:
		d.Needs = lists.AppendNew(d.Needs, places.Volume.Named(m.Volume))
	}
}

// IsJobsOwn reports whether a mount is the anonymous volume of a job. A prune removes that with the job's container, and no
// service misses it.
func (p Project) IsJobsOwn(m Mount) bool {
	return m.Place.Kind() == places.Anonymous && slices.Contains(p.Jobs, m.Service)
}

// AddGap adds a gap, or merges it with one that has the same text.
func (d *Data) AddGap(g Gap) {
	i, isKnown := slices.BinarySearchFunc(d.Gaps, g, func(a, b Gap) int { return cmp.Compare(a.Text, b.Text) })
	if isKnown {
		d.Gaps[i].HasData = d.Gaps[i].HasData || g.HasData
	} else {
		d.Gaps = slices.Insert(d.Gaps, i, g)
	}
}

// Lacks reports whether the host lacks one of the Needs of another host.
func (h Host) Lacks(need places.Place) bool {
	if need.Kind() == places.Path {
		return !HasFiles(Resolve(need.Name()), nil)
	}
	return h.volume(need.Name()).Name == ""
}
