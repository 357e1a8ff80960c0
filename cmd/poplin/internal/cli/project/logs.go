package project

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/author/remote"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
)

const logsHelp = `Print the output of a project's containers on all of its hosts, in the order of
its times. Each line begins with the node and the container.

That includes crashed containers, jobs and failed hooks. A container that a
deployment has replaced takes its lines with it. If a host cannot be reached,
the others still answer, and the exit code is 4.`

// logFlags are the flags of logs.
type logFlags struct {
	follow, hasTimes bool
	since, tail      string
}

func newLogsCommand() *cobra.Command {
	var f logFlags
	var options deploy.LogOptions

	c := &cobra.Command{
		Use: "logs PROJECT [SERVICE]", Short: "Print the logs of a project from all its hosts", Long: logsHelp,
		Example: `  poplin project logs shop web --tail 50
  poplin project logs shop --since 10m --follow`,
		Args: cobra.RangeArgs(1, 2),
		PreRunE: func(*cobra.Command, []string) (err error) {
			options, err = f.parse()
			return err
		},
	}

	c.Flags().BoolVarP(&f.follow, "follow", "f", false, "keep printing, also for containers that start later")
	c.Flags().BoolVarP(&f.hasTimes, "timestamps", "t", false, "print the time of each line")
	c.Flags().StringVar(&f.since, "since", "", "only lines from this `time` on: an age such as 10m or 2d, or 2027-01-04T09:30")
	c.Flags().StringVarP(&f.tail, "tail", "n", "all", "only the last `N` lines of each container")

	return onProject(c, "only this `node`", func(ctx context.Context, t *target, args []string) error {
		nodes, err := t.choose(t.nodesWhere(func(h api.ProjectHost) bool { return f.follow || mayHaveContainers(h) }), "has containers of")
		if err != nil {
			return err
		}

		var orders []deploy.Order
		for _, node := range nodes {
			order := t.order(deploy.Logs, node)
			order.Service = cmp.Or(args...)
			order.Logs = options
			orders = append(orders, order)
		}

		if err = t.mergeLogs(ctx, orders, f.hasTimes); f.follow && ctx.Err() != nil {
			return nil
		}
		return err
	})
}

var days = regexp.MustCompile(`^\d{1,4}d$`)

func (f logFlags) parse() (deploy.LogOptions, error) {
	o := deploy.LogOptions{Follow: f.follow}
	if f.tail != "all" {
		lines, err := strconv.ParseUint(f.tail, 10, 31)
		if err != nil {
			return o, fmt.Errorf(`--tail: %q is neither a number of lines nor "all"`, f.tail)
		}
		o.Tail = new(uint(lines))
	}

	o.Age, _ = time.ParseDuration(f.since) // then it may be a time
	if days.MatchString(f.since) {
		hours, _ := time.ParseDuration(strings.TrimSuffix(f.since, "d") + "h")
		o.Age = 24 * hours
	}
	if f.since == "" || o.Age > 0 {
		return o, nil
	}

	for _, layout := range []string{time.RFC3339, "2006-01-02T15:04:05", "2006-01-02T15:04", time.DateOnly} {
		if since, err := time.ParseInLocation(layout, strings.Replace(f.since, " ", "T", 1), time.Local); err == nil {
			o.Since = since
			return o, nil
		}
	}
	return o, fmt.Errorf("--since: %q is neither an age such as 10m, nor a time such as 2027-01-04T09:30", f.since)
}

// mergeLogs logs in to one host after the other, because ssh may ask a question for each.
func (t *target) mergeLogs(ctx context.Context, orders []deploy.Order, hasTimes bool) error {
	hostsCtx, endHosts := context.WithCancel(ctx)
	defer endHosts()

	var readers []*deploy.LogReader
	var hosts sync.WaitGroup
	failures := make([]error, len(orders))

	for i, order := range orders {
		from, to := io.Pipe()
		context.AfterFunc(hostsCtx, func() { from.Close() })

		wait, err := t.start(hostsCtx, order, remote.Streams{Out: to})
		finish := func(err error) {
			if failures[i] = err; hostsCtx.Err() == nil {
				t.report(err)
			}
			to.Close()
		}

		if err != nil {
			finish(err)
			continue
		}
		hosts.Go(func() { finish(wait()) })
		readers = append(readers, deploy.NewLogReader(from, order.Node))
	}

	err := printLogs(t.command.OutOrStdout(), readers, hasTimes, endHosts)
	hosts.Wait()

	if err = cmp.Or(ctx.Err(), err); err == nil && errors.Join(failures...) != nil {
		return exit.Silently(exit.Runtime)
	}
	return exit.With(exit.Runtime, err)
}

// colours matches the escape sequences of colours. Other control characters are shown as a replacement character.
var colours = regexp.MustCompile("\x1b\\[[0-9;]*m")

// printLogs calls giveUp if the output fails.
func printLogs(out io.Writer, readers []*deploy.LogReader, hasTimes bool, giveUp func()) error {
	buffered := bufio.NewWriter(out)
	printable := remote.NewPrintable(buffered)

	write := func(line deploy.LogLine) error {
		container, text, _ := strings.Cut(line.Text, " ")
		if strings.Contains(text, "\x1b") {
			text = colours.ReplaceAllString(text, "")
		}
		if hasTimes {
			text = line.Time.Local().Format("2006-01-02T15:04:05.000Z07:00 ") + text
		}

		_, err := io.WriteString(printable, line.Source+" "+container+" | "+text+"\n")
		return err
	}

	if err := cmp.Or(deploy.MergePast(readers, write), buffered.Flush()); err != nil {
		giveUp()
		return err
	}

	var followers sync.WaitGroup
	var lock sync.Mutex
	for _, r := range readers {
		followers.Go(func() {
			if r.Follow(&lock, func(line deploy.LogLine) error { return cmp.Or(write(line), buffered.Flush()) }) != nil {
				giveUp()
			}
		})
	}

	followers.Wait()
	return buffered.Flush() // it keeps the first error
}
