package gitsync

import (
	"bytes"
	"context"
	"encoding/json"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/overlay/durable"
)

// writeManifest describes the revision behind the link for poplin-deploy. It must be the last one that was validated.
func (s *store) writeManifest(r *revision) error {
	path := filepath.Join(s.dir, deploy.ManifestFile)
	if s.described == r && durable.HasEntry(path) {
		return nil
	}

	content, err := json.Marshal(s.manifest(r))
	if err != nil {
		return err
	}
	if former, _ := os.ReadFile(path); !bytes.Equal(former, content) {
		if err := durable.Replace(path, content); err != nil {
			return err
		}
	}

	s.described = r
	return nil
}

func (s *store) manifest(r *revision) deploy.Manifest {
	files := make(map[string]deploy.File, len(r.files))
	for name, b := range r.files {
		file := deploy.File{ID: b.id, Mode: 0o644}
		if b.isLink {
			file.Mode = fs.ModeSymlink
			file.Target, _ = os.Readlink(filepath.Join(s.current.dir, name)) // the reader notices a wrong one
		} else if b.isExecutable {
			file.Mode = 0o755
		}
		files[name] = file
	}

	return deploy.Manifest{
		Version: deploy.ManifestVersion, Commit: r.id, Signed: r.signed, Documents: s.digest, Files: files, Submodules: r.submodules,
	}
}

// restoreManifest describes the commit that an earlier release has delivered, for a host that cannot fetch it again.
func (s *store) restoreManifest(ctx context.Context, source fetcher) error {
	name := s.linked()
	if !isCommit(name) || durable.HasEntry(filepath.Join(s.dir, deploy.ManifestFile)) {
		return nil
	}

	s.findCurrent()
	for _, r := range source.fetchedEarlier(ctx, []string{name}) {
		if r.id == name && s.current.equalsButForStrays(r) && s.validate(r, s.current.dir) == nil {
			r.signed = s.readDelivered() == deliveredLine(r.id, true)
			return s.writeManifest(r)
		}
	}
	return nil
}
