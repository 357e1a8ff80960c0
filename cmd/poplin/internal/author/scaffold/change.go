// Package scaffold writes ordinary documents into the user's directory, for `poplin site add` and `poplin enroll`.
// It checks them with the other documents first, and discards nothing that a person has written.
package scaffold

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin/internal/author/clone"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// Change is a set of files that are written together.
type Change struct {
	// Dir is the directory of the documents.
	Dir          string
	edits        []edit
	notes        []string
	instructions []string
}

// edit is the new content of a file. former is nil for a new one.
type edit struct {
	path            string
	former, content []byte
	// isPrivate says that the file has passwords, so it is neither for git nor for other users.
	isPrivate bool
	// isRewritten says that the edit does more than add to the file.
	isRewritten bool
}

// Create adds a file that must not exist, unless it has that content.
func (c *Change) Create(f schema.File) error { return c.replace(f.Path, f.Content, f.Content) }

// replace adds a file that must not exist, unless it has the expected content.
func (c *Change) replace(name string, expected, content []byte) error {
	former, err := c.read(name)
	if err != nil {
		return err
	}
	if former != nil && !bytes.Equal(former, expected) {
		return fmt.Errorf("%s exists with other content; edit it, or delete it and repeat the command", filepath.Join(c.Dir, name))
	}

	c.edits = append(c.edits, edit{path: name, former: former, content: content})
	return nil
}

// IgnoreDotEnv has git ignore each file with the name .env.
func (c *Change) IgnoreDotEnv() error { return c.addLines(".gitignore", ".env") }

var escapePattern = strings.NewReplacer(`\`, `\\`, "*", `\*`, "?", `\?`, "[", `\[`)

// ignore adds paths to a file in the syntax of .gitignore.
func (c *Change) ignore(file string, paths ...string) error {
	return c.addLines(file, lists.Map(paths, func(name string) string { return "/" + escapePattern.Replace(name) })...)
}

// addLines appends the lines that a file lacks.
func (c *Change) addLines(file string, lines ...string) error {
	former, err := c.read(file)
	if err != nil {
		return err
	}

	content := slices.Clone(former)
	present := strings.FieldsFunc(string(former), func(r rune) bool { return r == '\n' || r == '\r' })
	for _, line := range lines {
		if slices.Contains(present, line) {
			continue
		}
		if bytes.IndexByte(former, 0) >= 0 {
			return fmt.Errorf("%s is not UTF-8; convert it", filepath.Join(c.Dir, file))
		}

		if len(content) > 0 && !bytes.HasSuffix(content, []byte("\n")) {
			content = append(content, '\n')
		}
		content = append(content, line+"\n"...)
		present = append(present, line)
	}

	if len(content) > len(former) {
		c.edits = append(c.edits, edit{path: file, former: former, content: content})
	}
	return nil
}

// read returns nil for a missing file.
func (c *Change) read(name string) ([]byte, error) {
	if _, err := clone.EditPath(c.Dir, name); err != nil {
		return nil, err
	}

	root, err := os.OpenRoot(c.Dir)
	if err != nil {
		return nil, err
	}
	defer root.Close()

	content, err := root.ReadFile(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return content, err
}

func (c *Change) note(format string, args ...any) {
	c.notes = append(c.notes, fmt.Sprintf(format, args...))
}

// instruct adds a line about what the user must do. Those lines come last.
func (c *Change) instruct(format string, args ...any) {
	c.instructions = append(c.instructions, fmt.Sprintf(format, args...))
}

// Write writes the files, and prints their names. If that fails, or check does afterwards, it restores all of them.
func (c *Change) Write(ctx context.Context, out io.Writer, check func() error) error {
	root, err := os.OpenRoot(c.Dir)
	if err != nil {
		return err
	}
	defer root.Close()

	byVerb := map[string][]string{}
	for i, e := range c.edits {
		verb, err := e.apply(root)
		if err != nil {
			return errors.Join(err, undo(root, c.edits[:i]))
		}
		byVerb[verb] = append(byVerb[verb], filepath.Join(c.Dir, e.path))
		if !e.isPrivate && isIgnored(ctx, c.Dir, e.path) {
			c.note("Warning: git ignores %s, so hosts would not get it; commit it with `git add --force`", filepath.Join(c.Dir, e.path))
		}
	}

	if err := check(); err != nil {
		return errors.Join(err, undo(root, c.edits))
	}

	var lines []string
	for _, verb := range slices.Sorted(maps.Keys(byVerb)) {
		lines = append(lines, verb+" "+strings.Join(byVerb[verb], ", "))
	}

	lines = append(lines, c.notes...)
	if len(c.instructions) > 0 {
		lines = slices.Concat(lines, []string{""}, c.instructions)
	}

	for _, line := range lines {
		fmt.Fprintln(out, schema.Printable(line))
	}
	return nil
}

func (e edit) apply(root *os.Root) (verb string, err error) {
	switch {
	case e.former == nil:
		return "Created", e.put(root, e.content)
	case bytes.Equal(e.former, e.content):
		return "Kept", nil
	case e.isRewritten:
		return "Changed", e.put(root, e.content)
	}
	return "Extended", e.put(root, e.content)
}

// put replaces a file or the target of a link as a whole, so that a full disk does not cut it short.
func (e edit) put(root *os.Root, content []byte) error {
	name, err := clone.EditPath(root.Name(), e.path)
	if err != nil {
		return err
	}

	mode := fs.FileMode(0o644)
	if e.isPrivate {
		mode = 0o600
	} else if info, err := root.Stat(name); err == nil {
		mode = info.Mode().Perm()
	}

	if err := root.MkdirAll(filepath.Dir(name), 0o755); err != nil {
		return err
	}

	temporary := fmt.Sprintf("%s.%d.new", name, os.Getpid())
	defer root.Remove(temporary)
	if err := root.WriteFile(temporary, content, mode); err != nil {
		return err
	}
	return root.Rename(temporary, name)
}

func undo(root *os.Root, edits []edit) (err error) {
	for _, e := range edits {
		switch {
		case e.former == nil:
			err = errors.Join(err, root.Remove(e.path))
		case !bytes.Equal(e.former, e.content):
			err = errors.Join(err, e.put(root, e.former))
		}
	}
	return err
}
