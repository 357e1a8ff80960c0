package project

import (
	"crypto/sha1"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/files"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/state"
	"github.com/poplin-net/poplin/overlay/durable"
)

const withSecret = "{db: {image: a, secrets: [{source: key}]}}\nsecrets: {key: {file: ./key}}"

// addFormerFile writes a file as an earlier commit would have, and returns its path.
func (f *fake) addFormerFile(name, content string) string {
	source := f.t.TempDir()
	f.write(filepath.Join(source, name), content)

	id := fmt.Sprintf("%x", sha1.Sum(fmt.Appendf(nil, "blob %d\x00%s", len(content), content)))
	f.must(f.dir().Update(source, files.List{name: {ID: id, Mode: 0o644}}))
	return filepath.Join(f.dir().Path, name)
}

func TestDeletedEnvFileIsNotUsed(t *testing.T) {
	simulate(t, func(t *testing.T, f *fake) {
		path := f.addFormerFile(".env", "TAG=bad")
		f.deploy("{db: {image: a}}", "")

		if used, _ := os.ReadFile(f.path(state.DotEnvFile)); len(used) > 0 || durable.Exists(path) {
			t.Errorf("compose got %q; the file exists: %v", used, durable.Exists(path))
		}
	})
}

func TestDeletedSecretStopsNothing(t *testing.T) {
	simulate(t, func(_ *testing.T, f *fake) {
		f.addFormerFile("key", "committed")
		f.refuses(withSecret, state.Request{}, "which the commit deletes")
	})
}

func TestPasswordsCanMoveFromGitToTheHost(t *testing.T) {
	for name, services := range map[string]string{".env": "{db: {image: a}}", "key": withSecret} {
		simulate(t, func(t *testing.T, f *fake) {
			path := f.addFormerFile(name, "PASSWORD=leaked")
			f.write(path, "PASSWORD=new")
			f.deploy(services, "")
			f.deploy(services, "")

			if content, _ := os.ReadFile(path); string(content) != "PASSWORD=new" {
				t.Errorf("%s has %q", name, content)
			}
		})
	}
}

func TestOtherChangedFileCannotBeDeleted(t *testing.T) {
	simulate(t, func(t *testing.T, f *fake) {
		f.write(f.addFormerFile("site.conf", "committed"), "changed")
		f.refuses("{db: {image: a}}", state.Request{}, "site.conf was changed on this host, and deleted in git")

		f.begin("{db: {image: a}}", state.Request{Keep: true})
		f.Deploy(t.Context())
		f.deploy("{db: {image: b}}", "")
		if content, _ := os.ReadFile(filepath.Join(f.dir().Path, "site.conf")); string(content) != "changed" {
			t.Errorf("the file has %q", content)
		}
	})
}
