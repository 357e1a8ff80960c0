package archive

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"os"
	"os/exec"
	"regexp"
	"strings"
)

// maxLine leaves room for a message with the longest path, in which tar has escaped each byte.
const maxLine = 32 << 10

// harmless matches the warnings of tar that mean no loss of data.
var harmless = regexp.MustCompile(
	// These attributes belong to the source's host or file system. A target without SELinux or btrfs has no use for them.
	`^tar: \w+: Cannot set '(security\.selinux|btrfs\.compression)' extended attribute for file '` +
		// A file system without extended attributes has none to read.
		`|^tar: \..*: Warning: Cannot [fl]?listxattr(at)?: Operation not supported$`)

// tarCommand is a run of the host's tar.
type tarCommand struct {
	*exec.Cmd
	messages *messages
}

func newTar(ctx context.Context, dir string, args ...string) tarCommand {
	options := []string{"--file=-", "--blocking-factor=128", "--numeric-owner", "--xattrs", "--xattrs-include=*", "--directory=" + dir}

	c := tarCommand{Cmd: exec.CommandContext(ctx, "tar", append(options, args...)...), messages: &messages{}}
	c.Env = []string{"PATH=" + os.Getenv("PATH"), "LC_ALL=C"} // without TAR_OPTIONS
	c.Stderr = c.messages
	return c
}

// wait returns tar's first complaint, even if tar exits with 0. It does that when it cannot read or store an attribute.
func (c tarCommand) wait() error {
	err := c.Wait()

	switch m := c.messages; {
	case m.complaint != "":
		return errors.New(m.complaint)
	case err != nil && m.other != "":
		return errors.New(m.other)
	}
	return err
}

// messages reads the standard error of tar. It looks at each line, because any number of harmless ones may come first.
type messages struct {
	// complaint is the first message of tar that is not harmless.
	complaint string
	// other is the first line that is no message of tar, such as one of the dynamic linker.
	other string

	line []byte
}

func (m *messages) Write(p []byte) (int, error) {
	for piece := range bytes.Lines(p) {
		m.line = append(m.line, piece[:min(len(piece), maxLine-len(m.line))]...)
		if bytes.HasSuffix(piece, []byte("\n")) {
			m.add(strings.TrimSuffix(string(m.line), "\n"))
			m.line = m.line[:0]
		}
	}
	return len(p), nil
}

func (m *messages) add(line string) {
	switch {
	case !strings.HasPrefix(line, "tar: "):
		m.other = cmp.Or(m.other, line)
	case m.complaint == "" && !harmless.MatchString(line):
		m.complaint = line
	}
}
