package scaffold

import (
	"io/fs"
	"testing"
	"testing/fstest"
)

// ownedByDatabase is a tree in which one path belongs to another user.
type ownedByDatabase struct {
	tree   fs.FS
	closed string
}

func (o ownedByDatabase) Open(name string) (fs.File, error) {
	if name == o.closed {
		return nil, fs.ErrPermission
	}
	return o.tree.Open(name)
}

func TestDataOfAnotherUserNeedsSudo(t *testing.T) {
	tree := fstest.MapFS{"uploads/a.png": {}, "pgdata/base/1": {}, "other/key": {}}

	for closed, want := range map[string]bool{"pgdata": false, "pgdata/base": false, "pgdata/base/1": false, "other/key": true} {
		if got := canRead(ownedByDatabase{tree, closed}, []string{"uploads", "pgdata"}); got != want {
			t.Errorf("with %s closed: got %t", closed, got)
		}
	}
}
