package console

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"strconv"
	"sync"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/schema/wake"
)

// followInterval is the time between two looks for containers that have started. Each also tests the connection.
const followInterval = time.Second

// logs is one run of Logs.
type logs struct {
	engine Engine
	order  deploy.Order

	mu  sync.Mutex // guards the fields below
	out *bufio.Writer
	// seen has the time of the last line of each container, by its label.
	seen map[string]time.Time
	// followed has the containers whose docker runs, by ID.
	followed map[string]bool
}

// Logs writes the lines of a project's containers, each with its time and the container. See deploy.MergePast for the order.
// It also has those of failed hooks and jobs, which `docker compose logs` lacks or does not sort.
func Logs(ctx context.Context, engine Engine, o deploy.Order, out io.Writer) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	began := time.Now()
	containers, err := find(ctx, engine, o)
	if err != nil {
		return err
	}
	if len(containers) == 0 && !o.Logs.Follow {
		return errNoContainer
	}

	l := &logs{engine: engine, order: o, out: bufio.NewWriter(out), seen: map[string]time.Time{}, followed: map[string]bool{}}
	if err := l.writePast(ctx, containers); err != nil || !o.Logs.Follow {
		return cmp.Or(err, l.out.Flush())
	}
	return l.follow(ctx, containers, began)
}

func (l *logs) label(c docker.Container) string { return labelOf(c, l.order.ComposeName) }

func (l *logs) write(line deploy.LogLine) error {
	if line.Time.After(l.seen[line.Source]) {
		l.seen[line.Source] = line.Time
	}
	line.Text = line.Source + " " + line.Text

	_, err := fmt.Fprintln(l.out, line)
	return err
}

func (l *logs) open(ctx context.Context, c docker.Container, options ...string) (*exec.Cmd, *deploy.LogReader, error) {
	command := docker.Command(ctx, append(append([]string{"logs", "--timestamps"}, options...), c.ID)...)
	output, err := command.StdoutPipe()
	if err != nil {
		return nil, nil, err
	}

	command.Stderr = command.Stdout // one pipe keeps the order of both
	return command, deploy.NewDockerLogReader(output, l.label(c)), command.Start()
}

func sinceOption(t time.Time) string { return "--since=" + t.UTC().Format(time.RFC3339Nano) }

func (l *logs) writePast(ctx context.Context, containers []docker.Container) (failure error) {
	var options []string
	switch o := l.order.Logs; {
	case o.Age > 0:
		options = append(options, sinceOption(time.Now().Add(-o.Age)))
	case !o.Since.IsZero():
		options = append(options, sinceOption(o.Since))
	}
	if tail := l.order.Logs.Tail; tail != nil {
		options = append(options, "--tail="+strconv.FormatUint(uint64(*tail), 10))
	}

	var commands []*exec.Cmd
	var readers []*deploy.LogReader
	for _, c := range containers {
		command, reader, err := l.open(ctx, c, options...)
		if err != nil {
			return err
		}
		commands = append(commands, command)
		readers = append(readers, reader)
	}

	if err := deploy.MergePast(readers, l.write); err != nil {
		return err
	}

	// Docker's message is among the lines. A follower goes on, because the container may just have been replaced.
	for i, command := range commands {
		if command.Wait() != nil && !l.order.Logs.Follow {
			failure = errors.Join(failure, fmt.Errorf("cannot read the log of %s", l.label(containers[i])))
		}
	}
	return failure
}

// follow writes new lines until the output fails. `docker logs` ends with its container, so each start gets another.
func (l *logs) follow(ctx context.Context, containers []docker.Container, began time.Time) error {
	attached := map[string]time.Time{} // the start that was followed last, by ID

	for {
		l.mu.Lock()
		l.out.WriteByte('\n')
		err := l.out.Flush()

		for _, c := range containers {
			if start, isKnown := attached[c.ID]; !l.followed[c.ID] && (!isKnown || c.Runs() || !start.Equal(c.State.StartedAt)) {
				attached[c.ID] = c.State.StartedAt
				l.followed[c.ID] = true
				go l.followOne(ctx, c, cmp.Or(l.seen[l.label(c)], began).Add(time.Nanosecond))
			}
		}
		l.mu.Unlock()

		if err != nil || !wake.Wait(ctx, time.After(followInterval)) {
			return err
		}
		containers, _ = find(ctx, l.engine, l.order) // Docker may restart, and a turn replaces containers
	}
}

func (l *logs) followOne(ctx context.Context, c docker.Container, since time.Time) {
	if command, reader, err := l.open(ctx, c, "--follow", sinceOption(since)); err == nil {
		// A failure of the output also ends follow, and with it docker.
		_ = reader.Follow(&l.mu, func(line deploy.LogLine) error {
			if line.Time.IsZero() { // an error of Docker, which each attempt would repeat
				return nil
			}
			return cmp.Or(l.write(line), l.out.Flush())
		})
		_ = command.Wait()
	}

	l.mu.Lock()
	defer l.mu.Unlock()

	delete(l.followed, c.ID)
}
