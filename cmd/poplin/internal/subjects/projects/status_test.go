package projects

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
)

func TestWarningsAreBounded(t *testing.T) {
	a, b, _ := newPair()
	long := strings.Repeat("x", 10_000)
	warnings := slices.Repeat([]deploy.Error{{What: long, Remedy: long}}, 100)
	a.receive(deploy.Report{Projects: []deploy.Status{{Name: shop, Phase: deploy.OK, Warnings: warnings}}})

	got := fmt.Sprint(b.List(t.Context()).Projects[0].Hosts[0].Warnings)
	if len(got) > 5000 || !strings.Contains(got, "and 95 more") {
		t.Errorf("the peer lists %s", got)
	}
	if got := fmt.Sprint(a.codes()); got != "[project-warning]" {
		t.Errorf("problems %s", got)
	}
}
