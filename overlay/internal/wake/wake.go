// Package wake lets one goroutine tell another that there is work. It equals reconciler/wake,
// which the packages of overlay must not import.
package wake

import "context"

// Signal sends to a channel of capacity one, unless a value is already waiting. So it
// never blocks, and any number of signals cause one more run.
func Signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Wait receives from c. It returns false if ctx ends first.
func Wait[T any](ctx context.Context, c <-chan T) bool {
	select {
	case <-ctx.Done():
		return false
	case <-c:
		return true
	}
}
