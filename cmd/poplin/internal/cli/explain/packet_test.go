//gate:norace The package has no goroutines.

package explain

import (
	"fmt"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/api"
)

// TestManyEndpoints checks that the text stays short, and still has the one endpoint that fails.
func TestManyEndpoints(t *testing.T) {
	for _, n := range []int{200, 2000} {
		trace := api.PacketExplanation{Reach: api.Reach{Verdict: api.Partly}}
		for i := range n {
			trace.Reach.Ways = append(trace.Reach.Ways, api.ReachWay{Verdict: api.Passes, Server: fmt.Sprint("pod-", i)})
			trace.Paths = append(trace.Paths, api.PacketPath{Outcome: "forwarded"})
		}
		trace.Reach.Ways = append(trace.Reach.Ways, api.ReachWay{Verdict: api.Fails, Server: "last", Remedy: "allow it"})
		trace.Paths = append(trace.Paths, api.PacketPath{Outcome: "dropped", Reason: "by a policy"})

		var out strings.Builder
		if err := WritePacket(&out, trace); err != nil {
			t.Fatal(err)
		}

		for _, want := range []string{
			"\nlast ", "Remedy: allow it", "dropped: by a policy",
			fmt.Sprintf("and %d more servers (passes); -o json lists all", n-maxRows),
			fmt.Sprintf("and %d more paths (forwarded)", n-maxRows),
		} {
			if !strings.Contains(out.String(), want) || strings.Count(out.String(), "\n") > 3*maxRows {
				t.Fatalf("want %q in a short text:\n%s", want, &out)
			}
		}
	}
}
