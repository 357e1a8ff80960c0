package transfer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/internal/places"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/archive"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/inventory"
	"github.com/poplin-net/poplin/schema/lists"
	"github.com/poplin-net/poplin/schema/text"
)

// destination is the directory of a part.
type destination struct {
	part archive.Part
	dir  string
	size int64
}

// receive imports an archive: that of a user, or that of a move.
func (j *job) receive(ctx context.Context) error {
	f := j.newFlow(ctx)
	defer f.close()

	r, err := archive.NewReader(f)
	if errors.Is(err, archive.ErrEmpty) && j.order.Verb == deploy.Receive {
		return ErrPeerGone
	} else if err != nil {
		return err
	}
	if err := cmp.Or(j.checkNames(r.Manifest), j.checkTarget(ctx)); err != nil {
		return err
	}
	if err := j.open(ctx); err != nil {
		return err
	}

	// The source of a move may have missed the end of its last attempt.
	if j.order.Verb == deploy.Receive && j.hold.Reason == deploy.Imported && j.hold.MoveID == r.Manifest.MoveID {
		return j.answer(isDone)
	}

	f.everyInterval(func() { _ = j.answer(isAlive) }) // the input ends, too, if the source has gone
	f.stall.Stop()

	// The first check spares a running project its drain.
	if err := j.checkRoom(ctx, r.Manifest); err != nil {
		return err
	}
	if err := j.checkFit(ctx, r.Manifest); err != nil {
		return err
	}
	if err := j.whileBorrowed(ctx, func() error { return j.install(f, r) }); err != nil {
		return err
	}

	exported := r.Manifest.Time.Format("2006-01-02 at 15:04 MST")
	j.Note(fmt.Sprintf("imported %s, which %s exported on %s", amount(f.passed.Load()), r.Manifest.Node, exported))
	if j.order.Verb == deploy.Import { // the source of a move names them itself
		j.noteGaps(r.Manifest)
	}
	return j.answer(isDone)
}

// checkNames refuses the archive of another project. The names of volumes, and the digests of finished jobs, depend on the name.
func (j *job) checkNames(m archive.Manifest) error {
	if j.order.IsUnlisted && m.Project == j.order.Project {
		j.order.ComposeName = m.ComposeName
	}
	if m.ComposeName == j.name() {
		return nil
	}

	return deploy.Error{
		What:   fmt.Sprintf("the archive has the project %s, which Docker calls %s, and not %s", m.Project, m.ComposeName, j.name()),
		Remedy: "name that project; or set spec.composeName of the Project to " + m.ComposeName,
	}
}

// checkFit refuses a host on which the project could not use its data.
func (j *job) checkFit(ctx context.Context, m archive.Manifest) (err error) {
	var host inventory.Host
	if host.Volumes, err = j.Docker.Volumes(ctx); err != nil {
		return err
	}
	if missing := lists.Filter(m.Needs, host.Lacks); len(missing) > 0 {
		return deploy.Error{
			What:   fmt.Sprintf("nothing was moved, because the project reads %s, which is missing or empty here", places.List(missing)),
			Remedy: "copy that from " + m.Node + " first; or add --force if the project needs none of it",
		}
	}

	own, err := j.Docker.UserRange(ctx)
	if err == nil && m.UserRange != "" && m.UserRange != own {
		return deploy.Error{
			What: fmt.Sprintf("containers could not use the files, because their root is %s on %s, and %s on this host",
				m.UserRange, m.Node, own),
			Remedy: "give Docker the same userns-remap, and the same ranges in /etc/subuid and /etc/subgid; or choose another node",
		}
	}
	return err
}

// checkRoom refuses to overwrite anything but the remains of an interrupted command.
func (j *job) checkRoom(ctx context.Context, m archive.Manifest) error {
	s, err := j.survey(ctx)
	if err != nil && !j.hold.Reason.IsIncomplete() {
		return err
	}

	var own, foreign []string
	if !j.hold.Reason.IsIncomplete() {
		own = j.traces(s)
	}
	for _, v := range m.Volumes {
		exists := !s.host.Lacks(places.Volume.Named(v.Name))
		if exists && !slices.Contains(s.VolumeNames(), v.Name) && !slices.Contains(j.hold.Volumes, v.Name) {
			foreign = append(foreign, v.Name)
		}
	}

	switch {
	case len(own) > 0 && j.runs(s):
		return deploy.Error{
			What: "the project runs on this host, and nothing is overwritten",
			Remedy: fmt.Sprintf("if it has started empty, as on a rebuilt host, or its data is to be replaced, run %s and %s, "+
				"and repeat this command. Otherwise choose another node",
				j.command(deploy.Stop), j.command(deploy.Purge)),
		}
	case len(own) > 0:
		return deploy.Error{
			What:   "nothing is overwritten, and this is in the way: " + text.JoinFirst(own, 3, ", "),
			Remedy: "choose another node; or delete that with " + j.command(deploy.Purge),
		}
	case len(foreign) > 0:
		return deploy.Error{
			What:   "nothing is overwritten, and this host has other volumes with these names: " + strings.Join(foreign, ", "),
			Remedy: "choose another node; or remove them there with `docker volume rm`",
		}
	}
	return nil
}

// traces describes all that the host has of the project.
func (j *job) traces(s survey) (found []string) {
	if entries, _ := os.ReadDir(s.Dir); len(entries) > 0 { // an import fails if it cannot be read
		found = append(found, s.Dir)
	}
	for _, name := range s.VolumeNames() {
		found = append(found, "the volume "+name)
	}

	if s.HasRun {
		found = append(found, j.stateDir())
	}
	if len(s.Containers) > 0 {
		found = append(found, "its containers")
	}
	return found
}

// install writes all parts. After a failure, it deletes them again.
func (j *job) install(f *flow, r *archive.Reader) error {
	m := r.Manifest
	if j.hold.Reason.IsIncomplete() {
		if err := j.wipe(f.ctx); err != nil {
			return err
		}
	}
	if err := j.checkRoom(f.ctx, m); err != nil {
		return err
	}

	former := j.hold
	j.hold.Volumes = lists.Map(m.Volumes, func(v archive.Volume) string { return v.Name })
	if err := j.setReason(deploy.Importing, m.Node); err != nil {
		return err
	}

	err := j.extract(f, r)
	if err == nil {
		j.hold.MoveID = m.MoveID
		return j.setReason(deploy.Imported, m.Node)
	}

	// Once the source of a move may be down, the target stays stopped: the commit may be on its way.
	if j.wipe(context.WithoutCancel(f.ctx)) == nil && !j.hasAgreed {
		err = errors.Join(err, j.setReason(former.Reason, former.Peer))
	}
	return fmt.Errorf("nothing was imported: %w", err)
}

func (j *job) extract(f *flow, r *archive.Reader) error {
	destinations, err := j.create(f.ctx, r.Manifest)
	if err != nil {
		return err
	}
	if err := checkSpace(destinations); err != nil {
		return err
	}

	j.hasAgreed = j.order.Verb == deploy.Receive
	if err := j.answer(isReady); err != nil {
		return err
	}

	f.stall.Reset(f.timeout)
	f.showProgress(r.Manifest.Size())
	for _, d := range destinations {
		if err := r.Extract(f.ctx, d.part, d.dir); err != nil {
			return err
		}
	}
	if err := r.Close(); err != nil {
		return err
	}

	f.stall.Stop()
	if err := j.Projects.Naturalize(j.name(), j.hold.Volumes, r.Manifest.MoveID != ""); err != nil {
		return err
	}
	return syncAll(destinations)
}

// create makes the directories of all parts, in the order of the archive.
func (j *job) create(ctx context.Context, m archive.Manifest) ([]destination, error) {
	// The mode of the original comes last, so nobody can read an env file before.
	err := errors.Join(
		os.MkdirAll(j.Projects.ProjectsDir, 0o755), os.MkdirAll(j.dir(), 0o700),
		os.RemoveAll(j.stateDir()), os.MkdirAll(j.stateDir(), 0o700),
	)
	if err != nil {
		return nil, err
	}

	all := []destination{{archive.Directory, j.dir(), m.DirectorySize}}
	for _, v := range m.Volumes {
		labels := maps.Clone(v.Labels)
		delete(labels, docker.AnonymousLabel) // no container protects it yet

		created, err := j.Docker.CreateVolume(ctx, v.Name, labels)
		if err != nil {
			return nil, err
		}
		all = append(all, destination{v.Part(), created.Mountpoint, v.Size})
	}
	return append(all, destination{archive.State, j.stateDir(), 0}), nil
}

// checkSpace keeps an import from filling the disk of other projects.
func checkSpace(destinations []destination) error {
	needed := map[unix.Fsid]int64{}

	for _, d := range destinations {
		var disk unix.Statfs_t
		if err := unix.Statfs(d.dir, &disk); err != nil {
			return &fs.PathError{Op: "statfs", Path: d.dir, Err: err}
		}

		needed[disk.Fsid] += d.size
		if free := int64(disk.Bavail) * int64(disk.Bsize); needed[disk.Fsid] > free && disk.Blocks > 0 {
			return fmt.Errorf("the data needs about %s, and the disk of %s has %s free", amount(needed[disk.Fsid]), d.dir, amount(free))
		}
	}
	return nil
}

// syncAll returns when the data would survive a power cut.
func syncAll(destinations []destination) error {
	for _, d := range destinations {
		dir, err := os.Open(d.dir)
		if err != nil {
			return err
		}
		if err := cmp.Or(unix.Syncfs(int(dir.Fd())), dir.Close()); err != nil {
			return &fs.PathError{Op: "sync", Path: d.dir, Err: err}
		}
	}
	return nil
}
