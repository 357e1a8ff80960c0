package report

import (
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/internal/round/roundtest"
)

func TestRemediesNameTheRelay(t *testing.T) {
	r := roundtest.RelaySnapshot(t).Inputs.Revision
	home := silenceRemediesOf(r, "node-2")

	for got, want := range map[string]string{
		home.notJoined:                        "UDP port 51820 of node-1",
		home.failed:                           "lines of both sites",
		home.cutOff:                           "line of this site",
		silenceRemediesOf(r, "node-1").cutOff: "UDP port 51820 is open in front of this relay",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("%q lacks %q", got, want)
		}
	}
}
