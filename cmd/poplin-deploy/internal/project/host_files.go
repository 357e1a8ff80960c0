package project

import (
	"maps"
	"path/filepath"
	"slices"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/schema/lists"
)

// hostFileDigests returns history.HostFiles. It includes the env files that the host may still add.
func (p *preparation) hostFileDigests() map[string]string {
	digests := map[string]string{}
	for _, name := range append([]string{filepath.Join(p.base(), ".env")}, p.inputs.EnvFiles...) {
		if filepath.IsLocal(name) && !p.isCommitted(name) {
			digests[name] = digest("")
		}
	}

	for _, s := range p.services() {
		for _, path := range p.secretFiles(s) {
			if name, isInside := below(p.dir().Path, path); isInside && !p.isCommitted(name) {
				digests[name] = p.digestOnHost(name)
			}
		}
	}

	for name, content := range p.hostFiles {
		digests[name] = digest(string(content))
	}
	return digests
}

func (p *Project) digestOnHost(name string) string {
	content, _ := p.dir().ReadFile(name) // the next preparation reports the error
	return digest(string(content))
}

// unappliedFiles warns of the env files and secrets that were edited since the last preparation.
func (p *Project) unappliedFiles() deploy.Error {
	edited := lists.Filter(slices.Sorted(maps.Keys(p.history.HostFiles)), func(name string) bool {
		return p.digestOnHost(name) != p.history.HostFiles[name]
	})
	if len(edited) == 0 {
		return deploy.Error{}
	}

	return deploy.Error{What: "the containers do not have the last change of " + p.someFiles(edited), Remedy: p.applyAgain()}
}
