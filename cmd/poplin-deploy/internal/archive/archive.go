// Package archive writes and reads the export of a project. It is an ordinary tar, in this order:
//
//	poplin.json      the Manifest
//	directory/       the project's directory
//	volumes/NAME/    each volume
//	state/           what the deployer remembers
//
// A marker below complete/ follows each part. So a reader knows where to change its directory, and notices a cut.
// The marker is a file with a checksum. In version 1, which has no checksums, it is empty.
//
// The host's tar handles the files, because Go's library cannot write sparse ones. This package only finds the ends of entries,
// and checks their names.
package archive

import (
	"time"

	"github.com/poplin-net/poplin/cmd/internal/places"
	"github.com/poplin-net/poplin/schema"
)

const (
	version = 2

	manifestName = "poplin.json"
	markerPrefix = "complete/"
	// waitName is that of the empty files with which the source of a move shows that it is still there.
	waitName = markerPrefix + "waiting"

	blockSize = 512
	// endSize is that of the two empty blocks that end an archive.
	endSize = 2 * blockSize
)

// Manifest describes an archive.
type Manifest struct {
	Version     int         `json:"version"`
	Project     schema.Name `json:"project"`
	ComposeName string      `json:"composeName"`
	Node        string      `json:"node"`
	Time        time.Time   `json:"time"`
	// MoveID is set if the archive belongs to a move.
	MoveID string `json:"moveID,omitempty"`

	// DirectorySize is about what the directory takes on a disk, in bytes.
	DirectorySize int64    `json:"directorySize"`
	Volumes       []Volume `json:"volumes,omitempty"`
	// LeftOut describes the mounts whose files the archive lacks.
	LeftOut []string `json:"leftOut,omitempty"`

	// UserRange is docker.Client.UserRange of the source, or "" if that has not told it.
	UserRange string `json:"userRange,omitempty"`
	// Needs are the places that the target of a move must have, because the project only reads them.
	Needs places.List `json:"needs,omitempty"`
}

// Versions implements jsonfile.Versioned.
func (m *Manifest) Versions() (saved, newest int) { return m.Version, version }

// Size returns about what all parts take on a disk.
func (m *Manifest) Size() int64 {
	size := m.DirectorySize
	for _, v := range m.Volumes {
		size += v.Size
	}
	return size
}

// Volume is a volume of Docker.
type Volume struct {
	Name   string            `json:"name"`
	Labels map[string]string `json:"labels,omitempty"`
	Size   int64             `json:"size"`
}

// Part is a directory of the archive.
type Part string

// The parts beside the volumes.
const (
	Directory Part = "directory"
	State     Part = "state"
)

// Part returns the part with the files of a volume.
func (v Volume) Part() Part { return Part("volumes/" + v.Name) }
