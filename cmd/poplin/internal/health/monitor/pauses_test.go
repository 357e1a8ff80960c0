package monitor

import (
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/overlay/record"
)

// TestPauses has one character for each second. The peer is alive (+), has failed (-), has failed but answers
// pings (?), is behind a broken overlay (b), or has shut down (x). In the result, p says that it counts as paused.
func TestPauses(t *testing.T) {
	for name, c := range map[string]struct{ peer, want string }{
		"a crash":               {"+------------", ".pppppppppp.."},
		"a broken overlay":      {"+bbbbbbbbbbbb", ".pppppppppp.."},
		"broken, then failed":   {"+bbb---------", ".pppppppppp.."},
		"failed from the start": {"-----", "....."},
		"broken from the start": {"bbbbbbbbbbbb", "pppppppppp.."},
		"a shutdown":            {"+xxx", "...."},
		"a lossy path":          {"+---?---?---?---?---?---?-", ".pppppppppppppppppppppp..."},
		"a late return":         {"+--------????++++++++++++", ".pppppppppppppppppppppp.."},
		"answers after a crash": {"+-----------???", ".pppppppppp...."},
		"a second pause":        {"+--+------------", ".ppppppppppppp.."},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var answered time.Time
				p := &pauses{lastAnswer: func(string) time.Time { return answered }, expired: func() {}}

				var got strings.Builder
				for _, state := range c.peer {
					peer, broken := peerlist.Peer{Peer: record.Peer{Name: "a", State: record.Alive}}, []string(nil)
					if state == '+' || state == '?' {
						answered = time.Now()
					}
					if peer.Leaving = state == 'x'; state == '-' || state == '?' || state == 'x' {
						peer.State = record.Failed
					}
					if state == 'b' {
						broken = []string{"a"}
					}

					got.WriteByte(".p"[len(p.update([]peerlist.Peer{peer}, broken))])
					time.Sleep(time.Second)
				}

				if got.String() != c.want {
					t.Errorf("peer %s\n got %s\nwant %s", c.peer, &got, c.want)
				}
			})
		})
	}
}

func TestEndOfAPauseRequestsARound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var rounds atomic.Int32
		p := &pauses{lastAnswer: func(string) time.Time { return time.Time{} }, expired: func() { rounds.Add(1) }}
		for _, state := range []record.Liveness{record.Alive, record.Failed, record.Failed} {
			p.update([]peerlist.Peer{{Peer: record.Peer{Name: "a", State: state}}}, nil)
		}

		time.Sleep(pauseGrace)
		synctest.Wait()
		if got := rounds.Load(); got != 1 {
			t.Errorf("%d rounds were requested, want 1", got)
		}
	})
}
