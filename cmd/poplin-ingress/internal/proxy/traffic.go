package proxy

import (
	"bufio"
	"cmp"
	"encoding/json"
	"io"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
)

// traffic counts the requests for one document.
type traffic struct {
	mu       sync.Mutex
	counters ingress.Traffic
}

func (t *traffic) count(status int, latency time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()

	t.counters.Responses[min(status/100, len(t.counters.Responses))-1]++
	t.counters.Seconds += latency.Seconds()
	for i, bound := range ingress.LatencyBounds {
		if latency.Seconds() <= bound {
			t.counters.Latency[i]++
		}
	}
}

func (t *traffic) countRetry() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.counters.Retries++
}

// Traffic returns the counters of the table's documents that have had requests, sorted by document.
func (p *Proxy) Traffic() []ingress.Traffic {
	var all []ingress.Traffic
	for document, t := range p.state.Load().traffic {
		t.mu.Lock()
		counters := t.counters
		t.mu.Unlock()

		if counters != (ingress.Traffic{}) {
			counters.Document = document
			all = append(all, counters)
		}
	}

	slices.SortFunc(all, func(a, b ingress.Traffic) int { return cmp.Compare(a.Document, b.Document) })
	return all
}

// Limits of the access log.
const (
	maxQueuedLines = 2048
	maxLoggedText  = 1024 // bytes of each value that a client chooses
)

// accessLine is a line of the access log. It has no query string, because those often hold secrets.
type accessLine struct {
	Time      time.Time      `json:"time"`
	Client    netip.Addr     `json:"client"`
	User      string         `json:"user,omitempty"`
	Method    string         `json:"method"`
	Scheme    string         `json:"scheme"`
	Host      string         `json:"host"`
	Path      string         `json:"path"`
	Protocol  string         `json:"protocol"`
	Status    int            `json:"status"`
	Bytes     int64          `json:"bytes"`
	Seconds   float64        `json:"seconds"`
	Document  string         `json:"document,omitempty"`
	Endpoint  netip.AddrPort `json:"endpoint,omitzero"`
	UserAgent string         `json:"userAgent,omitempty"`
}

// accessLog writes lines in the background. It drops those for which the output is too slow.
type accessLog struct {
	output   io.Writer
	log      *slog.Logger
	lines    chan *accessLine
	dropped  atomic.Uint64
	warnings throttle
}

func newAccessLog(output io.Writer, log *slog.Logger) *accessLog {
	return &accessLog{output: output, log: log, lines: make(chan *accessLine, maxQueuedLines)}
}

func (l *accessLog) add(x *exchange) {
	// The copy keeps the queue from holding on to a large header.
	shorten := func(text string) string { return strings.Clone(text[:min(len(text), maxLoggedText)]) }

	r := x.request
	line := &accessLine{
		Time: x.start.UTC(), Client: x.origin.client, Method: shorten(r.Method), Scheme: x.origin.scheme(), Host: shorten(r.Host),
		Path: shorten(cmp.Or(x.path.escaped, r.URL.EscapedPath())), Protocol: shorten(r.Proto), Status: x.status, Bytes: x.written,
		Seconds: float64(time.Since(x.start).Microseconds()) / 1e6, Endpoint: x.endpoint, UserAgent: shorten(r.UserAgent()),
		User: shorten(x.userName()),
	}
	if x.route != nil {
		line.Document = x.route.Document
	}

	select {
	case l.lines <- line:
	default:
		l.dropped.Add(1)
	}
}

// start writes lines until stop is called. stop waits a moment for those that are queued.
func (l *accessLog) start() (stop func()) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		l.writeLines()
	}()

	return func() {
		timeout := time.After(idleGrace)
		select {
		case l.lines <- nil:
		case <-timeout:
			return
		}

		select {
		case <-done:
		case <-timeout:
		}
	}
}

// writeLines writes the queued lines until it gets nil.
func (l *accessLog) writeLines() {
	buffer := bufio.NewWriter(l.output)
	defer buffer.Flush()

	encoder := json.NewEncoder(buffer)
	for line := <-l.lines; line != nil; line = <-l.lines {
		err := encoder.Encode(line)
		if err == nil && len(l.lines) == 0 {
			err = buffer.Flush()
		}

		// Both keep their first error for ever.
		if err != nil {
			l.dropped.Add(1)
			buffer.Reset(l.output)
			encoder = json.NewEncoder(buffer)
		}

		if l.dropped.Load() > 0 && l.warnings.allow() {
			l.log.Warn("dropped lines of the access log: its output is too slow, or fails", "lines", l.dropped.Swap(0))
		}
	}
}

// throttle limits a message to once a minute. The zero value is ready for use.
type throttle struct{ last atomic.Pointer[time.Time] }

func (t *throttle) allow() bool {
	last := t.last.Load()
	return (last == nil || time.Since(*last) > time.Minute) && t.last.CompareAndSwap(last, new(time.Now()))
}
