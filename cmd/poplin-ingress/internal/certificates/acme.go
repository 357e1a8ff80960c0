package certificates

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/mholt/acmez/v3/acme"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/schema/wake"
)

const (
	// serverTimeout limits a request to the ACME server, and maxResponseSize its answer.
	serverTimeout   = 30 * time.Second
	maxResponseSize = 1 << 20

	validationTimeout = 5 * time.Minute
	// A server may note an error in a challenge without ending it. If the challenge is "processing", the server tries
	// again (RFC 8555, section 8.2). If it is "pending", as with step-ca, it hardly will.
	processingGrace = time.Minute
	pendingGrace    = 5 * time.Second
)

// session is a series of requests to the ACME server, by one goroutine.
type session struct {
	client    *acme.Client
	transport http.RoundTripper
	settings  ingress.ACME
	account   acme.Account

	// status and retryAfter are those of the last response. The errors of acmez lack them.
	status     int
	retryAfter time.Duration
	// progressed says that the order got beyond its creation, so that it may count against a limit.
	progressed bool
}

func (m *Manager) newTransport() http.RoundTripper {
	return &http.Transport{
		Proxy:               http.ProxyFromEnvironment,
		TLSClientConfig:     &tls.Config{RootCAs: m.roots},
		TLSHandshakeTimeout: serverTimeout,
		IdleConnTimeout:     serverTimeout,
		ForceAttemptHTTP2:   true,
	}
}

func (m *Manager) newSession(settings ingress.ACME) *session {
	s := &session{transport: m.transport(), settings: settings}
	s.client = &acme.Client{
		Directory:  settings.Server,
		UserAgent:  ingress.Program,
		HTTPClient: &http.Client{Transport: s, Timeout: serverTimeout},
	}
	return s
}

// RoundTrip implements http.RoundTripper.
func (s *session) RoundTrip(r *http.Request) (*http.Response, error) {
	s.status = 0
	s.retryAfter = 0

	response, err := s.transport.RoundTrip(r)
	if err != nil {
		return nil, err
	}

	s.status = response.StatusCode
	s.retryAfter = parseRetryAfter(response.Header.Get("Retry-After"))
	response.Body = http.MaxBytesReader(nil, response.Body, maxResponseSize)
	return response, nil
}

// wasRefused reports whether the server has rejected the content of the last request.
func (s *session) wasRefused() bool {
	return s.status >= http.StatusBadRequest && s.status < http.StatusInternalServerError && s.status != http.StatusTooManyRequests
}

func hasProblem(err error, types ...string) bool {
	problem, found := errors.AsType[acme.Problem](err)
	return found && slices.Contains(types, problem.Type)
}

// issueByACME makes one attempt with the account of this host.
func (m *Manager) issueByACME(ctx context.Context, r request) outcome {
	s := m.newSession(r.acme)

	order, err := m.placeOrder(ctx, s, r)
	if hasProblem(err, acme.ProblemTypeAccountDoesNotExist) {
		if err = m.accounts.retire(s); err == nil {
			order, err = m.placeOrder(ctx, s, r)
		}
	}
	if err != nil {
		return m.explain(err, r, s)
	}

	for _, url := range order.Authorizations {
		if err := m.authorize(ctx, s, r.name, url); err != nil {
			result := m.explain(err, r, s)

			// Servers limit pending authorizations, and would use this one again. It is harmless if it has ended.
			_, _ = s.client.DeactivateAuthorization(ctx, s.account, url)
			return result
		}
	}

	s.progressed = true
	if order, err = s.client.FinalizeOrder(ctx, s.account, order, r.csr.Raw); err != nil {
		return m.explain(err, r, s)
	}
	chains, err := s.client.GetCertificateChain(ctx, s.account, order.Certificate)
	if err != nil {
		return m.explain(err, r, s)
	}
	return outcome{chain: chains[0].ChainPEM}
}

func (m *Manager) placeOrder(ctx context.Context, s *session, r request) (acme.Order, error) {
	order := acme.Order{Identifiers: []acme.Identifier{{Type: "dns", Value: r.name}}}

	directory, err := s.client.GetDirectory(ctx)
	if err != nil {
		return order, err
	}
	if err := m.accounts.signIn(ctx, s, directory); err != nil {
		return order, err
	}

	if r.replaces != nil && directory.RenewalInfo != "" {
		replacement := order
		replacement.Replaces, _ = acme.ARIUniqueIdentifier(r.replaces) // a parsed certificate has a serial number

		// Servers reject the field with many types of errors, for example if another account has ordered the certificate.
		placed, err := s.client.NewOrder(ctx, s.account, replacement)
		if err == nil || (!s.wasRefused() && s.status != http.StatusInternalServerError) {
			return placed, err
		}
	}
	return s.client.NewOrder(ctx, s.account, order)
}

// authorize proves that the class controls a name, unless the server still knows that.
func (m *Manager) authorize(ctx context.Context, s *session, name, url string) error {
	authorization, err := s.client.GetAuthorization(ctx, s.account, url)
	if err != nil || authorization.Status == acme.StatusValid {
		return err
	}
	s.progressed = true

	kind := acme.ChallengeTypeHTTP01
	if needsDNS(name, s.settings) {
		kind = acme.ChallengeTypeDNS01
	}
	i := slices.IndexFunc(authorization.Challenges, func(c acme.Challenge) bool { return c.Type == kind })
	if i < 0 {
		return fmt.Errorf("%w %s", errNoChallenge, kind)
	}
	challenge := authorization.Challenges[i]

	if kind == acme.ChallengeTypeHTTP01 {
		m.setChallenge(name, challenge.KeyAuthorization)
		defer m.setChallenge(name, "")
	} else {
		challenge.Identifier.Value = domainOf(name) // the server must not choose the record
		program := m.newHook(challenge)
		defer program.cleanUp(context.WithoutCancel(ctx))

		if err := program.present(ctx); err != nil {
			return err
		}
	}

	if challenge, err = s.client.InitiateChallenge(ctx, s.account, challenge); err != nil {
		return err
	}
	return s.awaitValidation(ctx, url, challenge)
}

var errNoChallenge = errors.New("the ACME server does not offer the challenge")

// validationError says why the server has not accepted a challenge.
type validationError struct{ error }

// awaitValidation polls an authorization. Unlike acmez, it notices errors that do not end the challenge.
func (s *session) awaitValidation(ctx context.Context, url string, challenge acme.Challenge) error {
	deadline := time.Now().Add(validationTimeout)

	for pause := 250 * time.Millisecond; ; pause = min(2*pause, 4*time.Second) {
		if challenge.Error != nil && challenge.Status == acme.StatusProcessing {
			deadline = earliest(deadline, time.Now().Add(processingGrace))
		} else if challenge.Error != nil {
			deadline = earliest(deadline, time.Now().Add(pendingGrace))
		}
		if !wake.Wait(ctx, time.After(min(max(pause, s.retryAfter), serverTimeout, time.Until(deadline)))) {
			return ctx.Err()
		}

		authorization, err := s.client.GetAuthorization(ctx, s.account, url)
		if err != nil || authorization.Status == acme.StatusValid {
			return err
		}
		for _, c := range authorization.Challenges {
			if c.Type == challenge.Type {
				challenge.Status = c.Status
				challenge.Error = cmp.Or(c.Error, challenge.Error)
			}
		}

		switch {
		case authorization.Status == acme.StatusPending && time.Now().Before(deadline):
		case challenge.Error != nil:
			return validationError{errors.New(describe(*challenge.Error))}
		default:
			return validationError{fmt.Errorf("the ACME server leaves the authorization %s, and gives no reason", authorization.Status)}
		}
	}
}

// describe returns the server's own words if an error has them.
func describe(err error) string {
	problem, found := errors.AsType[acme.Problem](err)
	if !found {
		return err.Error()
	}

	detail := problem.Detail
	for _, part := range problem.Subproblems {
		detail += "; " + part.Detail
	}
	return fmt.Sprintf("the ACME server says: %s (%s)", detail, problem.Type)
}

// explain turns the error of an order into advice.
func (m *Manager) explain(err error, r request, s *session) outcome {
	o := outcome{trouble: trouble{Failure: describe(err)}}
	if s.status >= http.StatusBadRequest {
		o.retryAfter = s.retryAfter
	}

	problem, refused := errors.AsType[acme.Problem](err)
	refused = (refused && problem.Status < http.StatusInternalServerError) || errors.As(err, new(validationError))

	switch {
	case errors.As(err, new(hookError)):
		o.trouble.Remedy = "repair the DNS hook of that host"
	case errors.As(err, new(storageError)):
		o.outage = true
		o.trouble.Remedy = "check the free space, and the owner and content of the files in " + m.accounts.dir
	case errors.As(err, new(bindingError)) || problem.Type == acme.ProblemTypeExternalAccountRequired:
		o.outage = true
		o.retryAfter = 0
		o.trouble.Remedy = bindingRemedy(m.accounts.bindingPath, r.acme.Server)
	case problem.Type == acme.ProblemTypeRateLimited || s.status == http.StatusTooManyRequests:
		o.trouble.Remedy = limitRemedy
		o.retryAfter = cmp.Or(o.retryAfter, time.Hour)
	case errors.Is(err, errNoChallenge):
		o.trouble.Remedy = "give the class another challenge, or use certificate files"
	case !refused:
		o.outage = !s.progressed
		o.trouble.Remedy = "check spec.ingress.acme.server, that the host trusts the server's TLS certificate, " +
			"and that NetworkPolicies let the proxy reach DNS and the server"
	case refusesContact(err):
		o.trouble.Remedy = "correct spec.ingress.acme.email in the Cluster"
	case !s.progressed:
		o.trouble.Remedy = "check the host name, and spec.ingress.acme in the Cluster"
	case o.trouble.mentions(acme.ProblemTypeCAA):
		o.trouble.Remedy = "allow this authority in the CAA records of the domain"
	case needsDNS(r.name, r.acme):
		o.trouble.Remedy = "check that the DNS hook sets the TXT record; for slow name servers, raise " + propagationVariable
	default:
		o.trouble.Remedy = fmt.Sprintf("check that all addresses of %s lead to port 80 of this class's proxies, also from outside", r.name)
	}
	return o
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
