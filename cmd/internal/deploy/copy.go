package deploy

import (
	"time"

	"github.com/poplin-net/poplin/schema"
)

// Copy is what one host has of a project. Hosts compare their copies before one of them starts the project.
type Copy struct {
	// Name and Path are those of the Project at its last turn. They are unknown if a release before 0.6.0 has removed it.
	Name        schema.Name `json:"name,omitzero"`
	Path        string      `json:"path,omitempty"`
	ComposeName string      `json:"composeName"`

	Use Use `json:"use"`
	// HasData says that a writable mount has files that are not from git.
	HasData bool `json:"hasData,omitempty"`
	// LeftBehind is the annotation places.LeaveBehind of its last turn. Those entries do not give up this copy.
	LeftBehind string `json:"leftBehind,omitempty"`
	// Since and Until are the start and the end of its last run, as far as the host knows them.
	Since time.Time `json:"since,omitzero"`
	Until time.Time `json:"until,omitzero"`
}

// Use is how current a Copy is. A greater one is more likely to have the newest data.
type Use int

// The uses.
const (
	NoCopy    Use = iota
	Spare         // removed by a commit, moved away, or imported and not started
	Suspended     // stopped by a command
	InUse
)

// handover is how long a former host may still run a project after the new one has begun to.
const handover = 2 * time.Minute

// Supersedes reports whether a project would miss the data of this copy if it started with another.
func (c Copy) Supersedes(other Copy) bool {
	// Copies that have run side by side, as on the hosts of a selector, are not each other's successors.
	isSuccessor := c.Since.After(other.Since) && c.Since.After(other.Until.Add(-handover)) && (c.Until.IsZero() || c.Until.After(other.Until))

	switch {
	case !c.HasData, c.Use < other.Use:
		return false
	case c.Use == other.Use:
		return isSuccessor && !other.Until.IsZero()
	}
	return other.Use != Suspended || isSuccessor
}

// Search is the daemon's answer to Status.Search.
type Search struct {
	ID string `json:"id"`
	// WaitsFor is set while the search goes on.
	WaitsFor string `json:"waitsFor,omitempty"`
	// Refusal says which hosts have data that this one lacks.
	Refusal Error `json:"refusal,omitzero"`
	// Doubt is a refusal that holds only if the project would start with an empty writable mount.
	Doubt Error `json:"doubt,omitzero"`
}
