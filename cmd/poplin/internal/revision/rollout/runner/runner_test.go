package runner

import (
	"encoding/json"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/internal/compat"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects"
	"github.com/poplin-net/poplin/overlay/durable"
)

// TestCompatibleStateVersion2 opens the file that a node wrote after a rollback.
func TestCompatibleStateVersion2(t *testing.T) {
	fixture := compat.Fixtures(t, string(durable.Rollout))[0]
	dir := filepath.Dir(fixture) // Restore writes nothing

	log := slog.New(slog.DiscardHandler)
	r := New(Options{Node: "node-3", StateDir: dir, Documents: revision.NewFollower(log, dir, subjects.Guards), Log: log})
	if err := r.Restore(); err != nil {
		t.Fatal(err)
	}

	var got, want struct{ Data any }
	saved, readErr := os.ReadFile(fixture)
	text, writeErr := json.Marshal(map[string]any{"data": r.current})
	if err := errors.Join(readErr, writeErr, json.Unmarshal(saved, &want), json.Unmarshal(text, &got)); err != nil {
		t.Fatal(err)
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("loaded %v, but saved %v", got, want)
	}
}
