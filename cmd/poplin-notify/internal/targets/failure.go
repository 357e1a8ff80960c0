package targets

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"syscall"

	"github.com/poplin-net/poplin/cmd/poplin-notify/internal/attempt"
)

// failure returns an error whose text this package wrote.
func failure(cause string) *attempt.Failure { return &attempt.Failure{Cause: cause} }

// partial returns the error of an attempt that has reached all but the missed recipients, or nil if there are none.
// The cause must be an error of this package.
func partial(missed []int, cause error) error {
	if len(missed) == 0 {
		return nil
	}

	var numbers []string
	for _, i := range missed {
		numbers = append(numbers, fmt.Sprint(i+1))
	}
	return &attempt.Failure{
		Cause: fmt.Sprintf("recipient %s of the URL: %v", strings.Join(numbers, " and "), cause),
		Kind:  attempt.Partial, Missed: missed, RetryAfter: attempt.FailureOf(cause).RetryAfter,
	}
}

// explain replaces the error of an attempt by one that names only its cause.
func explain(ctx context.Context, err error) error {
	if err == nil {
		return nil
	}
	if own, ok := errors.AsType[*attempt.Failure](err); ok {
		return own
	}
	if errors.Is(ctx.Err(), context.Canceled) {
		return context.Canceled
	}

	if dns, ok := errors.AsType[*net.DNSError](err); ok {
		if dns.IsNotFound {
			return failure("DNS: the host name does not exist")
		}
		return failure("DNS: the lookup of the host name failed")
	}
	if ctx.Err() != nil {
		return failure("timeout: the server did not answer in time")
	}
	if cause := tlsCause(err); cause != "" {
		return failure("TLS: " + cause)
	}
	if errno, ok := errors.AsType[syscall.Errno](err); ok {
		return failure(errno.Error()) // such as "connection refused"
	}
	if network, ok := errors.AsType[net.Error](err); ok && network.Timeout() {
		return failure("timeout: the server did not answer in time")
	}
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return failure("the server closed the connection without an answer")
	}
	return failure("the answer of the server or proxy is not valid: check the scheme and the port of the URL")
}

// tlsCause says why a TLS handshake failed, or returns "" for other errors.
func tlsCause(err error) string {
	if _, ok := errors.AsType[x509.UnknownAuthorityError](err); ok {
		return "the certificate is signed by an unknown authority; add that to the host's trust store"
	}
	if _, ok := errors.AsType[x509.HostnameError](err); ok {
		return "the certificate is for another host name"
	}
	if invalid, ok := errors.AsType[x509.CertificateInvalidError](err); ok && invalid.Reason == x509.Expired {
		return "the certificate has expired or is not yet valid"
	}
	if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return "the certificate is not valid"
	}
	if _, ok := errors.AsType[tls.RecordHeaderError](err); ok || errors.Is(err, http.ErrSchemeMismatch) {
		return "the server does not speak TLS on this port"
	}
	// crypto/tls reports the alerts of its peer with this operation.
	if operation, ok := errors.AsType[*net.OpError](err); ok && operation.Op == "remote error" {
		return "the server refused the handshake"
	}
	return ""
}
