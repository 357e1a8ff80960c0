package project

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/state"
	"github.com/poplin-net/poplin/overlay/durable"
)

const (
	fixtures = "../secrets/testdata/"

	// The fake does not interpolate, so the services take their passwords as secrets.
	withSecrets = `
  db: {image: db, secrets: [{source: db}]}
  mail: {image: mail, secrets: [{source: mail}]}
  tls: {image: tls, volumes: [{type: bind, source: ./key.pem, target: /key}]}
secrets: {db: {environment: DB}, mail: {environment: MAIL}}`
	withoutMounts = "{db: {image: db, secrets: [{source: db}]}}\nsecrets: {db: {environment: DB}}"
)

// commitEncrypted takes pairs of a name in the commit and a fixture.
func (f *fake) commitEncrypted(pairs ...string) {
	f.decrypts = true
	f.host.KeyFile = fixtures + "age.key"
	f.committed = map[string]string{}

	for pair := range slices.Chunk(pairs, 2) {
		content, err := os.ReadFile(fixtures + pair[1])
		f.must(err)
		f.committed[pair[0]] = string(content)
	}
}

func (f *fake) wantMode(name, want string, mode fs.FileMode) {
	f.t.Helper()
	path := filepath.Join(f.dir().Path, name)
	info, err := os.Stat(path)
	f.must(err)

	if content, _ := os.ReadFile(path); string(content) != want || info.Mode().Perm() != mode {
		f.t.Errorf("%s has %q with mode %v, want %q with %v", name, content, info.Mode().Perm(), want, mode)
	}
}

const firstEnv = "DB=hunter2\nMAIL=swordfish\n"

func TestChangedPasswordReplacesOnlyItsServices(t *testing.T) {
	simulate(t, func(t *testing.T, f *fake) {
		f.commitEncrypted(".sops.env", "first.sops.env", "key.sops.pem", "first.sops.pem")
		f.deploy(withSecrets, "")
		f.wantMode(".env", firstEnv, 0o600)
		if durable.Exists(filepath.Join(f.dir().Path, ".sops.env")) {
			t.Error("the host has the encrypted file")
		}

		f.commitEncrypted(".sops.env", "rotated.sops.env", "key.sops.pem", "first.sops.pem")
		f.open("shop")
		f.deploy(withSecrets, "")
		f.wantEvents()

		f.commitEncrypted(".sops.env", "second.sops.env", "key.sops.pem", "first.sops.pem")
		f.deploy(withSecrets, "")
		f.wantEvents("stop db", "start db")

		f.commitEncrypted(".sops.env", "second.sops.env", "key.sops.pem", "second.sops.pem")
		f.deploy(withSecrets, "")
		f.wantEvents("stop tls", "start tls")

		// After a restart, the agent has only the target of the last turn.
		f.open("shop")
		f.must(os.RemoveAll(f.path(state.DecryptedDir)))
		plan, err := f.Prepare(t.Context(), f.Outcome().Plan.Target, state.Request{}, nil)
		f.must(err)
		if !reflect.DeepEqual(plan.Target, f.Outcome().Plan.Target) || len(f.Watch(t.Context()).Warnings) > 0 {
			t.Errorf("got %+v, and %v", plan.Target, f.Watch(t.Context()).Warnings)
		}
	})
}

func TestLinkToDecryptedFileFollowsItsChanges(t *testing.T) {
	simulate(t, func(t *testing.T, f *fake) {
		const project = "{tls: {image: tls, volumes: [{type: bind, source: ./live/link, target: /key}]}}"
		f.links = map[string]string{"live": ".", "link": "key.pem"}

		for _, version := range []string{"first", "second"} {
			f.commitEncrypted("key.sops.pem", version+".sops.pem")
			f.deploy(project, "")
			f.wantMode("link", version+"-key\n", 0o644)
		}
		f.wantEvents("stop tls", "start tls")
	})
}

func TestDigestsTellNothingOfPasswords(t *testing.T) {
	var targets, labels []string
	for range 2 {
		simulate(t, func(t *testing.T, f *fake) {
			f.commitEncrypted(".sops.env", "first.sops.env")
			f.deploy(withoutMounts, "")

			target := f.Outcome().Plan.Target
			targets = append(targets, target.Digest(), f.target.Digest())
			labels = append(labels, f.containers[0].Config.Labels[deploy.DigestLabel])
		})
	}

	if len(slices.Compact(targets)) != 1 || labels[0] == labels[1] {
		t.Errorf("two hosts have the targets %q, and the labels %q", targets, labels)
	}
}

func TestBadEncryptedFilesStopNothing(t *testing.T) {
	simulate(t, func(t *testing.T, f *fake) {
		f.commitEncrypted(".sops.env", "first.sops.env")
		f.deploy(withoutMounts, "")

		for want, pairs := range map[string][]string{
			"cannot decrypt shop/.sops.env: it is not encrypted for this host": {".sops.env", "foreign.sops.env"},
			"cannot decrypt shop/a/b.sops.pem: it is not encrypted,":           {".sops.env", "second.sops.env", "a/b.sops.pem", "age.key"},
			"git also has .env":           {".sops.env", "first.sops.env", ".env", "first.sops.env.want"},
			"shop/.env is encrypted, but": {".env", "first.sops.env"},
		} {
			f.commitEncrypted(pairs...)
			f.refuses(withoutMounts, state.Request{}, want)
		}

		f.commitEncrypted(".sops.env", "first.sops.env")
		f.refuses("{db: {image: db, volumes: [{type: bind, source: ./.sops.env, target: /e}]}}", state.Request{},
			"only in its decrypted form")
		f.refuses("{db: {image: typo}}", state.Request{}, "denied for ***")
		f.wantMode(".env", firstEnv, 0o600)
	})
}

func TestEnvFileOfTheHostIsTakenOverOnlyWithTheSameValues(t *testing.T) {
	simulate(t, func(t *testing.T, f *fake) {
		path := filepath.Join(f.dir().Path, ".env")
		f.write(path, "# mine\nMAIL='swordfish'\n\nDB=hunter2\n")
		f.deploy("{db: {image: db}}", "")

		f.commitEncrypted(".sops.env", "second.sops.env")
		f.refuses("{db: {image: db}}", state.Request{}, "was written on this host, and differs")

		f.commitEncrypted(".sops.env", "first.sops.env")
		f.deploy("{db: {image: db}}", "")
		f.wantEvents()
		f.wantMode(".env", firstEnv, 0o600)

		f.write(path, firstEnv+"MORE=1\n")
		f.deploy("{db: {image: db}}", "")
		f.commitEncrypted(".sops.env", "second.sops.env")
		f.refuses("{db: {image: db}}", state.Request{}, "was written on this host, and differs")
		f.wantMode(".env", firstEnv+"MORE=1\n", 0o600)
	})
}

func TestEnvFileIsTakenOverInTheFirstTurn(t *testing.T) {
	simulate(t, func(t *testing.T, f *fake) {
		f.write(filepath.Join(f.dir().Path, ".env"), firstEnv+"\n")
		f.commitEncrypted(".sops.env", "first.sops.env")
		f.deploy(withoutMounts, "")
		f.wantMode(".env", firstEnv, 0o600)
	})
}

func TestRevertOfThePasswordsLosesNone(t *testing.T) {
	simulate(t, func(t *testing.T, f *fake) {
		for _, decrypts := range []bool{true, false} {
			f.commitEncrypted(".sops.env", "first.sops.env")
			f.deploy(withoutMounts, "")

			f.committed = nil
			f.decrypts = decrypts
			f.deploy(withoutMounts, "")
			f.wantEvents()
			f.wantMode(".env", firstEnv, 0o600)
			if warnings := f.Watch(t.Context()).Warnings; (len(warnings) == 1) != decrypts {
				t.Errorf("got %v", warnings)
			}

			// The correction needs no login on the host.
			f.open("shop")
			f.commitEncrypted(".sops.env", "second.sops.env")
			f.deploy(withoutMounts, "")
			f.wantEvents("stop db", "start db")
		}
	})
}

func TestRemediesLeadToTheEncryptedFile(t *testing.T) {
	simulate(t, func(t *testing.T, f *fake) {
		f.commitEncrypted(".sops.env", "first.sops.env")
		f.configStderr = `The \"OTHER\" variable is not set. Defaulting to a blank string.`

		_, err := f.prepare("{db: {image: db, hostname: $OTHER}}", state.Request{})
		if remedy := Explain(err).Remedy; !strings.Contains(remedy, "add OTHER=VALUE with `sops edit shop/.sops.env`, and push") {
			t.Errorf("got %v: %s", err, remedy)
		}
	})
}

func TestFailedTakeoverLosesNoEnvFile(t *testing.T) {
	simulate(t, func(t *testing.T, f *fake) {
		f.write(filepath.Join(f.dir().Path, ".env"), firstEnv+"\n")
		f.commitEncrypted(".sops.env", "first.sops.env")
		plan, err := f.prepare(withoutMounts, state.Request{})
		f.must(errors.Join(err, os.RemoveAll(f.path(state.DecryptedDir))))
		if f.Begin(t.Context(), plan) == nil {
			t.Fatal("the update has not failed")
		}

		f.committed = nil
		f.decrypts = false
		f.deploy(withoutMounts, "")
		f.wantMode(".env", firstEnv+"\n", 0o600)
	})
}

func TestFileThatIsNoLongerEncryptedIsReadable(t *testing.T) {
	simulate(t, func(t *testing.T, f *fake) {
		for _, plain := range []string{"first.sops.pem.want", "second.sops.pem.want"} {
			f.commitEncrypted("key.sops.pem", "first.sops.pem")
			f.deploy(withSecrets, "")

			f.commitEncrypted("key.pem", plain)
			f.deploy(withSecrets, "")
			f.wantMode("key.pem", f.committed["key.pem"], 0o644)
		}
	})
}

func TestDirectoryStaysClosedForFilesThatWereDecrypted(t *testing.T) {
	simulate(t, func(t *testing.T, f *fake) {
		f.commitEncrypted("key.sops.pem", "first.sops.pem")
		f.deploy(withSecrets, "")
		f.decrypts = false
		f.passwords.DecryptsNothing = true
		f.deploy(withSecrets, "")

		f.commitEncrypted(".sops.env", "first.sops.env")
		f.deploy(withSecrets, "")
		f.wantMode(".", "", 0o700)
	})
}

func TestDecryptedFilesStayWithoutTheField(t *testing.T) {
	simulate(t, func(t *testing.T, f *fake) {
		f.commitEncrypted(".sops.env", "first.sops.env", "key.sops.pem", "first.sops.pem")
		f.deploy(withoutMounts, "")

		f.commitEncrypted(".sops.env", "first.sops.env")
		f.deploy(withoutMounts, "")
		if durable.Exists(filepath.Join(f.dir().Path, "key.pem")) {
			t.Error("a file that git has deleted stays")
		}

		f.decrypts = false
		f.passwords.DecryptsNothing = true
		f.deploy(withoutMounts, "")
		f.wantEvents()
		f.wantMode(".env", firstEnv, 0o600)
		f.wantMode(".sops.env", f.committed[".sops.env"], 0o644)
	})
}

func TestUsersOfTheHostReadNoDecryptedFile(t *testing.T) {
	simulate(t, func(t *testing.T, f *fake) {
		f.afterCommand = func() {
			dir, dirErr := os.Stat(f.dir().Path)
			key, keyErr := os.Stat(filepath.Join(f.dir().Path, "key.pem"))
			if errors.Join(dirErr, keyErr) == nil && dir.Mode()&0o011 != 0 && key.Mode()&0o044 != 0 {
				t.Errorf("the directory has %v, and the key %v", dir.Mode(), key.Mode())
			}
		}

		f.commitEncrypted(".sops.env", "first.sops.env", "key.sops.pem", "first.sops.pem")
		f.deploy(withSecrets, "")
		f.wantMode("key.pem", "first-key\n", 0o644)
		f.wantMode(".", "", 0o700)

		f.deploy("{app: {image: app, volumes: [{type: bind, source: ./, target: /app}]}}", "")
		f.wantMode("key.pem", "first-key\n", 0o600)
		f.wantMode(".", "", 0o755)

		f.of("app")[0].Config.User = "33"
		if warnings := f.Watch(t.Context()).Warnings; len(warnings) != 1 || !strings.Contains(warnings[0].What, "who cannot read") {
			t.Errorf("got %v", warnings)
		}
	})
}

func TestBuildsSeeOnlyDecryptedEnvFiles(t *testing.T) {
	simulate(t, func(t *testing.T, f *fake) {
		const project = "{app: {build: {context: ./, dockerfile: Dockerfile}}}"
		var context, keys []string
		f.afterCommand = func() {
			if names, _ := fs.Glob(os.DirFS(f.paths().WorkDir()), "*"); len(names) > 0 {
				context = names
			}
		}

		for _, pair := range [][2]string{{"first.sops.env", "first.sops.pem"}, {"rotated.sops.env", "second.sops.pem"}} {
			f.commitEncrypted(".sops.env", pair[0], "key.sops.pem", pair[1])
			f.committed["Dockerfile"] = "FROM scratch"

			plan, err := f.prepare(project, state.Request{})
			f.must(err)
			keys = append(keys, state.Digest(plan.Images))
		}

		if !slices.Equal(context, []string{".env", "Dockerfile", "compose.yaml"}) || keys[0] != keys[1] {
			t.Errorf("the context has %q, and the builds are %q", context, keys)
		}
	})
}

func TestStateOfADecryptingProject(t *testing.T) {
	simulate(t, func(t *testing.T, f *fake) {
		fixture, err := os.ReadFile("testdata/state-2.json")
		f.must(err)
		f.write(f.path(state.File), string(fixture))

		f.open("shop")
		f.must(f.save())

		var want, got map[string]any
		f.must(errors.Join(json.Unmarshal(fixture, &want), readJSON(f.path(state.File), &got)))
		if !reflect.DeepEqual(got, want) || got["version"] != 2.0 {
			t.Errorf("got %v, want %v", got, want)
		}
	})
}
