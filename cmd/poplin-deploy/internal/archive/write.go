package archive

import (
	"archive/tar"
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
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
	buffered *bufio.Writer
	sum      hash.Hash32

	out io.Writer   // writes to both buffered and sum
	own *tar.Writer // for the entries that are no files of the project
}

// NewWriter writes the manifest.
func NewWriter(out io.Writer, m Manifest) (*Writer, error) {
	w := &Writer{buffered: bufio.NewWriterSize(out, bufferSize), sum: newChecksum()}
	w.out = io.MultiWriter(w.sum, w.buffered)
	w.own = tar.NewWriter(w.out)

	m.Version = version
	object, _ := json.MarshalIndent(m, "", "  ") // it has only plain values
	return w, w.addFile(manifestName, seal(object))
}

func (w *Writer) addFile(name string, content []byte) error {
	if err := w.writeHeader(name, len(content)); err != nil {
		return err
	}
	return w.writeContent(content)
}

func (w *Writer) addMarker(part Part) error {
	if err := w.writeHeader(markerPrefix+string(part), markerSize); err != nil {
		return err
	}
	return w.writeContent(markerContent(w.sum))
}

func (w *Writer) writeHeader(name string, size int) error {
	return w.own.WriteHeader(&tar.Header{Name: name, Mode: 0o600, Size: int64(size), ModTime: time.Now().Truncate(time.Second)})
}

func (w *Writer) writeContent(content []byte) error {
	_, err := w.own.Write(content)
	return cmp.Or(err, w.own.Flush(), w.buffered.Flush())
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
	return w.addMarker(part)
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

		if err := entries.copyEntry(e); errors.Is(err, errHeader) {
			return fmt.Errorf("tar has written an invalid map of the sparse file %q", e.name)
		} else if err != nil {
			return err
		}
	}
}

// Close writes the end, without which readers refuse the archive.
func (w *Writer) Close() error { return cmp.Or(w.own.Close(), w.buffered.Flush()) }
