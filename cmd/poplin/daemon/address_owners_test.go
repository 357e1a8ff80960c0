package daemon

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/internal/policy"
	"github.com/poplin-net/poplin/cmd/poplin/planner"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
)

func TestReleasedAddresses(t *testing.T) {
	pod := func(name, app string, host byte) record.Pod {
		p := record.Pod{Namespace: "shop", Name: name, Addresses: []netip.Addr{netip.AddrFrom4([4]byte{10, 0, 0, host})}}
		if app != "" {
			p.Digests = record.DigestLabels(map[string]string{"app": app})
		}
		return p
	}

	for name, test := range map[string]struct {
		before, now record.Pod
		want        string
	}{
		"unchanged":         {pod("a", "", 2), pod("a", "", 2), "[]"},
		"renumbered":        {pod("a", "", 2), pod("a", "", 3), "[10.0.0.2]"},
		"replaced":          {pod("a", "", 2), pod("b", "", 2), "[10.0.0.2]"},
		"renamed container": {pod("a", "web", 2), pod("b", "web", 2), "[]"},
		"other labels":      {pod("a", "web", 2), pod("a", "job", 2), "[10.0.0.2]"},
		"upgraded node":     {pod("a", "", 2), pod("a", "web", 2), "[]"},
	} {
		released := releasedAddresses([]record.Pod{test.before}, []record.Pod{test.now})
		if got := fmt.Sprint(slices.Collect(maps.Keys(released))); got != test.want {
			t.Errorf("%s: released %s, want %s", name, got, test.want)
		}
	}
}

func TestLabelsOfPoliciesArePublished(t *testing.T) {
	c := &schema.Config{Policies: []*schema.NetworkPolicy{{
		Pods: schema.LabelSelector{{Key: "tier", Operator: schema.LabelExists}, {Key: "note", Operator: schema.LabelExists}},
	}}}
	all := map[string]string{"tier": "front", "note": strings.Repeat("x", 600), "secret": "hunter2"}
	containers := []planner.Container{{Pod: record.Pod{Labels: all}}}

	new(labelFilter).apply(containers, c)
	if got := containers[0].Labels; !maps.Equal(got, map[string]string{"tier": "front", "note": policy.OtherValue}) {
		t.Errorf("labels %v", got)
	}
}
