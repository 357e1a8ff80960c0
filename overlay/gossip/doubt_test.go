package gossip

import (
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/poplin-net/poplin/overlay/internal/lag"
)

// TestLateAnswerOverTCP checks that only an overloaded node accepts an answer after the deadline of a probe.
func TestLateAnswerOverTCP(t *testing.T) {
	for _, late := range []time.Duration{time.Second, 0} {
		synctest.Test(t, func(t *testing.T) {
			near, far := net.Pipe()
			defer near.Close()
			defer time.AfterFunc(2*time.Second, func() { _, _ = far.Write([]byte{1}) }).Stop()

			time.Sleep(late) // so the next simulation starts before this lag, and forgets it
			lag.Observe(late)
			conn := patientConn{Conn: near}
			_ = conn.SetDeadline(time.Now().Add(500 * time.Millisecond))

			if _, err := conn.Read(make([]byte, 1)); (err == nil) != (late > 0) {
				t.Errorf("with timers that are %v late: %v", late, err)
			}
		})
	}
}
