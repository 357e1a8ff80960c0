package wireguard

import (
	"errors"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/poplin-net/poplin/overlay/durable"
)

func mustOpenKeys(t *testing.T, dir string) *Keys {
	t.Helper()
	k, err := OpenKeys(dir)
	if err != nil {
		t.Fatal(err)
	}
	return k
}

// Both `poplin enroll` and a starting daemon create the key.
func TestOneKeyForAllProcesses(t *testing.T) {
	dir := t.TempDir()
	idle, all := mustOpenKeys(t, dir), []*Keys{mustOpenKeys(t, dir), mustOpenKeys(t, dir), mustOpenKeys(t, dir)}

	var running sync.WaitGroup
	for _, k := range all {
		running.Go(func() {
			if err := k.Ensure(); err != nil {
				t.Error(err)
			}
		})
	}
	running.Wait()

	for _, k := range all {
		if k.Public() == "" || k.Public() != idle.Public() {
			t.Errorf("keys %q and %q", k.Public(), idle.Public())
		}
	}
}

func TestNextKey(t *testing.T) {
	dir, now := t.TempDir(), time.Now()
	k := mustOpenKeys(t, dir)
	if err := k.Ensure(); err != nil || k.Prepare() != nil {
		t.Fatal(err)
	}
	first, next := k.Public(), k.Next()

	k = mustOpenKeys(t, dir)
	if k.Public() != first || k.Next() != next || next == "" {
		t.Fatalf("after a restart: %q, next %q", k.Public(), k.Next())
	}
	saved, _ := os.ReadFile(durable.NextKey.In(dir))

	if err := k.Adopt(now.Add(time.Minute)); err != nil || k.Public() != next || k.Next() != "" {
		t.Fatalf("after Adopt: %q, next %q, %v", k.Public(), k.Next(), err)
	}
	if during, after := len(k.Private(now)), len(k.Private(now.Add(time.Minute))); during != 2 || after != 1 {
		t.Errorf("%d private keys, and later %d", during, after)
	}

	// A power cut has left the file of the next key.
	if err := os.WriteFile(durable.NextKey.In(dir), saved, 0o600); err != nil {
		t.Fatal(err)
	}
	if k = mustOpenKeys(t, dir); k.Public() != next || k.Next() != "" {
		t.Errorf("after a power cut: %q, next %q", k.Public(), k.Next())
	}
}

// A key that Adopt could not save is only in the file of the next key, which Prepare overwrites.
func TestPrepareAfterFailedAdopt(t *testing.T) {
	dir := t.TempDir()
	k, path := mustOpenKeys(t, dir), durable.WireGuardKey.In(dir)
	if err := errors.Join(k.Ensure(), k.Prepare(), os.Rename(path, path+".aside"), os.Mkdir(path, 0o700)); err != nil {
		t.Fatal(err)
	}

	if k.Adopt(time.Now()) == nil {
		t.Fatal("Adopt has replaced a directory")
	}
	if err := errors.Join(os.Remove(path), os.Rename(path+".aside", path), k.Prepare()); err != nil {
		t.Fatal(err)
	}

	if after := mustOpenKeys(t, dir); after.Public() != k.Public() || after.Next() != k.Next() {
		t.Errorf("after a restart: %q, next %q; want %q, next %q", after.Public(), after.Next(), k.Public(), k.Next())
	}
}

func TestCompatibleStateVersion4(t *testing.T) {
	k := mustOpenKeys(t, "../../cmd/poplin/internal/compat/testdata/state-4")
	if got := k.Private(time.Now()); len(got) != 2 || got[0][0] != 0x40 || got[1][0] != 0x48 {
		t.Errorf("private keys: %x", got)
	}
}

func TestCompatibleStateVersion5(t *testing.T) {
	k := mustOpenKeys(t, "../../cmd/poplin/internal/compat/testdata/state-5")
	if got := k.retiredKeys(); len(got) != 1 || got[0][0] != 0x48 {
		t.Errorf("former keys: %x", got)
	}
}

func TestPrepareReplacesTheNextKey(t *testing.T) {
	dir, now := t.TempDir(), time.Now()
	k := mustOpenKeys(t, dir)
	if err := errors.Join(k.Ensure(), k.Prepare()); err != nil {
		t.Fatal(err)
	}

	earlier := k.Next()
	if err := k.Prepare(); err != nil || k.Next() == earlier || len(k.Private(now)) != 2 {
		t.Fatalf("the next key is %q after %q, of %d in use: %v", k.Next(), earlier, len(k.Private(now)), err)
	}

	// The earlier key was on its way through a review.
	k = mustOpenKeys(t, dir)
	if changed, err := k.Revert(earlier, now); err != nil || !changed || k.Public() != earlier {
		t.Errorf("after its commit: %q, want %q: %v", k.Public(), earlier, err)
	}
}
