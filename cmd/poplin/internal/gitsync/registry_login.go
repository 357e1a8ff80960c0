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
	"regexp"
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

// logIn finds the scheme of the registry, and gets a token if it wants one.
func (r *registry) logIn(ctx context.Context) error {
	var options []name.Option
	if r.allowHTTP {
		options = append(options, name.Insecure)
	}
	reference, err := name.ParseReference(strings.TrimPrefix(r.remote.url, "oci://"), options...)
	if err != nil {
		return err
	}
	repository := reference.Context()

	// A connection that outlives a change of the network would stall the next request.
	base := &http.Transport{Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true, ForceAttemptHTTP2: true}
	base.TLSClientConfig = &tls.Config{RootCAs: currentRoots()}
	challenge, err := transport.Ping(ctx, repository.Registry, base)
	if err != nil {
		return err
	}
	r.plainHTTP = challenge.Insecure

	login, err := r.credentials(ctx, repository)
	if err != nil {
		return err
	}

	realm := tokenServer(challenge)
	r.plainRealm = ""
	if realm.Scheme == "http" && login != authn.Anonymous {
		r.plainRealm = realm.Host
	}

	var authorized http.RoundTripper
	lifetime := sessionLifetime
	if net.ParseIP(r.remote.host) != nil && realm.Hostname() == r.remote.host && realm.Host != repository.RegistryStr() {
		authorized, err = authorizeAtOtherPort(ctx, repository, login, base, challenge)
		lifetime = minTokenLifetime / 2
	} else {
		authorized, err = transport.NewWithContext(ctx, repository.Registry, login, base, pullScopes(repository))
	}
	if err != nil {
		return err
	}

	r.client = &http.Client{Transport: authorized}
	r.manifest = fmt.Sprintf("%s://%s/v2/%s/manifests/%s",
		r.scheme(), repository.RegistryStr(), repository.RepositoryStr(), reference.Identifier())
	r.expires = time.Now().Add(lifetime)
	return nil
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

// authorizeAtOtherPort gets a token from another port of the registry's own address, as a self-hosted GitLab needs it. The library
// accepts a private address only with the registry's port, so it gets the token server as the registry. The result renews no token.
func authorizeAtOtherPort(
	ctx context.Context, repository name.Repository, login authn.Authenticator, base http.RoundTripper, challenge *transport.Challenge,
) (http.RoundTripper, error) {
	server, err := name.NewRegistry(tokenServer(challenge).Host)
	if err != nil {
		return nil, err
	}
	token, err := transport.Exchange(ctx, server, login, base, pullScopes(repository), challenge)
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

// localForFlux matches the further hosts for which flux 2.8, with an older version of the library, falls back to plain HTTP.
var localForFlux = regexp.MustCompile(`\.local$|::1|127\.0\.0\.1`)

// followFlux allows plain HTTP if flux, which has just pulled, may have used it. Before that, the agent must not
// send a password in a way that flux would not. It reports whether that has changed anything.
func (r *registry) followFlux() bool {
	if r.allowHTTP || !localForFlux.MatchString(r.remote.host) {
		return false
	}
	r.allowHTTP = true
	return true
}

// logOut makes the next request log in again.
func (r *registry) logOut() { r.expires = time.Time{} }

func (r *registry) scheme() string {
	if r.plainHTTP {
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

// errHelperHangs does not end a fetch, because flux runs the helper again and may get an answer.
var errHelperHangs = errors.New("the credential helper in Docker's config.json does not answer")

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
