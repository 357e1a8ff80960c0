package state

import (
	"io/fs"
	"slices"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/files"
)

const (
	HistoryVersion = 1

	// maxWorked limits History.Worked.
	maxWorked = 20
)

// History is the content of HistoryFile: what the next preparation has to know of earlier ones. It has no passwords.
type History struct {
	Version int `json:"version"`
	// Worked has a digest of the files of each successful turn before the last preparation, the oldest first.
	Worked []string `json:"worked,omitempty"`
	// Digests has the digests of services, networks and volumes by their meaning.
	Digests map[string]string `json:"digests"`
	// Origins has the reference with which a registry delivers an image again, by the image's ID.
	Origins map[string]string `json:"origins"`
	// Pulled has the IDs of the images that are known to be from a registry.
	Pulled map[string]bool `json:"pulled"`
	// Substitutes are the images that stand in for pruned ones.
	Substitutes []Substitute `json:"substitutes,omitempty"`
	// Imported has the IDs of the images with which an import has arrived, and which no registry can deliver again.
	Imported []string `json:"imported,omitempty"`
	// Starting has the IDs of the containers whose hooks have begun, and have not succeeded.
	Starting []string `json:"starting,omitempty"`

	// Mounts are those of the containers that release 0.5.0 has removed last. Only a project without a RecordFile needs them.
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

// Versions implements jsonfile.Versioned.
func (h *History) Versions() (saved, newest int) { return h.Version, HistoryVersion }

// Substitute is an image that was pulled or built again. Digests keep the original's ID, so that a prune repeats no job.
type Substitute struct {
	Reference string `json:"reference"`
	ID        string `json:"id"`
	Original  string `json:"original"`
}

// Original returns the ID that digests have for the image with a reference and an ID.
func (h *History) Original(reference, id string) string {
	for _, s := range h.Substitutes {
		if s.Reference == reference && s.ID == id {
			return s.Original
		}
	}
	return id
}

// RecallTurn adds the last turn to Worked if it has succeeded, and the project is not stopped.
func (h *History) RecallTurn(last Outcome) {
	if last.Plan == nil || last.Unfinished || last.Broken != "" || last.Stopped {
		return
	}

	worked := slices.Compact(append(h.Worked, Digest(last.Plan.Target.Files)))
	h.Worked = worked[max(len(worked)-maxWorked, 0):]
}

// Warnings collects the warnings of a preparation.
type Warnings []deploy.Error

// Add appends a warning.
func (w *Warnings) Add(what, remedy string) {
	*w = append(*w, deploy.Error{What: what, Remedy: remedy})
}
