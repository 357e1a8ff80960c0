//gate:norace The lab scripts that say race cover the commands.

package cli

import (
	"flag"
	"os"
	"runtime/debug"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
	"github.com/poplin-net/poplin/reconciler/hosttest"
)

// repository is the root of the repository, relative to this package.
const repository = "../../../.."

var update = flag.Bool("update", false, "rewrite the goldens, docs/reference/commands.md and docs/reference/documents.md")

// TestMain lets the test binary run as poplin, for tests that start it again.
func TestMain(m *testing.M) {
	debug.SetGCPercent(400) // the short commands would spend a quarter of their time collecting garbage
	hosttest.Main(m, map[string]func(){"poplin": func() { os.Exit(Main(cmdutil.Options{})) }})
}
