package certificates

import (
	"context"
	"io"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/poplin-net/poplin/schema/wake"
)

const (
	challengePrefix = "/.well-known/acme-challenge/"
	// lookupTimeout limits the time for which a request for an unknown token waits for the peers.
	lookupTimeout = 3 * time.Second
)

// AnswerChallenge answers the request if it belongs to an HTTP-01 challenge of the class, and reports whether it has.
// It leaves all other tokens to the routes, so that applications can run their own ACME client.
func (m *Manager) AnswerChallenge(w http.ResponseWriter, r *http.Request) bool {
	token, found := strings.CutPrefix(r.URL.Path, challengePrefix)
	if !found || r.Method != http.MethodGet && r.Method != http.MethodHead {
		return false
	}

	name := r.Host
	if host, _, err := net.SplitHostPort(name); err == nil {
		name = host
	}
	name = strings.ToLower(strings.TrimSuffix(name, "."))

	m.mu.Lock()
	e, acme := m.entries[name], m.table.ACME
	authorization, peers := m.challenges[name], m.sortedPeers()
	m.mu.Unlock()

	if e == nil || acme.Server == "" || needsDNS(name, acme) {
		return false
	}
	if token == checkToken {
		w.WriteHeader(http.StatusNoContent)
		return true
	}

	if !authorizes(authorization, token) {
		authorization = askForToken(r.Context(), peers, name, token)
	}
	if authorization == "" {
		return false
	}

	w.Header().Set("Content-Type", "text/plain")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	io.WriteString(w, authorization)
	return true
}

// authorizes reports whether a key authorization, which is TOKEN.THUMBPRINT, belongs to a token.
func authorizes(authorization, token string) bool {
	own, _, found := strings.Cut(authorization, ".")
	return found && own == token
}

// askForToken returns the key authorization that one of the peers has for a token, or "".
func askForToken(ctx context.Context, peers []*peer, name, token string) string {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()

	arrived := time.Now()
	answers := make(chan string, len(peers))
	for _, p := range peers {
		go func() { answers <- p.challengesAfter(ctx, arrived)[name] }()
	}

	for range peers {
		if authorization := <-answers; authorizes(authorization, token) {
			return authorization
		}
	}
	return ""
}

// challengeLookup shares requests to a peer among all clients that wait. Clients who invent tokens thus cause at most one
// request in each askInterval, and cannot keep the ACME server from getting its answer.
type challengeLookup struct {
	gate chan struct{} // full while the other fields are in use
	// asked is the start of the last request, and found its result.
	asked time.Time
	found map[string]string
}

// challengesAfter returns the challenges of the peer from a request that started after the given time.
func (p *peer) challengesAfter(ctx context.Context, t time.Time) map[string]string {
	if !p.published() {
		return nil
	}

	l := &p.lookup
	select {
	case l.gate <- struct{}{}:
		defer func() { <-l.gate }()
	case <-ctx.Done():
		return nil
	}

	if l.asked.After(t) {
		return l.found
	}
	if !wake.Wait(ctx, time.After(time.Until(l.asked.Add(askInterval)))) {
		return nil
	}

	// Other clients share the result, so it must not depend on whether this one is still there.
	l.asked, l.found = time.Now(), nil
	if found, err := ask[map[string]string](p.removed, p, challengesPath, lookupTimeout, maxAnswerSize); err == nil {
		l.found = *found
	}
	return l.found
}

// setChallenge sets the key authorization for a name. "" removes it.
func (m *Manager) setChallenge(name, authorization string) {
	m.mu.Lock()
	defer m.mu.Unlock()

	m.challenges[name] = authorization
	if authorization == "" {
		delete(m.challenges, name)
	}
}
