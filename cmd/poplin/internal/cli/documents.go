package cli

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/author/clone"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/parser"
	"github.com/poplin-net/poplin/schema/source"
	"github.com/poplin-net/poplin/schema/text"
)

// stdinUsage describes the argument DIR of commands that call readTree.
const stdinUsage = "If DIR is -, the documents are read from standard input."

// readTree returns the documents of readSource, and prints its warnings.
func readTree(c *cobra.Command, dir string) (api.Tree, error) {
	tree, err := readSource(c, dir)
	if err != nil {
		return api.Tree{}, err
	}
	return withoutWarnings(c, tree), nil
}

// withoutWarnings prints the warnings of a tree, and returns its documents.
func withoutWarnings(c *cobra.Command, tree source.Tree) api.Tree {
	for _, d := range tree.Warnings {
		printf(c.ErrOrStderr(), "%s\n", d)
		if d.More > 0 {
			printf(c.ErrOrStderr(), "... and %s\n", schema.Plural(d.More, "more warning"))
		}
	}
	return api.Tree{Revision: tree.Label(), Digest: tree.Digest, Files: tree.Files}
}

// readSource reads the documents below a directory or, if dir is "-", from standard
// input. An empty directory is no error here: the parser reports what is missing. A
// directory that source.Read refuses (too large, a link out of it) counts as
// invalid documents. In a git clone, the warnings include what hosts will not get.
func readSource(c *cobra.Command, dir string) (source.Tree, error) {
	if dir == "-" {
		return readStdin(c.InOrStdin())
	}

	tree, err := source.Read(dir)
	switch {
	case err == nil:
		tree.Warnings = append(tree.Warnings, clone.Warnings(c.Context(), tree)...)
	case errors.Is(err, source.ErrEmpty):
		return tree, nil
	case errors.Is(err, source.ErrRefused):
		return tree, withCode(exitInvalid, err)
	}
	return tree, withCode(exitRuntime, err)
}

// parseFiles returns valid documents, or an error with their diagnostics.
func parseFiles(files []schema.File) (*schema.Config, error) {
	config, diagnostics := parser.New().Parse(files)
	if config == nil {
		return nil, daemonError(&api.InvalidError{Diagnostics: diagnostics})
	}
	return config, nil
}

// readStdin reads a tree of one file. The input may be several files that were joined,
// so only the limit of a tree is an error.
func readStdin(in io.Reader) (source.Tree, error) {
	const name = "stdin"
	content, err := io.ReadAll(io.LimitReader(in, source.MaxTree+1))
	if err != nil {
		return source.Tree{}, withCode(exitRuntime, err)
	}
	if len(content) > source.MaxTree {
		return source.Tree{}, withCode(exitInvalid, fmt.Errorf("standard input has more than %d bytes, the limit of a tree", source.MaxTree))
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

// readText reads a file that a person may have saved, see text.Decode.
func readText(path string) ([]byte, error) {
	content, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}

	if content, err = text.Decode(content); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return content, nil
}

// readLine returns the first line of standard input, without waiting for more.
func readLine(in io.Reader) (string, error) {
	line, _ := bufio.NewReader(io.LimitReader(in, source.MaxFile)).ReadBytes('\n') // the line may have no end
	if len(line)%2 == 1 && bytes.HasPrefix(line, []byte("\xff\xfe")) {
		line = append(line, 0) // the second byte of the newline in UTF-16
	}

	line, err := text.Decode(line)
	if err != nil {
		return "", fmt.Errorf("standard input: %w", err)
	}
	return string(bytes.TrimSpace(line)), nil
}
