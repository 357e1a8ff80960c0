package cmdutil

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/author/clone"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/display"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/parser"
	"github.com/poplin-net/poplin/schema/source"
	"github.com/poplin-net/poplin/schema/text"
)

// StdinUsage describes the argument DIR of commands that call ReadTree.
const StdinUsage = "If DIR is -, the documents are read from standard input."

// ReadTree returns the documents of ReadSource, and prints its warnings.
func ReadTree(c *cobra.Command, dir string) (api.Tree, error) {
	tree, err := ReadSource(c, dir)
	if err != nil {
		return api.Tree{}, err
	}
	return WithoutWarnings(c, tree), nil
}

// WithoutWarnings prints the warnings of a tree, and returns its documents.
func WithoutWarnings(c *cobra.Command, tree source.Tree) api.Tree {
	for _, d := range tree.Warnings {
		display.Printf(c.ErrOrStderr(), "%s\n", d)
		if d.More > 0 {
			display.Printf(c.ErrOrStderr(), "... and %s\n", schema.Plural(d.More, "more warning"))
		}
	}
	return api.Tree{Revision: tree.Label(), Digest: tree.Digest, Files: tree.Files}
}

// ReadSource reads the documents below a directory or, if dir is "-", from standard
// input. An empty directory is no error here: the parser reports what is missing. A
// directory that clone.Read refuses (too large, a link out of the clone) counts as
// invalid documents. In a git clone, the warnings include what hosts will not get.
func ReadSource(c *cobra.Command, dir string) (source.Tree, error) {
	if dir == "-" {
		return ReadStdin(c.InOrStdin())
	}

	tree, err := clone.Read(c.Context(), dir)
	switch {
	case err == nil:
		tree.Warnings = append(tree.Warnings, clone.Warnings(c.Context(), tree)...)
	case errors.Is(err, source.ErrEmpty):
		return tree, nil
	case errors.Is(err, source.ErrRefused):
		return tree, exit.With(exit.Invalid, err)
	}
	return tree, exit.With(exit.Runtime, err)
}

// ParseFiles returns valid documents, or an error with their diagnostics.
func ParseFiles(files []schema.File) (*schema.Config, error) {
	config, diagnostics := parser.New().Parse(files)
	if config == nil {
		return nil, exit.FromDaemon(&api.InvalidError{Diagnostics: diagnostics})
	}
	return config, nil
}

// ReadStdin reads a tree of one file. The input may be several files that were joined,
// so only the limit of a tree is an error.
func ReadStdin(in io.Reader) (source.Tree, error) {
	const name = "stdin"
	content, err := io.ReadAll(io.LimitReader(in, source.MaxTree+1))
	if err != nil {
		return source.Tree{}, exit.With(exit.Runtime, err)
	}
	if len(content) > source.MaxTree {
		return source.Tree{}, exit.With(exit.Invalid, fmt.Errorf("standard input has more than %d bytes, the limit of a tree", source.MaxTree))
	}

	files := []schema.File{{Path: name, Content: content}}
	tree := source.Tree{Revision: name, Digest: source.Digest(files), Files: files}
	if len(content) > source.MaxFile {
		tree.Warnings = schema.Diagnostics{{
			Severity: schema.Warning, File: name, Width: 1,
			Message: fmt.Sprintf("%d bytes; a node refuses a file of more than %d, so split it", len(content), source.MaxFile),
		}}
	}
	return tree, nil
}

// maxText is the size above which ReadText refuses a file. The largest one is the state of a node, which has all documents.
const maxText = 256 << 20

// ReadText reads a file that a person may have saved, see text.Decode. It may be a pipe.
func ReadText(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()

	tooLarge := fmt.Errorf("%s has more than %d MiB, which is the limit; check that it is the right file", path, maxText>>20)
	if info, err := f.Stat(); err == nil && info.Size() > maxText {
		return nil, tooLarge
	}

	content, err := io.ReadAll(io.LimitReader(f, maxText+1))
	if len(content) > maxText {
		return nil, tooLarge
	}
	return text.Decode(content), err
}

// ReadLine returns the first line of standard input, without waiting for more.
func ReadLine(in io.Reader) string {
	r := bufio.NewReader(io.LimitReader(in, source.MaxFile))

	// The decoder waits for the three bytes of a byte order mark, which a short line lacks. No mark starts in ASCII.
	if first, _ := r.Peek(1); !utf8.Valid(first) {
		r = bufio.NewReader(text.NewReader(r))
	}

	line, _ := r.ReadString('\n') // the line may have no end
	return strings.TrimSpace(line)
}

func Confirmed(c *cobra.Command, question string) bool {
	display.Printf(c.ErrOrStderr(), "%s [y/N] ", question)
	line, _ := bufio.NewReader(c.InOrStdin()).ReadString('\n')
	answer := strings.ToLower(strings.TrimSpace(line))
	return answer == "y" || answer == "yes"
}

// CreateFile writes a file that must not exist yet.
func CreateFile(path string, content []byte, mode os.FileMode) error {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, mode)
	if err != nil {
		return err
	}
	_, err = f.Write(content)
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		return errors.Join(err, os.Remove(path))
	}
	return nil
}

func DirOrCurrent(args []string) string {
	if len(args) == 0 {
		return "."
	}
	return args[0]
}
