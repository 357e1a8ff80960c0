package transfer

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"syscall"
	"time"
)

// flow is the input and the output of a job. Its calls end with its context, which ends when nothing has passed for a while.
// sshd may take hours to notice that a laptop has gone.
type flow struct {
	ctx     context.Context
	end     context.CancelCauseFunc
	streams Streams

	timeout time.Duration
	stall   *time.Timer
	passed  atomic.Int64 // bytes
}

var errClosed = errors.New("the other end has closed the connection")

// newFlow returns a flow whose timeout begins with its first bytes.
func (j *job) newFlow(ctx context.Context) *flow {
	f := &flow{streams: j.Streams, timeout: j.StallTimeout}
	f.ctx, f.end = context.WithCancelCause(ctx)

	f.stall = time.AfterFunc(f.timeout, func() { f.end(fmt.Errorf("no data has passed for %.0f seconds", f.timeout.Seconds())) })
	f.stall.Stop()
	return f
}

func (f *flow) close() {
	f.stall.Stop()
	f.end(nil)
}

func (f *flow) Read(p []byte) (int, error) {
	return f.pass(func() (int, error) { return f.streams.In.Read(p) })
}

func (f *flow) Write(p []byte) (int, error) {
	f.stall.Reset(f.timeout)

	n, err := f.pass(func() (int, error) { return f.streams.Out.Write(p) })
	if errors.Is(err, syscall.EPIPE) {
		err = errClosed
	}
	return n, err
}

// pass leaves a call behind that blocks. The process ends soon after.
func (f *flow) pass(call func() (int, error)) (int, error) {
	if f.ctx.Err() != nil {
		return 0, context.Cause(f.ctx)
	}

	var n int
	done := make(chan error, 1)
	go func() {
		var err error
		n, err = call()
		done <- err
	}()

	select {
	case <-f.ctx.Done():
		return 0, context.Cause(f.ctx)
	case err := <-done:
		f.passed.Add(int64(n))
		f.stall.Reset(f.timeout)
		return n, err
	}
}

// everyInterval calls a function in the background until the flow ends.
func (f *flow) everyInterval(call func()) {
	go func() {
		ticker := time.NewTicker(noteInterval)
		defer ticker.Stop()

		for {
			select {
			case <-f.ctx.Done():
				return
			case <-ticker.C:
				call()
			}
		}
	}()
}

// showProgress writes a line now and then, while the amount grows.
func (f *flow) showProgress(total int64) {
	shown := amount(f.passed.Load())
	f.everyInterval(func() {
		if now := amount(f.passed.Load()); now != shown {
			shown = now
			f.streams.Note(now + " of about " + amount(total))
		}
	})
}

func amount(bytes int64) string {
	switch {
	case bytes >= 1e9:
		return fmt.Sprintf("%.2f GB", float64(bytes)/1e9)
	case bytes >= 1e6:
		return fmt.Sprintf("%.1f MB", float64(bytes)/1e6)
	}
	return fmt.Sprintf("%d kB", bytes/1e3)
}
