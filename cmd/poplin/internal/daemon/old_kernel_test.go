package daemon

import (
	"errors"
	"math/rand/v2"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/hosttest"
)

func TestOldKernelIsNamed(t *testing.T) {
	if !hosttest.Fresh(t) {
		return
	}

	err := errors.Join(
		os.WriteFile("/run/osrelease", []byte("5.4.0-216-generic\n"), 0o644),
		unix.Mount("/run/osrelease", "/proc/sys/kernel/osrelease", "", unix.MS_BIND, ""))
	if err != nil {
		t.Fatal(err)
	}

	n := startFaultyNode(t, &fault{kind: reconciler.KindRoute, random: rand.New(rand.NewPCG(1, 1)), named: true})
	n.push("vxlan", "")

	n.await("the kernel as the cause", func(s api.Status) bool {
		return len(s.Problems) == 1 && strings.Count(s.Problems[0].Remedy, "Linux 5.4.0-216-generic is too old") == 1
	})
}
