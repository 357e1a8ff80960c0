package gitsync

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"time"

	"github.com/google/go-containerregistry/pkg/v1/remote/transport"
)

const (
	// maxManifest is the size of a manifest that clients must support, by the OCI distribution specification.
	maxManifest = 4 << 20

	manifestTypes = "application/vnd.oci.image.manifest.v1+json,application/vnd.oci.image.index.v1+json," +
		"application/vnd.docker.distribution.manifest.v2+json,application/vnd.docker.distribution.manifest.list.v2+json"
)

var manifestDigest = regexp.MustCompile(`^sha256:[0-9a-f]{64}$`)

// registry asks an OCI registry for the digest of an artifact. It uses the library that flux uses, so that
// both choose the same scheme and find the same credentials.
type registry struct {
	remote     remote
	plainHTTP  bool   // the registry has last answered without TLS
	allowHTTP  bool   // although the library would not fall back to it
	plainRealm string // the token server, if it wants the password without TLS

	client   *http.Client // has a token
	manifest string       // the URL
	expires  time.Time    // of client and manifest

	lookup chan storedLogin // nil unless a lookup of credentials is unfinished
}

// digest returns the digest that the artifact has now.
func (r *registry) digest(ctx context.Context, patience time.Duration) (string, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, patience, fmt.Errorf("%w (no progress for %s)", errStalled, patience))
	defer cancel()

	digest, err := r.ask(ctx)
	if err == nil {
		return digest, nil
	}

	r.logOut()
	if ctx.Err() != nil && !errors.Is(err, errHelperHangs) {
		err = context.Cause(ctx)
	}
	return "", fmt.Errorf("registry: %w", err)
}

// ask prefers HEAD, which registries do not count as a pull.
func (r *registry) ask(ctx context.Context) (string, error) {
	if time.Now().After(r.expires) {
		if err := r.logIn(ctx); err != nil {
			return "", err
		}
	}

	head, err := r.request(ctx, http.MethodHead)
	if err != nil {
		return "", err
	}
	head.Body.Close()
	if digest := head.Header.Get("Docker-Content-Digest"); head.StatusCode == http.StatusOK && manifestDigest.MatchString(digest) {
		return digest, nil
	}

	// Some registries lack HEAD or the header, and only the answer to GET explains an error.
	get, err := r.request(ctx, http.MethodGet)
	if err != nil {
		return "", err
	}
	defer get.Body.Close()
	if err := transport.CheckError(get, http.StatusOK); err != nil {
		return "", err
	}

	content, err := io.ReadAll(io.LimitReader(get.Body, maxManifest))
	return fmt.Sprintf("sha256:%x", sha256.Sum256(content)), err
}

func (r *registry) request(ctx context.Context, method string) (*http.Response, error) {
	request, err := http.NewRequestWithContext(ctx, method, r.manifest, nil)
	if err != nil {
		return nil, err
	}
	request.Header.Set("Accept", manifestTypes)
	return r.client.Do(request)
}

// registryCause returns the kind of a registry's answer after which flux would fail, too, or "".
func registryCause(err error) cause {
	answer, ok := errors.AsType[*transport.Error](err)
	switch {
	case ok && answer.StatusCode == http.StatusUnauthorized:
		return accessDenied
	case ok && answer.StatusCode == http.StatusTooManyRequests:
		return rateLimited
	}
	return ""
}
