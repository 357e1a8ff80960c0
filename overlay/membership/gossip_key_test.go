package membership

import (
	"path/filepath"
	"testing"

	"github.com/poplin-net/poplin/overlay/record"
)

// TestRetiredGossipKeyIsRefused takes node-1 through the last step of a replacement, while node-2 still encrypts with the old key.
func TestRetiredGossipKeyIsRefused(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 2)
	path := func(name string) string { return filepath.Join(c.dir, name+".key") }
	c.change = func(o *Options) {
		o.Encrypted = true
		o.KeyFile = path(o.Node)
	}

	writeKeys(t, path("node-1"), 2, 1)
	writeKeys(t, path("node-2"), 1, 2)
	c.startAll(2)
	c.wait("both keys are accepted", func() bool { return c.state("node-1", "node-2") == record.Alive })

	writeKeys(t, path("node-1"), 2)
	c.wait("the old key is refused", func() bool { return c.nodes["node-1"].Snapshot().Counters["undecryptable"] > 0 })
}
