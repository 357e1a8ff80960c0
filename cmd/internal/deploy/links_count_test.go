package deploy

import (
	"errors"
	"fmt"
	"testing"
)

// doublingTree has the folders 0, 1 and so on. Each has two links to the next one, and the last one has two files.
type doublingTree struct{ levels, listings int }

func (d *doublingTree) Names(name string) ([]string, error) {
	d.listings++
	return []string{name + "/a", name + "/b"}, nil
}

func (d *doublingTree) Target(name string) (string, error) {
	var level int
	var base string
	if _, err := fmt.Sscanf(name, "%d/%s", &level, &base); err != nil || level+1 == d.levels {
		return "", nil
	}
	return fmt.Sprint("../", level+1), nil
}

func TestLinkedFilesAreCountedFirst(t *testing.T) {
	for _, levels := range []int{19, 38} {
		tree := &doublingTree{levels: levels}
		if _, err := Flattened(tree, "0"); !errors.Is(err, errTooManyLinked) || tree.listings > levels {
			t.Errorf("%d levels: %v after %d listings", levels, err, tree.listings)
		}
	}

	if origins, err := Flattened(&doublingTree{levels: 5}, "0"); err != nil || len(origins) != 32 {
		t.Errorf("%d files: %v", len(origins), err)
	}
}
