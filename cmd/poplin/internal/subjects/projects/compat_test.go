package projects

import (
	"testing"

	"github.com/poplin-net/poplin/schema"
)

// Nodes of the previous release gossip these numbers, and compare them with those of their peers.
func TestCompatibleHashes(t *testing.T) {
	name := schema.Name{Namespace: "default", Name: "shop"}

	if got := versionOf(name, "0123abcd"); got != 2163572873 {
		t.Errorf("the version of the project is %d", got)
	}
	if got := hashOf(name); got != 2643274063 {
		t.Errorf("the hash of the Service is %d", got)
	}
}
