package gitsync

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/v1/remote/transport"

	"github.com/poplin-net/poplin/schema/text"
)

const (
	// maxManifest is the size of a manifest that clients must support, by the OCI distribution specification.
	maxManifest = 4 << 20

	manifestTypes = "application/vnd.oci.image.manifest.v1+json,application/vnd.oci.image.index.v1+json," +
		"application/vnd.docker.distribution.manifest.v2+json,application/vnd.docker.distribution.manifest.list.v2+json"
)

var manifestDigest = text.Pattern(`^sha256:[0-9a-f]{64}$`)

// registry reads from one repository of an OCI registry.
type registry struct {
	remote    remote
	reference name.Reference
	allowHTTP bool          // Settings.PlainHTTP
	patience  time.Duration // of the current fetch

	plainHTTP  bool   // the registry has last answered without TLS
	plainRealm string // the token server, if it wants the password without TLS

	client  *http.Client // has a token
	expires time.Time    // of client

	lookup chan storedLogin // nil unless a lookup of credentials is unfinished
}

// resolve returns the digest that a tag has now. It prefers HEAD, which registries do not count as a pull.
func (r *registry) resolve(ctx context.Context, tag string) (string, error) {
	var digest string
	err := r.request(ctx, http.MethodHead, "manifests/"+tag, func(answer *http.Response) error {
		if answer.StatusCode == http.StatusOK {
			digest = answer.Header.Get("Docker-Content-Digest")
		}
		return nil
	})
	if err != nil || manifestDigest().MatchString(digest) {
		return digest, err
	}

	// Some registries lack HEAD or the header, and only the answer to GET explains an error.
	return r.get(ctx, "manifests/"+tag, maxManifest, io.Discard)
}

// read returns the content that has a digest. kind is manifests or blobs.
func (r *registry) read(ctx context.Context, kind, digest string) ([]byte, error) {
	var content bytes.Buffer
	err := r.download(ctx, kind, digest, maxManifest, &content)
	return content.Bytes(), err
}

// download writes the content that has a digest to w. After an error, w may have other content.
func (r *registry) download(ctx context.Context, kind, digest string, limit int64, w io.Writer) error {
	if !manifestDigest().MatchString(digest) {
		return fmt.Errorf("registry: %.80q is not a SHA-256 digest", digest)
	}

	got, err := r.get(ctx, kind+"/"+digest, limit, w)
	if err == nil && got != digest {
		return fmt.Errorf("registry: the content of %s/%s has another digest", kind, digest)
	}
	return err
}

// get writes at most limit bytes from a path of the repository to w, and returns their digest.
func (r *registry) get(ctx context.Context, path string, limit int64, w io.Writer) (string, error) {
	hash := sha256.New()
	err := r.request(ctx, http.MethodGet, path, func(answer *http.Response) error {
		if err := transport.CheckError(answer, http.StatusOK); err != nil {
			return err
		}

		size, err := io.Copy(io.MultiWriter(hash, w), io.LimitReader(answer.Body, limit+1))
		if size > limit {
			return fmt.Errorf("%s has more than %d bytes", path, limit)
		}
		return err
	})
	return fmt.Sprintf("sha256:%x", hash.Sum(nil)), err
}

// request passes the answer for a path of the repository to use. It gives up when no data arrives for the time of r.patience.
func (r *registry) request(ctx context.Context, method, path string, use func(*http.Response) error) error {
	ctx, cancel := context.WithTimeout(ctx, commandLimit)
	defer cancel()
	ctx, abort := context.WithCancelCause(ctx)
	defer abort(nil)

	var body countingBody
	go abortIfStalled(ctx, abort, r.patience, body.count.Load)

	answer, err := r.send(ctx, method, path)
	if err == nil {
		body.ReadCloser = answer.Body
		answer.Body = &body
		err = use(answer)
		body.Close()
	}
	if err == nil {
		return nil
	}

	if status := statusOf(err); status == 0 || causeOf(err) != "" || r.plainHTTP && status == http.StatusBadRequest {
		r.logOut() // the token or the scheme may have changed
	}
	if ctx.Err() != nil && !errors.Is(err, errHelperHangs) {
		err = context.Cause(ctx)
	}
	return fmt.Errorf("registry: %w", err)
}

func (r *registry) send(ctx context.Context, method, path string) (*http.Response, error) {
	if time.Now().After(r.expires) {
		if err := r.logIn(ctx); err != nil {
			return nil, err
		}
	}

	repository := r.reference.Context()
	url := fmt.Sprintf("%s://%s/v2/%s/%s", r.scheme(), repository.RegistryStr(), repository.RepositoryStr(), path)
	request, err := http.NewRequestWithContext(ctx, method, url, nil)
	if err != nil {
		return nil, err
	}
	request.Header.Set("Accept", manifestTypes+",*/*;q=0.1")
	return r.client.Do(request)
}

// countingBody counts the bytes that were read from the body of an answer.
type countingBody struct {
	io.ReadCloser
	count atomic.Int64
}

func (b *countingBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	b.count.Add(int64(n))
	return n, err
}

// statusOf returns the HTTP status with which a registry has caused an error, or 0.
func statusOf(err error) int {
	if answer, ok := errors.AsType[*transport.Error](err); ok {
		return answer.StatusCode
	}
	return 0
}

// registryCause returns the kind of the error of a request to a registry, or "".
func registryCause(err error) cause {
	_, isNetwork := errors.AsType[*net.OpError](err)
	switch status := statusOf(err); {
	case status == http.StatusUnauthorized || status == http.StatusForbidden:
		return accessDenied
	case status == http.StatusTooManyRequests:
		return rateLimited
	case errors.Is(err, errHelperHangs):
		return stalled
	case status >= http.StatusInternalServerError || isNetwork || errors.Is(err, io.ErrUnexpectedEOF):
		return unreachable
	}
	return ""
}
