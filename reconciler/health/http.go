package health

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"strings"

	"github.com/poplin-net/poplin/schema"
)

const (
	// maxBody is how many bytes of a response are read, so that the server can
	// usually finish sending it.
	maxBody = 10 << 10
	// maxRedirects is the limit of Kubernetes.
	maxRedirects = 10
)

// get runs an HTTP probe.
func (h *host) get(ctx context.Context, pod Pod, p schema.HTTPProbe) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	at, err := address(pod, p.Host, p.Port)
	if err != nil {
		return err
	}
	scheme := "http"
	if p.TLS {
		scheme = "https"
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, scheme+"://"+at.String()+p.Path, nil)
	if err != nil {
		return err
	}
	request.Header.Set("User-Agent", "poplin-probe")
	request.Header.Set("Accept", "*/*")
	setHeaders(request, p.Headers)
	response, err := h.client(ctx, pod).Do(request)
	if err != nil {
		return plainError(err)
	}
	defer response.Body.Close()
	if _, err := io.Copy(io.Discard, io.LimitReader(response.Body, maxBody)); err != nil {
		return plainError(err)
	}
	if response.StatusCode < http.StatusOK || response.StatusCode >= http.StatusBadRequest {
		return fmt.Errorf("status %s", clip(response.Status, 60))
	}
	return nil
}

// setHeaders sets a probe's headers, which replace the default ones.
func setHeaders(request *http.Request, headers []schema.Header) {
	for _, header := range headers {
		request.Header.Del(header.Name)
	}
	for _, header := range headers {
		if strings.EqualFold(header.Name, "Host") {
			request.Host = header.Value
			continue
		}
		request.Header.Add(header.Name, header.Value)
	}
}

// client connects from a pod's namespace, once per request. It does not follow a
// redirect to another host, but returns it as the response.
//
// Its connections end with ctx. The transport would let a dial and its TLS handshake
// outlive the request.
func (h *host) client(ctx context.Context, pod Pod) *http.Client {
	return &http.Client{
		Transport: &http.Transport{
			DialContext: func(_ context.Context, _, to string) (net.Conn, error) {
				at, err := netip.ParseAddrPort(to)
				if err != nil {
					return nil, err
				}

				conn, err := h.connect(ctx, pod, at)
				if err == nil {
					context.AfterFunc(ctx, func() { conn.Close() })
				}

				return conn, err
			},
			DisableKeepAlives: true, DisableCompression: true, MaxResponseHeaderBytes: http.DefaultMaxHeaderBytes,
			// As in Kubernetes, probes do not verify certificates.
			TLSClientConfig: &tls.Config{InsecureSkipVerify: true},
		},
		CheckRedirect: func(next *http.Request, via []*http.Request) error {
			if next.URL.Hostname() != via[0].URL.Hostname() {
				return http.ErrUseLastResponse
			}
			if len(via) >= maxRedirects {
				return errors.New("too many redirects")
			}
			return nil
		},
	}
}

// plainError removes the URL, which the description of the probe contains.
func plainError(err error) error {
	if wrapped, ok := errors.AsType[*url.Error](err); ok {
		err = wrapped.Err
	}
	if failed, ok := errors.AsType[connectError](err); ok {
		return failed
	}
	return errors.New(clip(withoutPorts(err).Error(), 200))
}

// withoutPorts removes the addresses from the error of a connection. The client's port would make each reason a new one.
func withoutPorts(err error) error {
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Source != nil {
		return op.Err
	}
	return err
}
