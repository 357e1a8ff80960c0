package deploy

import (
	"bufio"
	"io"
	"strings"
	"sync"
	"time"
)

// The output of Logs has the past lines in the order of their times, then an empty line, and then the lines that follow.
// Further empty lines only test the connection.

// maxLogLine is the length at which a host splits a line of Docker. Its own lines are longer by their time and container.
const maxLogLine = 1 << 20

// LogLine is a line of a log, without its newline.
type LogLine struct {
	Time time.Time
	// Source names where it is from, such as a container.
	Source, Text string
}

// String returns the line as Logs writes it. Docker has the same format.
func (l LogLine) String() string { return l.Time.UTC().Format(time.RFC3339Nano) + " " + l.Text }

// LogReader reads lines that begin with their time. Other lines get the time of their predecessor.
type LogReader struct {
	in   *bufio.Reader
	line LogLine

	isDocker bool
	stamp    string // the time of the line, as it was written
}

// NewLogReader returns a reader for the output of Logs on a node.
func NewLogReader(in io.Reader, node string) *LogReader {
	return &LogReader{in: bufio.NewReader(in), line: LogLine{Source: node}}
}

// NewDockerLogReader returns a reader for the output of `docker logs --timestamps`.
func NewDockerLogReader(in io.Reader, container string) *LogReader {
	return &LogReader{in: bufio.NewReader(in), line: LogLine{Source: container}, isDocker: true}
}

// next reads a line. isEmpty says that it has not even a time.
func (r *LogReader) next() (isEmpty bool, err error) {
	limit := 2 * maxLogLine
	if r.isDocker {
		limit = maxLogLine
	}

	var whole []byte
	for isCut := true; isCut && len(whole) < limit; {
		var part []byte
		if part, isCut, err = r.in.ReadLine(); err != nil && len(whole) == 0 {
			return false, err
		}
		whole = append(whole, part...)
	}

	r.line.Text = string(whole)
	stamp, rest, _ := strings.Cut(r.line.Text, " ")
	if at, err := time.Parse(time.RFC3339Nano, stamp); err == nil {
		r.line.Time = at
		r.line.Text = rest
		r.stamp = stamp
	}

	// Docker repeats the time after each 16 KiB of a line.
	if r.isDocker && r.stamp != "" {
		r.line.Text = strings.ReplaceAll(r.line.Text, r.stamp+" ", "")
	}
	return len(whole) == 0 && !r.isDocker, nil
}

// MergePast writes the lines of some readers in the order of their times, each up to an empty line or its end.
func MergePast(readers []*LogReader, write func(LogLine) error) error {
	hasNext := func(r *LogReader) bool {
		isEmpty, err := r.next() // the process that writes reports a failure
		return err == nil && !isEmpty
	}

	var open []*LogReader
	for _, r := range readers {
		if hasNext(r) {
			open = append(open, r)
		}
	}

	for len(open) > 0 {
		first := 0
		for i, r := range open {
			if r.line.Time.Before(open[first].line.Time) {
				first = i
			}
		}

		if err := write(open[first].line); err != nil {
			return err
		}
		if !hasNext(open[first]) {
			open = append(open[:first], open[first+1:]...)
		}
	}
	return nil
}

// Follow writes the remaining lines as they arrive, and holds a lock meanwhile.
func (r *LogReader) Follow(lock sync.Locker, write func(LogLine) error) (err error) {
	for err == nil {
		isEmpty, end := r.next()
		if end != nil {
			return nil
		}

		if !isEmpty {
			lock.Lock()
			err = write(r.line)
			lock.Unlock()
		}
	}
	return err
}
