package certificates

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"path"
	"path/filepath"
	"strconv"
	"time"

	"github.com/caddyserver/certmagic"
	"github.com/mholt/acmez/v3/acme"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

// issueByACME makes one attempt with the account of this host. Of certmagic it uses only the issuer, which has no
// cache, no OCSP and no retries, and knows no other server.
func (m *Manager) issueByACME(ctx context.Context, r request) outcome {
	storage := &accountStorage{
		FileStorage:  certmagic.FileStorage{Path: filepath.Join(m.stateDir, "accounts")},
		setChallenge: func(authorization string) { m.setChallenge(r.name, authorization) },
	}
	seen := &responses{Core: zapcore.NewNopCore()}
	settings := certmagic.ACMEIssuer{
		CA: r.acme.Server, TestCA: r.acme.Server, Email: r.acme.Email, Agreed: true,
		DisableTLSALPNChallenge: true, TrustedRoots: m.roots, Logger: zap.New(seen),
	}

	// certmagic opens a listener for HTTP-01 unless its address is in use. So it gets an address that is.
	if address, ok := m.listener.(*net.TCPAddr); ok {
		settings.ListenHost, settings.AltHTTPPort = address.IP.String(), address.Port
	}
	if needsDNS(r.name, r.acme) {
		settings.DNS01Solver = hook{path: m.hookPath(), cleanupFailed: func(err error) {
			m.log.Warn("cannot remove the TXT record of a challenge", "name", r.name, "error", err)
		}}
	}

	issuer := certmagic.NewACMEIssuer(&certmagic.Config{Storage: storage, Logger: zap.NewNop()}, settings)
	if err := issuer.PreCheck(ctx, []string{r.name}, false); err != nil {
		return outcome{trouble: trouble{Failure: err.Error(), Remedy: "use a public name, a private ACME server, or certificate files"}}
	}

	certificate, err := issuer.Issue(ctx, r.csr)
	if err != nil {
		return explain(err, r, seen)
	}
	return outcome{chain: certificate.Certificate}
}

// explain turns the error of an order into advice.
func explain(err error, r request, seen *responses) outcome {
	o := outcome{trouble: trouble{Failure: err.Error()}, retryAfter: seen.retryAfter}
	problem, refused := errors.AsType[acme.Problem](err)
	refused = refused && problem.Status < http.StatusInternalServerError
	if refused {
		o.trouble.Failure = fmt.Sprintf("the ACME server says: %s (%s)", problem.Detail, problem.Type)
	}

	switch hookErr, inHook := errors.AsType[hookError](err); {
	case inHook:
		o.trouble = trouble{Failure: hookErr.Error(), Remedy: "repair the DNS hook of that host"}
	case problem.Type == acme.ProblemTypeRateLimited || seen.status == http.StatusTooManyRequests:
		o.trouble.Remedy = "wait for the next attempt: the ACME server limits orders"
		if o.retryAfter == 0 {
			o.retryAfter = time.Hour
		}
	case !refused:
		o.outage = !seen.progressed
		o.trouble.Remedy = "check spec.ingress.acme.server, that the host trusts the server's TLS certificate, " +
			"and that NetworkPolicies let the proxy reach DNS and the server"
	case !seen.progressed:
		o.trouble.Remedy = "check the host name, and spec.ingress.acme in the Cluster"
	case needsDNS(r.name, r.acme):
		o.trouble.Remedy = "check that the DNS hook returns only when all name servers of the domain have the TXT record"
	default:
		o.trouble.Remedy = fmt.Sprintf("check that all addresses of %s lead to port 80 of this class's proxies, also from outside", r.name)
	}
	return o
}

// accountStorage keeps accounts in files. certmagic also stores each HTTP-01 challenge, for other instances to answer.
// Those go to the Manager instead.
type accountStorage struct {
	certmagic.FileStorage
	setChallenge func(authorization string)
}

func isChallenge(key string) bool { return path.Base(path.Dir(key)) == "challenge_tokens" }

func (s *accountStorage) Store(ctx context.Context, key string, value []byte) error {
	if !isChallenge(key) {
		if err := s.keepPrivateKey(key, value); err != nil {
			return err
		}
		return s.FileStorage.Store(ctx, key, value)
	}

	var c acme.Challenge
	if err := json.Unmarshal(value, &c); err != nil {
		return err
	}
	s.setChallenge(c.KeyAuthorization)
	return nil
}

func (s *accountStorage) Delete(ctx context.Context, key string) error {
	if !isChallenge(key) {
		if err := s.keepPrivateKey(key, nil); err != nil {
			return err
		}
		return s.FileStorage.Delete(ctx, key)
	}
	s.setChallenge("")
	return nil
}

// keepPrivateKey sets the private key of an account aside before it is replaced by next, or deleted. certmagic does so
// if the account's other file is missing, or if the server once denies the account. A CAA record may admit only this account.
func (s *accountStorage) keepPrivateKey(key string, next []byte) error {
	if path.Ext(key) != ".key" {
		return nil
	}

	old, err := readRegular(s.Filename(key))
	if errors.Is(err, fs.ErrNotExist) || (err == nil && bytes.Equal(old, next)) {
		return nil
	}
	return setAside(s.Filename(key))
}

// responses collects facts about the HTTP responses of one order. It is a log, because certmagic shows them nowhere else.
type responses struct {
	zapcore.Core

	// status and retryAfter are those of the last response. retryAfter is 0 unless that is an error.
	status     int
	retryAfter time.Duration
	// progressed says that the order got beyond its creation, so that it may count against a limit.
	progressed bool
}

func (r *responses) Enabled(zapcore.Level) bool { return true }

func (r *responses) With([]zapcore.Field) zapcore.Core { return r }

func (r *responses) Check(e zapcore.Entry, checked *zapcore.CheckedEntry) *zapcore.CheckedEntry {
	return checked.AddCore(e, r)
}

func (r *responses) Write(_ zapcore.Entry, fields []zapcore.Field) error {
	var method string
	var header http.Header
	var status int
	for _, f := range fields {
		switch f.Key {
		case "method":
			method = f.String
		case "response_headers":
			header, _ = f.Interface.(http.Header)
		case "status_code":
			status = int(f.Integer)
		}
	}
	if status == 0 {
		return nil
	}

	// New accounts and orders have the status 201.
	r.progressed = r.progressed || method == http.MethodPost && status == http.StatusOK
	r.status, r.retryAfter = status, 0
	if status >= http.StatusBadRequest {
		r.retryAfter = parseRetryAfter(header.Get("Retry-After"))
	}
	return nil
}

// parseRetryAfter accepts seconds and dates. It returns 0 for anything else.
func parseRetryAfter(value string) time.Duration {
	if seconds, err := strconv.ParseUint(value, 10, 64); err == nil {
		return time.Duration(min(seconds, uint64(maxBackoff/time.Second))) * time.Second
	}
	if date, err := http.ParseTime(value); err == nil {
		return min(max(time.Until(date), 0), maxBackoff)
	}
	return 0
}
