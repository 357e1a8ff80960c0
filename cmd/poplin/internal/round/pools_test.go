package round

import (
	"testing"

	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/view"
)

func TestIsolatedNode(t *testing.T) {
	for name, c := range map[string]struct {
		peers  map[string][]string // with the nodes that each has lost
		broken []string
		want   bool
	}{
		"the others reach each other": {map[string][]string{"a": {"self"}, "b": nil}, []string{"a", "b"}, true},
		"one of two peers is lost":    {map[string][]string{"a": {"self", "b"}, "b": {"a"}}, []string{"a"}, false},
		"two nodes":                   {map[string][]string{"a": {"self"}}, []string{"a"}, false},
		"no tunnel works":             {map[string][]string{"a": {"self", "b"}, "b": {"self", "a"}}, []string{"a", "b"}, false},
		"the larger side":             {map[string][]string{"a": nil, "b": nil, "c": nil, "d": nil}, []string{"a", "b"}, false},
		"the smaller side":            {map[string][]string{"a": nil, "b": nil, "c": nil, "d": nil}, []string{"a", "b", "c"}, true},
	} {
		in := Inputs{Conditions: view.Conditions{Broken: c.broken}}
		for peer, lost := range c.peers {
			var p peerlist.Peer
			p.Name, p.State, p.Broken = peer, record.Alive, lost
			in.Members.Peers = append(in.Members.Peers, p)
		}

		if got := isIsolated(in); got != c.want {
			t.Errorf("%s: isolated is %t", name, got)
		}
	}
}
