package deploy

import "io/fs"

const (
	// ManifestFile has the Manifest as JSON. It is in the directory of `poplin sync`, which replaces it atomically.
	ManifestFile = "manifest.json"
	// ManifestVersion is the version of the layout.
	ManifestVersion = 1
)

// Manifest describes the installed revision as the source has it. A checkout can differ, because containers may write to it.
type Manifest struct {
	Version int `json:"version"`
	// Commit is the full ID of the commit, or the digest of an artifact.
	Commit string `json:"commit"`
	// Signed says that a trusted key has signed the commit.
	Signed bool `json:"signed"`
	// Documents is the source.Tree.Digest of the commit.
	Documents string `json:"documents"`
	// Files has the files and symbolic links by their paths below the synced path.
	Files      map[string]File `json:"files"`
	Submodules []string        `json:"submodules,omitempty"`
}

// File is a committed file or symbolic link.
type File struct {
	// ID is that of git's blob: SHA-1 or SHA-256, in hexadecimal.
	ID string `json:"id"`
	// Mode is 0644, 0755 or fs.ModeSymlink.
	Mode fs.FileMode `json:"mode"`
	// Target is that of a symbolic link in the checkout. Readers must compare it with ID.
	Target string `json:"target,omitempty"`
}
