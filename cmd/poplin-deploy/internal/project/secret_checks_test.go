package project

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/state"
)

func TestUndeliveredPasswordsStopNothing(t *testing.T) {
	const (
		plain     = "{db: {image: db}}"
		envFile   = "{db: {image: db, env_file: [{path: ./db.sops.env, required: false}]}}"
		mountsKey = "{db: {image: db, volumes: [{type: bind, source: ./key, target: /key}]}}"
	)

	for name, c := range map[string]struct {
		decrypts                     bool
		file, fixture, project, want string
	}{
		"no decrypt":           {false, ".sops.env", "first.sops.env", plain, "shop/.sops.env is encrypted, but the Project does not decrypt"},
		"no decrypt, env_file": {false, "db.sops.env", "first.sops.env", envFile, "shop/db.sops.env is encrypted, but"},
		"no decrypt, mount":    {false, "key", "first.sops.pem", mountsKey, "shop/key is encrypted, but"},
		"other name":           {true, "enc.env", "first.sops.env", plain, "shop/enc.env is encrypted, but"},
		"other name, mount":    {true, "key", "first.sops.pem", mountsKey, "shop/key is encrypted, but"},
		"env_file":             {true, "db.sops.env", "first.sops.env", envFile, "only in its decrypted form"},
		"default": {
			true, "db.sops.env", "password.sops.env", `{db: {image: db, hostname: "${DB_PASSWORD:-changeme}"}}`, "DB_PASSWORD gets its default",
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, f *fake) {
				f.deploy(plain, "")
				f.commitEncrypted(c.file, c.fixture)
				f.decrypts = c.decrypts
				f.refuses(c.project, state.Request{}, c.want)
			})
		})
	}
}

func TestEncryptedCopyOnTheHostIsRefused(t *testing.T) {
	for name, fixture := range map[string]string{".env": "first.sops.env", "key": "first.sops.pem"} {
		simulate(t, func(t *testing.T, f *fake) {
			const project = "{db: {image: db, secrets: [{source: key}]}}\nsecrets: {key: {file: ./key}}"
			f.write(filepath.Join(f.dir().Path, "key"), "plain")
			f.deploy(project, "")

			content, err := os.ReadFile(fixtures + fixture)
			f.must(err)
			f.write(filepath.Join(f.dir().Path, name), string(content))
			f.refuses(project, state.Request{}, name+" is still encrypted")
		})
	}
}

func TestProjectWaitsForItsHostFiles(t *testing.T) {
	simulate(t, func(t *testing.T, f *fake) {
		const project = "{db: {image: db}}"
		dotEnv := filepath.Join(f.dir().Path, ".env")
		f.passwords.HostFiles = []string{".env", "keys/a"}

		_, err := f.prepare(project, state.Request{})
		if e := Explain(err); !strings.Contains(e.What, "lacks .env, keys/a") || !strings.Contains(e.Remedy, dotEnv+"' <.env") {
			t.Errorf("got %+v", e)
		}

		f.write(dotEnv, "")
		f.must(os.MkdirAll(filepath.Join(f.dir().Path, "keys/a"), 0o755))
		f.refuses(project, state.Request{}, "lacks .env, keys/a")

		f.write(dotEnv, firstEnv)
		f.refuses(project, state.Request{}, "lacks keys/a")

		f.commitEncrypted("keys/a.sops", "first.sops.pem")
		f.deploy(project, "")
	})
}

func TestHostFileStaysWhenItLeavesGit(t *testing.T) {
	simulate(t, func(t *testing.T, f *fake) {
		f.committed = map[string]string{".env": firstEnv}
		f.deploy(withoutMounts, "")

		f.committed = nil
		f.passwords.HostFiles = []string{".env"}
		f.deploy(withoutMounts, "")
		f.wantEvents()
		f.wantMode(".env", firstEnv, 0o644)
	})
}

// Release 0.5.0 deploys encrypted files as `decrypt: false` does.
func TestDeployedVersionWithEncryptedFilesStillRuns(t *testing.T) {
	simulate(t, func(t *testing.T, f *fake) {
		f.commitEncrypted(".sops.env", "first.sops.env")
		f.decrypts = false
		f.passwords.DecryptsNothing = true
		f.deploy("{db: {image: db}}", "")

		f.open("shop")
		f.passwords.DecryptsNothing = false
		f.deploy("{db: {image: db}}", "")
		f.wantEvents()
		if warnings := f.Watch(t.Context()).Warnings; len(warnings) != 1 || !strings.Contains(warnings[0].What, "does not decrypt") {
			t.Errorf("got %v", warnings)
		}

		f.refuses("{db: {image: newer}}", state.Request{}, "does not decrypt")
	})
}
