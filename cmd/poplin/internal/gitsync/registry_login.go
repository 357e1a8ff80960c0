package gitsync

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/v1/remote/transport"
)

const (
	// sessionLifetime is the time after which a change of the registry's scheme or of the stored credentials is noticed.
	sessionLifetime = 5 * time.Minute
	// minTokenLifetime is the time for which each token is valid, by the token specification of Docker's registry.
	minTokenLifetime = time.Minute
)

// parseReference returns the repository of an oci:// URL, with its tag or digest. allowHTTP is Settings.PlainHTTP.
func parseReference(r remote, allowHTTP bool) (name.Reference, error) {
	var options []name.Option
	if allowHTTP || isLoopback(r.host) {
		options = append(options, name.Insecure)
	}
	return name.ParseReference(strings.TrimPrefix(r.url, "oci://"), options...)
}

func isLoopback(host string) bool { return host == "localhost" || net.ParseIP(host).IsLoopback() }

var errPlainHTTP = errors.New("plain HTTP needs `poplin sync setup --plain-http`")

// mayUseHTTP reports whether the registry, or a server to which it refers, may be reached without TLS.
func (r *registry) mayUseHTTP(host string) bool {
	return r.allowHTTP || isLoopback(r.remote.host) && isLoopback(host)
}

// tlsOnly refuses the requests without TLS that the settings do not allow. It is below the library, which
// falls back to plain HTTP for private addresses, and it also sees redirects and requests for tokens.
type tlsOnly struct {
	next      http.RoundTripper
	isAllowed func(host string) bool
}

func (t tlsOnly) RoundTrip(request *http.Request) (*http.Response, error) {
	if request.URL.Scheme == "https" || t.isAllowed(request.URL.Hostname()) {
		return t.next.RoundTrip(request)
	}

	if request.Body != nil {
		request.Body.Close()
	}
	return nil, errPlainHTTP
}

// logIn finds the scheme of the registry, and gets a token if it wants one.
func (r *registry) logIn(ctx context.Context) error {
	repository := r.reference.Context()

	// A connection that outlives a change of the network would stall the next request.
	direct := &http.Transport{Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true, ForceAttemptHTTP2: true}
	direct.TLSClientConfig = &tls.Config{RootCAs: currentRoots()}
	direct.DisableCompression = true // a server may call a layer's own gzip a Content-Encoding
	base := tlsOnly{direct, r.mayUseHTTP}

	challenge, err := transport.Ping(ctx, repository.Registry, base)
	if err != nil {
		return r.explainPing(err)
	}
	r.plainHTTP = challenge.Insecure

	login, err := r.credentials(ctx, repository)
	if err != nil {
		return err
	}

	realm := tokenServer(challenge)
	r.plainRealm = ""
	if realm.Scheme == "http" && r.mayUseHTTP(realm.Hostname()) && login != authn.Anonymous {
		r.plainRealm = realm.Host
	}

	var authorized http.RoundTripper
	lifetime := sessionLifetime
	if r.isSelfHosted(realm) {
		authorized, err = authorizeSelfHosted(ctx, repository, login, base, challenge)
		lifetime = minTokenLifetime / 2
	} else {
		authorized, err = transport.NewWithContext(ctx, repository.Registry, login, base, pullScopes(repository))
	}
	if err != nil {
		return err
	}

	r.client = &http.Client{Transport: authorized}
	r.expires = time.Now().Add(lifetime)
	return nil
}

// explainPing names the flag for plain HTTP if the registry seems to have no HTTPS.
func (r *registry) explainPing(err error) error {
	if (r.plainHTTP || errors.Is(err, http.ErrSchemeMismatch)) && !r.mayUseHTTP(r.remote.host) && !errors.Is(err, errPlainHTTP) {
		return fmt.Errorf("%w; %w", err, errPlainHTTP)
	}
	return err
}

func pullScopes(repository name.Repository) []string {
	return []string{repository.Scope(transport.PullScope)}
}

// tokenServer returns the URL at which a registry wants clients to log in. It is empty if there is none.
func tokenServer(challenge *transport.Challenge) url.URL {
	realm, err := url.Parse(challenge.Parameters["realm"])
	if err != nil || !strings.EqualFold(challenge.Scheme, "bearer") {
		return url.URL{}
	}
	return *realm
}

// isSelfHosted reports whether a token server is one that the library refuses, although it is common beside a self-hosted registry
// such as GitLab's: it has plain HTTP, a private address, or another port of the registry's address. Link-local addresses stay refused.
func (r *registry) isSelfHosted(realm url.URL) bool {
	address := net.ParseIP(realm.Hostname())
	if address == nil || realm.Host == r.reference.Context().RegistryStr() {
		return realm.Scheme == "http" && !r.plainHTTP
	}
	return address.IsGlobalUnicast() || realm.Hostname() == r.remote.host || address.IsLoopback() && isLoopback(r.remote.host)
}

// authorizeSelfHosted gets a token from a server for which isSelfHosted holds. The library accepts a private address only
// if it is the registry's, so it gets the token server as the registry. The result renews no token.
func authorizeSelfHosted(
	ctx context.Context, repository name.Repository, login authn.Authenticator, base http.RoundTripper, challenge *transport.Challenge,
) (http.RoundTripper, error) {
	server, err := name.NewRegistry(tokenServer(challenge).Host)
	if err != nil {
		return nil, err
	}

	relaxed := *challenge
	relaxed.Insecure = true // base decides about plain HTTP
	token, err := transport.Exchange(ctx, server, login, base, pullScopes(repository), &relaxed)
	if err != nil {
		return nil, err
	}

	bearer := &authn.Bearer{Token: cmp.Or(token.AccessToken, token.Token)}
	return transport.FromToken(repository.Registry, bearer, base, &transport.Challenge{}, nil)
}

// caBundles are the files in which distributions collect the certificate authorities.
var caBundles = []string{"/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/ca-bundle.pem"}

// currentRoots returns the system's certificate authorities, including those that were installed after Go has cached them.
func currentRoots() *x509.CertPool {
	roots, err := x509.SystemCertPool()
	if err != nil {
		roots = x509.NewCertPool()
	}

	files := caBundles
	if file := os.Getenv("SSL_CERT_FILE"); file != "" {
		files = []string{file}
	}
	for _, file := range files {
		if content, err := os.ReadFile(file); err == nil {
			roots.AppendCertsFromPEM(content)
			break
		}
	}
	return roots
}

// logOut makes the next request log in again.
func (r *registry) logOut() { r.expires = time.Time{} }

func (r *registry) scheme() string {
	if r.plainHTTP && r.mayUseHTTP(r.remote.host) {
		return "http"
	}
	return "https"
}

// credentials returns those of the URL, or else those of ~/.docker/config.json.
func (r *registry) credentials(ctx context.Context, repository name.Repository) (authn.Authenticator, error) {
	if r.remote.credentials == nil {
		return r.storedCredentials(ctx, repository)
	}

	password, _ := r.remote.credentials.Password()
	login := authn.AuthConfig{Username: r.remote.credentials.Username(), Password: password, Auth: r.remote.basicAuth()}
	return authn.FromConfig(login), nil
}

var errHelperHangs = errors.New("the credential helper in Docker's config.json does not answer; `systemctl restart " + Unit + "` ends it")

// storedLogin is the result of a lookup in ~/.docker/config.json.
type storedLogin struct {
	login authn.Authenticator
	err   error
}

// storedCredentials returns when ctx ends, although the library cannot stop a credential helper. The next call
// waits for the same helper, so that helpers do not pile up.
func (r *registry) storedCredentials(ctx context.Context, repository name.Repository) (authn.Authenticator, error) {
	if r.lookup == nil {
		lookup := make(chan storedLogin, 1)
		r.lookup = lookup
		go func() {
			login, err := authn.DefaultKeychain.Resolve(repository)
			lookup <- storedLogin{login, err}
		}()
	}

	select {
	case stored := <-r.lookup:
		r.lookup = nil
		return stored.login, stored.err
	case <-ctx.Done():
		return nil, errHelperHangs
	}
}
