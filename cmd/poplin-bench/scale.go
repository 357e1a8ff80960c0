//go:build linux

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"
)

// scaleCommand is a command of poplin that scale measures with each input.
type scaleCommand struct {
	row string
	// args name the directories of prepareScale, the file state.json, and the directory output, which does not exist.
	args    string
	needLab bool
	onNode  bool // it asks the daemon, whose cost counts too
}

// scaleCommands are in the order in which they run. reload is the last, because it changes the daemon's revision.
var scaleCommands = []scaleCommand{
	{row: "validate", args: "validate base"},
	{row: "export", args: "export base output"},
	{row: "plan --base of a new Service", args: "plan --exit-code=false --base base added"},
	{row: "plan --base of edits", args: "plan --exit-code=false --base base edited"},
	{row: "plan --state", args: "plan --exit-code=false --state state.json edited", needLab: true},
	{row: "plan", args: "plan --exit-code=false edited", needLab: true, onNode: true},
	askNode("state"), askNode("status"), askNode("status peers"), askNode("status pods"), askNode("status services"),
	askNode("status ports"), askNode("status policies"), askNode("status routes"), askNode("status alerts"),
	askNode("explain service web"), askNode("explain packet --to web:80"),
	askNode("reload"),
}

func askNode(args string) scaleCommand {
	return scaleCommand{row: args, args: args, needLab: true, onNode: true}
}

func (c scaleCommand) name() string { return strings.Fields(c.args)[0] }

// expense is what a command has used.
type expense struct {
	CPU    float64 // ms of processor time
	Memory float64 // MiB at the peak
}

// scale measures each command with each input, at the usual size and at ten times that. args select inputs and commands.
func (b *bench) scale(ctx context.Context, args []string) error {
	for _, word := range args {
		isInput := slices.ContainsFunc(inputs, func(in input) bool { return in.name == word })
		if !isInput && !slices.ContainsFunc(scaleCommands, func(c scaleCommand) bool { return c.name() == word }) {
			return fmt.Errorf("%q is no input and no command; cmd/poplin-bench/README.md lists them", word)
		}
	}

	b.report.columns = []string{"ms", "ms at 10x", "time ratio", "MiB", "MiB at 10x", "memory ratio"}
	commands := selectNamed(scaleCommands, scaleCommand.name, args)
	for _, in := range selectNamed(inputs, func(in input) string { return in.name }, args) {
		usual := b.scaled(in.usual, 2)

		var sizes [2][]expense
		for i, items := range []int{usual, 10 * usual} {
			progress("%s: %d", in.name, items)

			var err error
			if sizes[i], err = b.measureInput(ctx, in, items, commands); err != nil {
				return fmt.Errorf("%d %s: %w", items, in.name, err)
			}
		}

		for i, c := range commands {
			small, large := sizes[0][i], sizes[1][i]
			cells := []float64{small.CPU, large.CPU, large.CPU / small.CPU, small.Memory, large.Memory, large.Memory / small.Memory}
			for column, cell := range cells {
				b.report.add(b.report.columns[column], fmt.Sprintf("%s (%d %s)", c.row, usual, in.name), cell)
			}
		}
	}
	return nil
}

// selectNamed returns the values that args name, or all if they name none.
func selectNamed[T any](all []T, name func(T) string, args []string) []T {
	named := slices.DeleteFunc(slices.Clone(all), func(v T) bool { return !slices.Contains(args, name(v)) })
	if len(named) == 0 {
		return all
	}
	return named
}

// scaleRun is one input at one size.
type scaleRun struct {
	*bench
	work string   // directory in which the commands run
	lab  *cluster // nil if no command needs one
}

// measureInput returns the expense of each command.
func (b *bench) measureInput(ctx context.Context, in input, items int, commands []scaleCommand) (out []expense, err error) {
	r := scaleRun{bench: b, work: filepath.Join(b.dir, fmt.Sprint(in.name, "-", items))}
	base, edited := in.files(items, false), in.files(items, true)
	if err := prepareScale(ctx, r.work, base, edited); err != nil {
		return nil, err
	}

	if slices.ContainsFunc(commands, func(c scaleCommand) bool { return c.needLab }) {
		if err := r.startLab(ctx, base); err != nil {
			return nil, err
		}
		defer func() {
			_, downErr := r.lab.lab(ctx, "down") // the daemon must not work beside the next input
			err = errors.Join(err, downErr)
		}()
	}

	for _, c := range commands {
		var e expense
		if c.args == "reload" {
			e, err = r.reload(ctx, edited)
		} else {
			e, err = r.cheapest(ctx, c)
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", c.row, err)
		}
		out = append(out, e)
	}
	return out, nil
}

// prepareScale writes three revisions: base, which is a git clone, added, which has one more Service, and edited.
func prepareScale(ctx context.Context, dir string, base, edited map[string]string) error {
	clone, added := filepath.Join(dir, "base"), filepath.Join(dir, "added")
	return errors.Join(
		writeTree(clone, base), writeTree(filepath.Join(dir, "edited"), edited),
		writeTree(added, base), writeTree(added, map[string]string{"extra.yaml": extraService}),
		call(ctx, clone, nil, "git", "init", "--quiet"),
		call(ctx, clone, nil, "git", "add", "--all"),
		call(ctx, clone, nil, "git", "-c", "user.name=bench", "-c", "user.email=bench@example.com", "commit", "--quiet", "-m", "base"),
	)
}

const extraService = "{apiVersion: v1, kind: Service, metadata: {name: extra}, spec: {selector: {app: web}, ports: [{port: 8080}]}}\n"

// startLab starts node-1 alone, so that the other Nodes of the documents get no hosts. It then gives it the documents.
func (r *scaleRun) startLab(ctx context.Context, documents map[string]string) (err error) {
	if r.lab, err = r.start(ctx, input{add: func(*draft) {}}.files(0, false)); err != nil {
		return err
	}
	if _, err := r.reload(ctx, documents); err != nil {
		return err
	}

	state, err := r.lab.exec(ctx, "node-1", "", "poplin", "state")
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(r.work, "state.json"), state, 0o644)
}

// reload measures a change of the daemon's revision, until the daemon has applied it.
func (r *scaleRun) reload(ctx context.Context, documents map[string]string) (expense, error) {
	revision := fmt.Sprint("r", time.Now().UnixNano())
	if err := errors.Join(writeTree(r.lab.dir, documents), r.lab.put(".revision", revision)); err != nil {
		return expense{}, err
	}
	return r.run(ctx, true, "sh", "-c", "poplin reload && poplin wait revision --timeout 2m "+revision)
}

// cheapest runs a command up to three times, while that takes less than 0.3 s of processor time. It returns the fastest run.
func (r *scaleRun) cheapest(ctx context.Context, c scaleCommand) (best expense, err error) {
	for i, total := 0, 0.0; i < min(r.rounds, 3) && total < 300; i++ {
		if err := os.RemoveAll(filepath.Join(r.work, "output")); err != nil {
			return best, err
		}

		e, err := r.run(ctx, c.onNode, append([]string{r.poplin}, strings.Fields(c.args)...)...)
		if err != nil {
			return best, err
		}
		if total += e.CPU; i == 0 || e.CPU < best.CPU {
			best = e
		}
	}
	return best, nil
}

// run measures a command through an agent. Linux counts the memory of a parent for the peak of its child, and an agent has little.
func (r *scaleRun) run(ctx context.Context, onNode bool, words ...string) (e expense, err error) {
	var text []byte
	if onNode {
		text, err = r.lab.exec(ctx, "node-1", "", append([]string{r.self, "agent", "time-with-daemon", r.work}, words...)...)
	} else {
		agent := exec.CommandContext(ctx, r.self, append([]string{"agent", "time", r.work}, words...)...)
		agent.Stderr = os.Stderr
		text, err = agent.Output()
	}
	if err != nil {
		return e, err
	}
	return e, json.Unmarshal(text, &e)
}

// timeCommand runs a command in a directory, and prints its expense. withDaemon adds what the host's daemon uses meanwhile.
func timeCommand(dir string, words []string, withDaemon bool, out io.Writer) (err error) {
	daemonExpense := func() expense { return expense{} }
	if withDaemon {
		if daemonExpense, err = watchDaemon(); err != nil {
			return err
		}
	}

	var messages strings.Builder
	cmd := exec.Command(words[0], words[1:]...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = dir, &messages, &messages
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("%w: %.2000s", err, messages.String())
	}

	e := daemonExpense()
	e.CPU += (cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()).Seconds() * 1000
	e.Memory += float64(cmd.ProcessState.SysUsage().(*syscall.Rusage).Maxrss) / 1024
	return json.NewEncoder(out).Encode(e)
}

// watchDaemon returns a function that tells the expense of the host's daemon from now on.
func watchDaemon() (func() expense, error) {
	pid, err := exec.Command("pgrep", "-o", "-f", "^poplin run ").Output()
	if err != nil {
		return nil, fmt.Errorf("find the daemon: %w", err)
	}
	daemon := &process{Process: &os.Process{Pid: integer(strings.TrimSpace(string(pid)))}}

	const resetPeak = "5" // proc_pid_clear_refs(5)
	if err := os.WriteFile(fmt.Sprintf("/proc/%d/clear_refs", daemon.Pid), []byte(resetPeak), 0); err != nil {
		return nil, err
	}

	before := daemon.processorTime()
	return func() expense {
		return expense{CPU: (daemon.processorTime() - before).Seconds() * 1000, Memory: daemon.memory("VmHWM")}
	}, nil
}
