//go:build linux

package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/schema/wake"
)

// stepLimit is the time after which a start or a change has failed.
const stepLimit = 10 * time.Minute

// process is a program that runs in the background.
type process struct {
	*os.Process
	log     string // path
	started time.Time
	ended   chan struct{}
}

// startProcess starts a program that logs to a file in dir. env is its whole environment.
func startProcess(dir string, env []string, program string, args ...string) (*process, error) {
	log, err := os.Create(filepath.Join(dir, filepath.Base(program)+".log"))
	if err != nil {
		return nil, err
	}
	defer log.Close()

	cmd := exec.Command(program, args...)
	cmd.Env, cmd.Stdout, cmd.Stderr = append([]string{}, env...), log, log
	p := &process{log: log.Name(), started: time.Now(), ended: make(chan struct{})}
	if err := cmd.Start(); err != nil {
		return nil, err
	}

	p.Process = cmd.Process
	go func() {
		_ = cmd.Wait() // await shows the log
		close(p.ended)
	}()
	return p, nil
}

// signal sends a signal. If the process has ended, await reports that.
func (p *process) signal(s syscall.Signal) { _ = p.Signal(s) }

func (p *process) stop() {
	p.signal(syscall.SIGTERM)
	<-p.ended
}

// await calls done until it returns true. The pauses add at most 2 % or a millisecond to the time.
func (p *process) await(ctx context.Context, done func() bool) error {
	for started := time.Now(); !done(); {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-p.ended:
			return p.failure("the program has ended")
		case <-time.After(max(time.Since(started)/50, time.Millisecond)):
		}

		if time.Since(started) > stepLimit {
			return p.failure("no result after " + stepLimit.String())
		}
	}
	return nil
}

func (p *process) failure(what string) error {
	log, _ := os.ReadFile(p.log) // without it, the message is still right
	return fmt.Errorf("%s; %s ends with:\n%s", what, filepath.Base(p.log), log[max(len(log)-2000, 0):])
}

// awaitIdle waits until the process has hardly worked for some time.
func (p *process) awaitIdle(ctx context.Context, quiet time.Duration) error {
	const step = 100 * time.Millisecond
	busy := time.Now()
	last := p.processorTime()
	return p.await(ctx, func() bool {
		wake.Wait(ctx, time.After(step))
		now := p.processorTime()
		if (now - last).Abs() > step/10 {
			busy = time.Now()
		}
		last = now
		return time.Since(busy) > quiet
	})
}

// processorTime returns the processor time of the process and its children, such as iptables-restore.
func (p *process) processorTime() time.Duration { return processorTimeOf(p.Pid) }

// processorTimeOf reads the clock of a process (clock_getcpuclockid(3)), and finds its children in
// /proc/PID/stat (proc(5)). A process that has ended counts for its parent.
func processorTimeOf(pid int) time.Duration {
	var own unix.Timespec
	if unix.ClockGettime(int32(^pid<<3|2), &own) != nil {
		return 0
	}
	total := time.Duration(own.Nano())

	paths, _ := filepath.Glob("/proc/[0-9]*/stat") // the pattern is valid
	for _, path := range paths {
		text, _ := os.ReadFile(path)
		first, rest, _ := strings.Cut(string(text), " (")
		fields := strings.Fields(rest[strings.LastIndexByte(rest, ')')+1:])
		if len(fields) < 15 {
			continue
		}

		const tick = 10 * time.Millisecond // USER_HZ
		switch other := integer(first); pid {
		case other:
			total += time.Duration(integer(fields[13])+integer(fields[14])) * tick
		case integer(fields[1]):
			total += processorTimeOf(other)
		}
	}
	return total
}

// memory returns a field of /proc/PID/status in MiB, or 0 if the process has ended.
func (p *process) memory(field string) float64 {
	text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.Pid))
	_, rest, _ := strings.Cut(string(text), field+":")
	kibibytes, _, _ := strings.Cut(rest, "kB")
	return float64(integer(strings.TrimSpace(kibibytes))) / 1024
}

// integer parses a number that the kernel has written.
func integer(text string) int {
	i, _ := strconv.Atoi(text)
	return i
}
