package scaffold

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// Move is the change of a Project that follows `poplin project move`.
type Move struct {
	Cluster  string
	Project  schema.Name
	From, To string
}

var errNoNodeName = errors.New("the documents have no such Project with a nodeName")

// Write changes the nodeName of the Project in a directory, unless it is right. It returns an error if a person has to do that.
func (m Move) Write(ctx context.Context, dir string, out io.Writer) error {
	files, config, err := ReadDocuments(dir)
	if err != nil {
		return err
	}

	p := m.projectIn(config)
	if p == nil || config.Cluster.Meta.Name.Name != m.Cluster {
		return errNoNodeName
	}
	if slices.Equal(p.Nodes, []string{m.To}) {
		return nil
	}

	file := lists.First(files, func(f schema.File) bool { return f.Path == p.Meta.Place.File })
	lines := bytes.SplitAfterN(file.Content, []byte("\n"), p.Meta.Place.Line)
	start := len(file.Content) - len(lines[len(lines)-1])

	field := regexp.MustCompile(`(?m)^[^#\n]*?nodeName["']?\s*:\s*["']?(` + regexp.QuoteMeta(m.From) + `)(?:[\s"',}]|$)`)
	at := field.FindSubmatchIndex(file.Content[start:])
	if at == nil {
		return errNoNodeName
	}

	change := Change{Dir: dir}
	edited := slices.Concat(file.Content[:start+at[2]], []byte(m.To), file.Content[start+at[3]:])
	if err := change.replace(file.Path, file.Content, edited); err != nil {
		return err
	}
	if err := change.Write(ctx, io.Discard, func() error { return m.check(dir, config) }); err != nil {
		return err
	}

	_, _ = fmt.Fprintf(out, "Set nodeName to %s in %s\n", m.To, schema.Printable(file.Path)) // the file is written
	return nil
}

func (m Move) projectIn(c *schema.Config) *schema.Project {
	return lists.First(c.Projects, func(p *schema.Project) bool { return p.Meta.Name == m.Project })
}

// check returns an error unless this Project has moved, and no other. The field may have been that of the next document, or an anchor.
func (m Move) check(dir string, before *schema.Config) error {
	_, after, err := ReadDocuments(dir)
	if err != nil {
		return err
	}

	m.projectIn(before).Nodes = []string{m.To}
	if !slices.EqualFunc(before.Projects, after.Projects, func(a, b *schema.Project) bool { return slices.Equal(a.Nodes, b.Nodes) }) {
		return errNoNodeName
	}
	return nil
}
