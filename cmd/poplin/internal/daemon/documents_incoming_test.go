package daemon

import (
	"testing"

	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/schema/source"
)

// TestCompatibleIncoming reads the file that a daemon wrote after Ctrl-C in rsync.
func TestCompatibleIncoming(t *testing.T) {
	var incoming source.Incoming
	if err := durable.Load("../compat/testdata/state-12", durable.Incoming, &incoming); err != nil {
		t.Fatal(err)
	}

	if f := incoming[".large.txt.SfpxiI"]; f.Began == 0 || f.Modified == 0 || f.Documents == "" {
		t.Errorf("got %+v", incoming)
	}
}
