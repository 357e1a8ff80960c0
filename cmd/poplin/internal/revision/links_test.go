package revision

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/internal/compat"
	"github.com/poplin-net/poplin/overlay/durable"
)

// offerLinked offers documents beside the link common, which leads nowhere.
func (s *fixture) offerLinked(revision string, pods int) {
	s.t.Helper()
	s.writeFiles(files(pods))
	if err := os.Symlink("../common", filepath.Join(s.dir, "common")); err != nil {
		s.t.Fatal(err)
	}
	s.offer(revision)
}

func TestNewDanglingLinkIsHeldBack(t *testing.T) {
	s := newFixture(t)
	s.offerLinked("r0", 1)
	s.wantRevisions("", "", "r0")

	s.writeFiles(files(1))
	s.offer("r1")
	s.wantRevisions("r1", "", "")

	// The documents are the same, so peers seem to follow this revision.
	s.restart()
	s.offerLinked("r2", 1)
	s.follower.CatchUp([]string{s.follower.Current().Digest})
	s.follower.Recheck()
	s.wantRevisions("r1", "", "r2")
	for _, want := range []string{"common -> ../common", "poplin push", "--copy-unsafe-links"} {
		if reason := s.follower.State().Held.Reason; !strings.Contains(reason, want) {
			t.Errorf("the reason lacks %q: %s", want, reason)
		}
	}

	s.offerLinked("r3", 2)
	s.wantRevisions("r1", "", "r3")
	if err := s.follower.Acknowledge("r3"); err != nil {
		t.Fatal(err)
	}

	s.restart()
	s.offerLinked("r4", 3)
	s.wantRevisions("r4", "", "")
}

func TestDanglingLinkOfEarlierReleaseStays(t *testing.T) {
	s := newFixture(t)
	s.writeFiles(files(1))
	s.offer("r1")
	if err := os.Remove(durable.DanglingLinks.In(s.state)); err != nil {
		t.Fatal(err)
	}

	s.restart()
	s.offerLinked("r2", 2)
	s.wantRevisions("r2", "", "")

	if err := os.Symlink("gone", filepath.Join(s.dir, "other")); err != nil {
		t.Fatal(err)
	}
	s.offer("r3")
	s.wantRevisions("r2", "", "r3")
}

func TestCompatibleDanglingLinks(t *testing.T) {
	for _, file := range compat.Fixtures(t, string(durable.DanglingLinks)) {
		f := newFixture(t).follower
		f.stateDir = filepath.Dir(file)
		if links := f.restoreLinks(); len(links) != 1 || links[0] != "common -> ../common" {
			t.Errorf("%s has the links %q", file, links)
		}
	}
}
