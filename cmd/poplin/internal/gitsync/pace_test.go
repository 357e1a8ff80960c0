package gitsync

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/syncstate"
	"github.com/poplin-net/poplin/reconciler/hosttest"
)

func logins(t *testing.T, bin string) int {
	content, err := os.ReadFile(bin + "/logins")
	check(t, err)
	return len(content)
}

// refreshes waits until the agent has written its status n more times.
func (r *running) refreshes(t *testing.T, n int) {
	for range n {
		last := r.status().StaleAfter
		eventually(t, "a fresh status", func() bool { return r.status().StaleAfter.After(last) })
	}
}

func TestBacksOffAfterARefusedKey(t *testing.T) {
	o := newOrigin(t)
	bin := useNoisySSH(t, banner+keyRefusal)
	a := start(t, Options{Settings: Settings{URL: "git@server:" + o.dir, NoSignatures: true}, Interval: time.Millisecond})

	before := logins(t, bin)
	check(t, syncstate.Hint(a.dir, syncstate.Label(o.head())))
	a.refreshes(t, 20)
	if got := logins(t, bin); got != before || before > 2 {
		t.Errorf("%d logins for the start and a request, and then %d more", before, got-before)
	}

	write(t, bin+"/access", "")
	a.accepts(o.head())
	commit := o.commit(":")
	eventually(t, "a fetch at the usual interval", func() bool { return a.status().Revision == commit })
}

func TestRetriesAfterNetworkFailures(t *testing.T) {
	bin := useNoisySSH(t, "ssh: connect to host server port 22: Connection refused\n")
	start(t, Options{Settings: Settings{URL: "git@server:n", NoSignatures: true}, Interval: time.Millisecond})
	eventually(t, "more attempts", func() bool { return logins(t, bin) > 10 })
}

func TestHintEndsABackoff(t *testing.T) {
	t.Parallel()
	o := newOrigin(t)
	backend := gitServer(t, o)
	var allowed atomic.Bool
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !allowed.Load() {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		backend.ServeHTTP(w, r)
	}))
	defer server.Close()

	a := start(t, Options{Settings: Settings{URL: server.URL + "/.git", NoSignatures: true}})
	allowed.Store(true)
	commit := o.head()
	check(t, syncstate.Hint(a.dir, syncstate.Label(commit)))
	eventually(t, "the fetch for a hint", func() bool { return a.status().Revision == commit })
}

func TestSetupAddsNoFailedLogin(t *testing.T) {
	hosttest.Need(t, "ssh-keygen")
	bin := useNoisySSH(t, keyRefusal)
	h := newFakeHost(t)

	var started int
	h.Systemctl = func(ctx context.Context, args ...string) error {
		err := h.systemctl(ctx, args...)
		if args[0] == "restart" {
			started = logins(t, bin)
		}
		return err
	}

	_, err := h.setUp(Setup{Settings: Settings{URL: "git@server:n", NoSignatures: true}, Confirm: func() bool { return false }})
	if got := logins(t, bin); err == nil || got != started {
		t.Errorf("%v; %d logins after those of the start", err, got-started)
	}
}

// late delays each request, as a slow server does.
func late(delay time.Duration, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		select {
		case <-time.After(delay):
			next.ServeHTTP(w, r)
		case <-r.Context().Done():
		}
	})
}

func TestSlowServer(t *testing.T) {
	t.Parallel()
	o := newOrigin(t)
	server := httptest.NewServer(late(150*time.Millisecond, gitServer(t, o)))
	defer server.Close()
	settings := Settings{URL: server.URL + "/.git", NoSignatures: true}

	a := start(t, Options{Settings: settings, Interval: time.Millisecond, patience: 24 * time.Millisecond})
	commit := o.head()
	eventually(t, "a fetch with enough patience", func() bool { return a.status().Revision == commit })
	a.stop()

	h := newFakeHost(t)
	h.patience = 24 * time.Millisecond
	h.follows(Setup{Settings: settings}, commit)
}

// TestAddressIsNotBlocked simulates the default PerSourcePenalties of sshd_config(5): each failed login adds
// 5 s, which expire in real time, and more than 15 s block the address.
func TestAddressIsNotBlocked(t *testing.T) {
	begin := time.Unix(1e9, 0)
	for _, hints := range []bool{false, true} {
		var failures []time.Time
		for range 3 {
			var b backoff
			for now := begin; now.Sub(begin) < time.Hour; {
				failures = append(failures, now)
				b.record(loginFailed, hints && now != begin, now)

				wait := b.pause()
				if hints {
					wait = min(wait, b.hintDelay(now))
				}
				now = now.Add(wait)
			}
		}

		slices.SortFunc(failures, time.Time.Compare)
		expiry := begin
		for _, now := range failures {
			if expiry = now.Add(max(0, expiry.Sub(now)) + 5*time.Second); expiry.Sub(now) > 15*time.Second {
				t.Fatalf("with hints %v: blocked after %s", hints, now.Sub(begin))
			}
		}
	}
}

func TestBackoff(t *testing.T) {
	var b backoff
	now := time.Now()
	if b.record(unreachable, false, now); b.pause() != 0 {
		t.Errorf("a network failure causes a pause of %s", b.pause())
	}
	if b.record(accessDenied, false, now); b.pause() == 0 || b.hintDelay(now) != 0 {
		t.Errorf("after a refusal: pause %s, delay of a hint %s", b.pause(), b.hintDelay(now))
	}

	for range 100 {
		b.record(rateLimited, true, now)
	}
	pauses := []time.Duration{b.pause(), b.pause(), b.pause()}
	if slices.Min(pauses) == slices.Max(pauses) || slices.Min(pauses) < maxPause/2 || slices.Max(pauses) > maxPause {
		t.Errorf("pauses after many refusals: %v", pauses)
	}
	if b.hintDelay(now) == 0 || b.hintDelay(now.Add(maxPause/2)) != 0 {
		t.Errorf("delay of a hint after many refusals: %s", b.hintDelay(now))
	}

	if b.record(unreachable, false, now); b.pause() != 0 {
		t.Errorf("a network failure after refusals causes a pause of %s", b.pause())
	}
	if b.record(loginFailed, false, now); b.pause() < maxPause/2 {
		t.Error("a reset connection has ended the back-off")
	}
}

func TestPatience(t *testing.T) {
	p := newPatience(defaultPatience)
	want := func(when string, limit time.Duration) {
		t.Helper()
		if p.limit != limit {
			t.Errorf("%s: %s, want %s", when, p.limit, limit)
		}
	}

	p.grow()
	p.succeed(15*time.Second, true)
	p.succeed(time.Second, false)
	want("after a slow commit and an idle fetch", 2*defaultPatience)

	for p.grow() {
	}
	want("with a silent server", maxPatience)
	p.succeed(time.Second, true)
	want("after a fast commit", defaultPatience)
}

func TestPatienceGrowsOnlyForAServerThatListens(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	a := &Agent{reporter: &reporter{status: syncstate.Status{Endpoints: []string{listener.Addr().String()}}}}
	a.patience = newPatience(defaultPatience)

	if !a.extendPatience(t.Context()) || a.patience.limit == defaultPatience {
		t.Error("no more patience with a slow server")
	}
	listener.Close()
	if a.extendPatience(t.Context()) || a.patience.limit != defaultPatience {
		t.Errorf("a patience of %s delays the recovery from an outage", a.patience.limit)
	}
}

func TestSSHSharesThePatience(t *testing.T) {
	g := &gitSource{patience: 4 * defaultPatience}
	if env := strings.Join(g.fetchCommand().env, " "); !strings.Contains(env, "ssh -o 'ConnectTimeout=46'") {
		t.Error(env)
	}
}

func TestRequestEndsALongWait(t *testing.T) {
	o := newOrigin(t)
	backend := gitServer(t, o)
	var hang, hanging atomic.Bool
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if hang.Swap(false) {
			hanging.Store(true)
			<-r.Context().Done()
			return
		}
		backend.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)

	settings := Settings{URL: server.URL + "/.git", NoSignatures: true}
	a := start(t, Options{Settings: settings, Interval: time.Millisecond, patience: time.Hour, grace: time.Millisecond})
	hang.Store(true)
	eventually(t, "a fetch that hangs", hanging.Load)

	a.accepts(o.commit(":"))
	a.stop()
	if strings.Contains(a.log.String(), "cannot fetch") {
		t.Errorf("log:\n%s", &a.log)
	}
}
