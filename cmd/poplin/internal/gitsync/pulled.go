package gitsync

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
)

const (
	// pulledDir has the artifact that was unpacked last. Edits are undone from it.
	pulledDir = "pulled"
	// pullRecordFile has the pullRecord.
	pullRecordFile = "pulled.json"
	// revisionFile tells the daemon the commit of an artifact; see package source.
	revisionFile = ".revision"
)

// pullRecord describes the unpacked artifact, so that an agent need not pull it again after a restart.
type pullRecord struct {
	URL       string `json:"url"` // without credentials
	Path      string `json:"path"`
	PlainHTTP bool   `json:"plainHTTP,omitempty"`

	Offered string `json:"offered,omitempty"` // the digest that the registry tells; for an index it differs from Digest
	Digest  string `json:"digest,omitempty"`  // of the manifest that has the layer
	ID      string `json:"id,omitempty"`      // of the revision
	Files   string `json:"files,omitempty"`   // checksum of the files below Path, or "" if the artifact lacks that directory
}

// pulledArtifact is the unpacked artifact.
type pulledArtifact struct {
	pullRecord
	saved pullRecord // what the file has
	dir   string     // of the agent
	tree  checkout   // of Path
}

// openPulled continues with the artifact of an earlier agent for the same source, if its record is readable.
func openPulled(dir, url, path string) *pulledArtifact {
	p := &pulledArtifact{dir: dir, tree: checkout{dir: filepath.Join(dir, pulledDir, path)}}
	content, _ := os.ReadFile(filepath.Join(dir, pullRecordFile))

	p.pullRecord = pullRecord{URL: url, Path: path}
	if json.Unmarshal(content, &p.saved) == nil && p.saved.URL == url && p.saved.Path == path {
		p.pullRecord = p.saved
	}
	return p
}

// save writes the record if it has changed. It does not wait for the disk, because damage costs only a pull.
func (p *pulledArtifact) save() error {
	if p.saved == p.pullRecord {
		return nil
	}

	content, _ := json.Marshal(p.pullRecord) // cannot fail
	if err := os.WriteFile(filepath.Join(p.dir, pullRecordFile), content, 0o600); err != nil {
		return err
	}
	p.saved = p.pullRecord
	return nil
}

// has reports whether the artifact with a digest is unpacked and undamaged.
func (p *pulledArtifact) has(digest string) bool {
	return digest != "" && digest == p.Offered && (p.Files == "" || p.tree.scan(true) == nil && p.checksum() == p.Files)
}

// checksum covers the files that the last scan has found.
func (p *pulledArtifact) checksum() string {
	hash := sha256.New()
	for _, file := range slices.Sorted(maps.Keys(p.tree.files)) {
		fmt.Fprintln(hash, file, p.tree.files[file].id)
	}
	return fmt.Sprintf("%x", hash.Sum(nil))
}

// replace takes the directory into which an artifact was unpacked. It leaves Offered empty.
func (p *pulledArtifact) replace(unpacked, digest, id string) error {
	p.pullRecord = pullRecord{URL: p.URL, Path: p.Path, PlainHTTP: p.PlainHTTP, Digest: digest, ID: id}
	p.tree = checkout{dir: p.tree.dir}

	dir := filepath.Join(p.dir, pulledDir)
	if err := os.RemoveAll(dir); err != nil {
		return err
	}
	if err := os.Rename(unpacked, dir); err != nil {
		return err
	}

	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	if info, err := root.Lstat(p.Path); err != nil || !info.IsDir() {
		return nil
	}

	file := filepath.Join(p.Path, revisionFile)
	if err := root.RemoveAll(file); err != nil {
		return err
	}
	if err := root.WriteFile(file, []byte(id+"\n"), 0o644); err != nil {
		return err
	}

	if err := p.tree.scan(true); err != nil {
		return err
	}
	p.Files = p.checksum()
	return nil
}

// revision returns the files that the last scan has found, as a revision with a name.
func (p *pulledArtifact) revision(name string) *revision {
	r := &revision{id: p.ID, name: name, files: make(map[string]blob), sha256: true}
	for file, found := range p.tree.files {
		r.files[file] = found.blob
	}

	return p.tree.copyOf(r)
}
