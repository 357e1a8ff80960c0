//go:build linux

package lab

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/poplin-net/poplin/schema/text"
	"github.com/poplin-net/poplin/schema/wake"
)

// Applied is a daemon's log record about a new revision that it has applied.
type Applied struct {
	// At is the time when the kernel had all changes, truncated to milliseconds.
	At time.Time
	// Reaction is the time since the snapshot of the directory.
	Reaction time.Duration
}

var appliedLine = text.Pattern(`^time=(\S+) .*msg="plan applied".* reaction=(\S+)`)

func parseApplied(line string) (a Applied, ok bool) {
	m := appliedLine().FindStringSubmatch(line)
	if m == nil {
		return a, false
	}
	at, atErr := time.Parse(time.RFC3339, m[1])
	reaction, err := time.ParseDuration(m[2])
	return Applied{at, reaction}, errors.Join(atErr, err) == nil && reaction > 0
}

// Log reads the records that a daemon writes after FollowLog.
type Log struct {
	file *os.File
	read *bufio.Reader
}

// FollowLog opens the log of a daemon at its end; see Directory.Log.
func FollowLog(path string) (*Log, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	if _, err := f.Seek(0, io.SeekEnd); err != nil {
		f.Close()
		return nil, err
	}
	return &Log{f, bufio.NewReader(f)}, nil
}

// Close closes the log.
func (l *Log) Close() error { return l.file.Close() }

// Applied waits until the daemon has applied the next revision.
func (l *Log) Applied(ctx context.Context) (Applied, error) {
	line, problem := "", ""
	for {
		part, err := l.read.ReadString('\n')
		line += part
		switch {
		case errors.Is(err, io.EOF):
			if !wake.Wait(ctx, time.After(5*time.Millisecond)) {
				return Applied{}, fmt.Errorf("no revision was applied: %w; last problem in the log: %q", ctx.Err(), problem)
			}
			continue
		case err != nil:
			return Applied{}, err
		}
		if a, ok := parseApplied(line); ok {
			return a, nil
		}
		if strings.Contains(line, "level=WARN") || strings.Contains(line, "level=ERROR") {
			problem = line
		}
		line = ""
	}
}
