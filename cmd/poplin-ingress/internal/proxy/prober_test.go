package proxy

import (
	"context"
	"net"
	"os"
	"syscall"
	"testing"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
)

func TestCauseOfDialErrors(t *testing.T) {
	for err, want := range map[error]ingress.Cause{
		os.ErrDeadlineExceeded: ingress.ConnectTimeout, context.DeadlineExceeded: ingress.ConnectTimeout,
		syscall.EHOSTUNREACH: ingress.ConnectFailed,
	} {
		equal(t, err.Error(), causeOf(&net.OpError{Op: "dial", Err: err}, true), want)
	}
}
