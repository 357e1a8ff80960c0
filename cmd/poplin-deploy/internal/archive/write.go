package archive

import (
	"archive/tar"
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"
)

const (
	bufferSize = 64 << 10

	// maxPath is the length of the longest path that Linux accepts. tar can read a file with a longer path, but cannot create it.
	maxPath = 4095
)

// Writer writes an archive: the manifest, its parts in their order, and the end.
type Writer struct {
	out *bufio.Writer
	own *tar.Writer // for the entries that are no files of the project
}

// NewWriter writes the manifest.
func NewWriter(out io.Writer, m Manifest) (*Writer, error) {
	buffered := bufio.NewWriterSize(out, bufferSize)
	w := &Writer{out: buffered, own: tar.NewWriter(buffered)}

	m.Version = version
	content, _ := json.MarshalIndent(m, "", "  ") // it has only plain values

	// It fills whole blocks, so that no padding is left for the reader of the first part.
	content = append(content, bytes.Repeat([]byte("\n"), blockSize-len(content)%blockSize)...)
	return w, w.addFile(manifestName, content)
}

func (w *Writer) addFile(name string, content []byte) error {
	header := &tar.Header{Name: name, Mode: 0o600, Size: int64(len(content)), ModTime: time.Now().Truncate(time.Second)}
	if err := w.own.WriteHeader(header); err != nil {
		return err
	}

	_, err := w.own.Write(content)
	return cmp.Or(err, w.out.Flush())
}

// KeepAlive writes an entry that readers ignore.
func (w *Writer) KeepAlive() error { return w.addFile(waitName, nil) }

// Add writes a directory as a part, without some of its entries.
func (w *Writer) Add(ctx context.Context, part Part, dir string, without ...string) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	args := []string{
		"--create", "--format=pax", "--pax-option=delete=atime,delete=ctime", "--sparse", "--sort=name", "--warning=no-file-ignored",
		`--transform=s,^\.,` + string(part) + ",S", "--anchored",
	}
	for _, name := range without {
		args = append(args, "--exclude=./"+name)
	}

	c := newTar(ctx, dir, append(args, ".")...)
	output, err := c.StdoutPipe()
	if err != nil {
		return err
	}
	if err := c.Start(); err != nil {
		return err
	}

	copyErr := copyEntries(w.out, output, part)
	if copyErr != nil && !isCut(copyErr) {
		cancel()
		_ = c.wait() // it was killed
		return copyErr
	}

	_, _ = io.Copy(io.Discard, output) // the padding of the last record
	if err := cmp.Or(c.wait(), copyErr); err != nil {
		return cmp.Or(context.Cause(ctx), fmt.Errorf("cannot copy %s: %w", dir, err))
	}
	return w.addFile(markerPrefix+string(part), nil)
}

// copyEntries copies the archive of a part without its end.
func copyEntries(out io.Writer, in io.Reader, part Part) error {
	entries := &scanner{in: bufio.NewReaderSize(in, bufferSize), out: out}

	for {
		e, err := entries.next()
		switch {
		case errors.Is(err, errEnd):
			return nil
		case err != nil:
			return err
		case len("."+strings.TrimPrefix(strings.TrimSuffix(e.name, "/"), string(part))) > maxPath:
			return fmt.Errorf("the path %.200q... is too long to be imported; shorten it to less than %d bytes", e.name, maxPath-1)
		}

		if err := entries.copyEntry(e); err != nil {
			return err
		}
	}
}

// Close writes the end, without which readers refuse the archive.
func (w *Writer) Close() error { return cmp.Or(w.own.Close(), w.out.Flush()) }
