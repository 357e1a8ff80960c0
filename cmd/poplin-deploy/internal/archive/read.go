package archive

import (
	"archive/tar"
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash"
	"io"
	"path"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/internal/jsonfile"
)

const maxManifest = 1 << 20

// ErrEmpty means that the input has not a single entry.
var ErrEmpty = errors.New("the input is empty")

var (
	errCut     = errors.New("the archive is cut off")
	errForeign = errors.New("the input is no archive of `poplin project export`; if it is compressed or encrypted, undo that in a pipe")
)

// Reader reads an archive: the manifest, its parts in their order, and the end.
type Reader struct {
	Manifest Manifest

	in *bufio.Reader
	// sum is the checksum of all that has been read.
	sum          hash.Hash32
	hasChecksums bool
}

// NewReader reads the manifest.
func NewReader(in io.Reader) (*Reader, error) {
	r := &Reader{in: bufio.NewReaderSize(in, bufferSize), sum: newChecksum()}

	content, err := readManifest(io.TeeReader(r.in, r.sum))
	if err != nil {
		return nil, err
	}

	r.hasChecksums = hasSeal(content)
	if r.hasChecksums && !isSealIntact(content) {
		return nil, errManifest
	}

	switch err := jsonfile.Decode(content, &r.Manifest); {
	case jsonfile.IsNewer(err):
		return nil, errors.New("a newer release has written the archive; upgrade Poplin on this host")
	case err != nil, r.hasChecksums != (r.Manifest.Version >= firstVersionWithChecksums):
		return nil, errManifest
	case !r.Manifest.hasPlainNames():
		return nil, errForeign
	}
	return r, nil
}

// readManifest returns the content of the first entry.
func readManifest(in io.Reader) ([]byte, error) {
	var header block
	switch _, err := io.ReadFull(in, header[:]); {
	case errors.Is(err, io.EOF):
		return nil, ErrEmpty
	case errors.Is(err, io.ErrUnexpectedEOF):
		return nil, errForeign
	case err != nil:
		return nil, err
	}

	switch e, err := header.parse(); {
	case errors.Is(err, errEnd):
		return nil, ErrEmpty
	case err != nil && (header.isUstar() || header.text(0, 100) == manifestName):
		return nil, err
	case err != nil, e.name != manifestName, e.size > maxManifest, e.size%blockSize != 0:
		return nil, errForeign
	default:
		content := make([]byte, e.size)
		_, err := io.ReadFull(in, content)
		return content, explain(err)
	}
}

func (m *Manifest) hasPlainNames() bool {
	seen := map[string]bool{}
	for _, v := range m.Volumes {
		if seen[v.Name] || !deploy.IsPlainName(v.Name) {
			return false
		}
		seen[v.Name] = true
	}
	return deploy.IsPlainName(m.ComposeName)
}

func isCut(err error) bool { return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) }

func explain(err error) error {
	if isCut(err) {
		return errCut
	}
	return err
}

// Extract writes the next part into an empty directory, which also gets the owner and the mode of its original.
// The checksum follows the files, so the caller must discard them after an error.
func (r *Reader) Extract(ctx context.Context, part Part, dir string) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	c := newTar(ctx, dir, "--extract", "--same-owner", "--same-permissions", "--read-full-records", "--warning=no-timestamp",
		"--transform=s,^"+string(part)+",.,S", string(part))
	input, err := c.StdinPipe()
	if err != nil {
		return err
	}
	if err := c.Start(); err != nil {
		return err
	}

	copyErr := r.copyPart(input, part)
	if copyErr != nil && !errors.Is(copyErr, syscall.EPIPE) {
		cancel()
		_ = c.wait() // it was killed
		return explain(copyErr)
	}

	input.Close()
	if err := cmp.Or(c.wait(), copyErr); err != nil {
		return cmp.Or(context.Cause(ctx), fmt.Errorf("cannot write %s: %w", dir, err))
	}
	return nil
}

// copyPart copies a part with its marker, and ends it like an archive.
func (r *Reader) copyPart(out io.Writer, part Part) error {
	buffered := bufio.NewWriterSize(out, bufferSize)
	entries := &scanner{in: r.in, out: io.MultiWriter(r.sum, buffered)}
	links := map[string]bool{}

	for {
		e, err := entries.next()
		switch {
		case err != nil:
			return err
		case e.name == waitName && e.size == 0:
		case e.name == markerPrefix+string(part):
			if err := r.checkMarker(entries, e, part); err != nil {
				return err
			}

			_, err := buffered.Write(make([]byte, endSize))
			return cmp.Or(err, buffered.Flush())
		case !part.admits(e, links):
			return fmt.Errorf("%w: its entry %q does not belong into %s", errDamaged, e.name, part)
		case e.kind == tar.TypeSymlink || (e.kind == tar.TypeLink && links[e.linkName]):
			links[e.name] = true
		}

		if err := entries.copyEntry(e); err != nil {
			return err
		}
	}
}

// checkMarker copies the marker of a part, and compares its checksum with what has been read.
func (r *Reader) checkMarker(entries *scanner, marker entry, part Part) error {
	if err := entries.copyHeader(); err != nil {
		return err
	}

	var want []byte
	if r.hasChecksums {
		want = markerContent(r.sum)
	}
	if marker.size != int64(len(want)) {
		return errHeader
	}

	// No later checksum covers the padding of the last marker.
	want = append(want, make([]byte, padding(marker.size))...)
	got, err := r.in.Peek(len(want))
	if err != nil {
		return err
	}
	if !bytes.Equal(got, want) {
		return fmt.Errorf("%w: the checksum of %s does not match", errDamaged, part)
	}
	return entries.copyBytes(int64(len(want)))
}

// admits reports whether an entry stays inside a part. links are the symbolic links so far.
func (p Part) admits(e entry, links map[string]bool) bool {
	isInside := func(name string) bool {
		for parent := path.Dir(name); parent != "." && parent != "/"; parent = path.Dir(parent) {
			if links[parent] {
				return false
			}
		}
		return name == path.Clean(name) && filepath.IsLocal(name) && strings.HasPrefix(name, string(p)+"/")
	}

	switch name := strings.TrimSuffix(e.name, "/"); {
	case e.kind == tar.TypeDir:
		return name == string(p) || (isInside(name) && !links[name])
	case p == State: // the deployer writes there
		return e.kind == tar.TypeReg && isInside(e.name)
	case e.kind == tar.TypeLink:
		return isInside(e.name) && isInside(e.linkName)
	}
	return isInside(e.name) && !links[e.name]
}

// Close reads the end of the archive.
func (r *Reader) Close() error {
	var end [endSize]byte
	if _, err := io.ReadFull(r.in, end[:]); err != nil {
		return explain(err)
	}

	if end != [endSize]byte{} {
		return errHeader
	}
	return nil
}
