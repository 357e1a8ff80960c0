package mesh

import (
	"log/slog"
	"testing"
	"time"

	"github.com/poplin-net/poplin/reconciler/wireguard"
)

// TestSlowLine checks that a session survives a sudden rise of its round trip, and that the path is steady from the first late answer on.
func TestSlowLine(t *testing.T) {
	for _, slow := range []time.Duration{time.Second, 2 * time.Second, 3 * time.Second} {
		start := time.Now()
		p := &peer{name: "far", goesFirst: true, choice: choice{kind: noPath, since: start}}
		m := New(nil, slog.New(slog.DiscardHandler), func() {})
		m.peers = map[string]*peer{"far": p}

		var session wireguard.Session
		answers := map[time.Duration]time.Duration{} // their round trips, by their arrival

		for at := time.Duration(0); at < time.Minute; at += hurriedInterval {
			if trip, found := answers[at]; found {
				p.paths.direct = p.paths.direct.afterAnswer(start.Add(at), trip)
				session.Received++
			}

			todo := m.step(map[string]wireguard.Session{p.key: session}, nil, start.Add(at))
			if len(todo.redirects) > 0 || (p.paths.direct.trip == slow && p.choice.kind != direct) {
				t.Fatalf("round trip %v, at %v: path %s, restarts %v", slow, at, p.choice.kind, todo.redirects)
			}

			switch {
			case len(todo.pings) == 0:
			case at < 10*time.Second:
				answers[at+hurriedInterval] = time.Millisecond
			default:
				answers[at+slow] = slow
			}
		}
	}
}
