package project

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/state"
)

func withSettings(image string) string { return "{app: {image: " + image + withSource + "}}" }

func (f *fake) wantFile(path, want string) {
	f.t.Helper()
	if got, _ := os.ReadFile(path); string(got) != want {
		f.t.Errorf("%s has %q, want %q", path, got, want)
	}
}

func TestFilesOfAFailedVersionDoNotBlockItsRevert(t *testing.T) {
	for image, failure := range map[string]string{"crash": "service app has exited with code 3", "leak": ""} {
		simulate(t, func(t *testing.T, f *fake) {
			good := map[string]string{"settings": "1", "deleted": "1"}
			f.committed = good
			f.deploy(withSettings("good"), "")

			f.committed = map[string]string{"settings": "2", "added": ""}
			if f.deploy(withSettings(image), failure); failure == "" {
				f.wantDown(time.Minute, "service app has exited and restarted")
			}
			for _, name := range []string{"settings", "added", "deleted"} {
				f.write(filepath.Join(f.dir().Path, name), "converted")
			}

			f.committed = map[string]string{"settings": "3"}
			f.refuses(withSettings("good"), state.Request{}, "was changed both")

			f.committed = good
			f.deploy(withSettings("good"), "")
			f.wantFile(filepath.Join(f.dir().Path, "added"), "converted")

			for name := range good {
				copies, _ := filepath.Glob(f.path(state.ReplacedDir + "/*/" + name))
				if len(copies) != 1 {
					t.Fatalf("copies of %s: %q", name, copies)
				}

				f.wantWarning(copies[0])
				f.wantFile(copies[0], "converted")
				f.wantFile(filepath.Join(f.dir().Path, name), "1")
			}

			f.must(f.Remove(t.Context()))
			if copies, _ := filepath.Glob(f.path(state.ReplacedDir + "/*/*")); len(copies) != len(good) {
				t.Errorf("copies after the removal: %q", copies)
			}
		})
	}
}

func TestOnlyTheTurnOfARevertReplacesAChangedFile(t *testing.T) {
	simulate(t, func(_ *testing.T, f *fake) {
		settings := filepath.Join(f.dir().Path, "settings")
		f.committed = map[string]string{"settings": "1"}
		f.deploy(withSettings("good"), "")
		f.committed["settings"] = "2"
		f.deploy(withSettings("crash"), "service app has exited with code 3")

		f.committed["settings"] = "1"
		f.write(settings, "a password from before the failed commit")
		f.must(os.Chtimes(settings, time.Time{}, time.Unix(1, 0)))
		f.refuses(withSettings("good"), state.Request{}, "was changed both")

		f.write(settings, "converted")
		_, err := f.prepare(withSettings("good"), state.Request{})
		f.must(err)

		f.committed["settings"] = "2"
		f.deploy(withSettings("fixed"), "")
		f.wantFile(settings, "converted")

		f.Watch(f.t.Context())
		f.deploy(withSettings("crash"), "service app has exited with code 3")
		if remedy := f.Outcome().Error.Remedy; !strings.Contains(remedy, settings+" was changed on this host") {
			f.t.Errorf("remedy: %s", remedy)
		}
	})
}

func TestRefusedRevertChangesNoFile(t *testing.T) {
	simulate(t, func(t *testing.T, f *fake) {
		settings := filepath.Join(f.dir().Path, "settings")
		f.committed = map[string]string{"settings": "1"}
		f.deploy(withSettings("good"), "")
		f.committed["settings"] = "2"
		f.deploy(withSettings("crash"), "service app has exited with code 3")

		f.committed["settings"] = "1"
		f.write(settings, "converted")
		target, copyTo := f.commit(withSettings("good"))
		target.Project.Jobs = []string{"typo"}
		if _, err := f.Prepare(t.Context(), target, state.Request{}, copyTo); err == nil || !strings.Contains(err.Error(), "service typo") {
			t.Fatalf("got %v", err)
		}

		f.wantFile(settings, "converted")
		if copies, _ := filepath.Glob(f.path(state.ReplacedDir + "/*/*")); len(copies) > 0 || len(f.dir().Replaceable) > 0 {
			t.Errorf("copies %q, replaceable %q", copies, f.dir().Replaceable)
		}
	})
}
