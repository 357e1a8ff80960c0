package project

import (
	"io/fs"
	"maps"
	"slices"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/internal/jsonfile"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/files"
	"github.com/poplin-net/poplin/schema/lists"
)

const (
	historyVersion = 1

	// maxWorked limits history.Worked.
	maxWorked = 20
)

// history is the content of historyFile: what the next preparation has to know of earlier ones. It has no passwords.
type history struct {
	Version int `json:"version"`
	// Worked has a digest of the files of each successful turn before the last preparation, the oldest first.
	Worked []string `json:"worked,omitempty"`
	// Digests has the digests of services, networks and volumes by their meaning; see identify.
	Digests map[string]string `json:"digests"`
	// Origins has the reference with which a registry delivers an image again, by the image's ID.
	Origins map[string]string `json:"origins"`
	// Pulled has the IDs of the images that are known to be from a registry.
	Pulled map[string]bool `json:"pulled"`
	// Substitutes are the images that stand in for pruned ones.
	Substitutes []substitute `json:"substitutes,omitempty"`
	// Imported has the IDs of the images with which an import has arrived, and which no registry can deliver again.
	Imported []string `json:"imported,omitempty"`
	// Starting has the IDs of the containers whose hooks have begun, and have not succeeded.
	Starting []string `json:"starting,omitempty"`

	// Mounts are those of the containers that release 0.5.0 has removed last. Only loadRecord reads them.
	Mounts []docker.Mount `json:"mounts,omitempty"`

	// Decrypted has the last version of each file that a turn has decrypted, also of those that now belong to the host.
	Decrypted files.List `json:"decrypted,omitempty"`
	// OpenMode is the mode that the project's directory had before a turn closed it, or 0.
	OpenMode fs.FileMode `json:"openMode,omitempty"`

	// HostFiles has a digest of each env file and secret of the host, as the last successful preparation has read it.
	HostFiles map[string]string `json:"hostFiles,omitempty"`
	// Prepared has the Plan.Images of the last preparation, as far as that has got.
	// Warnings are those of the last successful one, and of its turn.
	Prepared map[string]string `json:"prepared,omitempty"`
	Warnings []deploy.Error    `json:"warnings,omitempty"`
}

func (h *history) Versions() (saved, newest int) { return h.Version, historyVersion }

// substitute is an image that was pulled or built again. Digests keep the original's ID, so that a prune repeats no job.
type substitute struct {
	Reference string `json:"reference"`
	ID        string `json:"id"`
	Original  string `json:"original"`
}

func (p *Project) saveHistory() error { return jsonfile.Replace(p.path(historyFile), p.history) }

// recallLastTurn adds the last turn to the history if it has succeeded.
func (p *preparation) recallLastTurn() error {
	last := p.state.Outcome
	if last.Plan == nil || last.Unfinished || last.Broken != "" || p.record.IsStopped {
		return nil
	}

	worked := slices.Compact(append(p.history.Worked, digest(last.Plan.Target.Files)))
	p.history.Worked = worked[max(len(worked)-maxWorked, 0):]
	return nil
}

// saveResult saves a successful preparation, and drops the entries to which nothing refers any more.
func (p *preparation) saveResult(plan *Plan) error {
	h := &p.history
	h.Prepared = plan.Images
	h.Warnings = p.warnings
	h.HostFiles = p.hostFileDigests()

	digests := slices.Concat(p.knownDigests(), plan.digests())
	maps.DeleteFunc(h.Digests, func(_, d string) bool { return !slices.Contains(digests, d) })

	images := p.neededImages()
	maps.DeleteFunc(h.Origins, func(id, _ string) bool { return !slices.Contains(images, id) })
	maps.DeleteFunc(h.Pulled, func(id string, _ bool) bool { return !slices.Contains(images, id) })
	h.Imported = lists.Filter(h.Imported, func(id string) bool { return slices.Contains(images, id) })
	h.Substitutes = lists.Filter(h.Substitutes, func(s substitute) bool { return slices.Contains(images, s.ID) })

	return p.saveHistory()
}
