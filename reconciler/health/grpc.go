package health

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"syscall"

	"github.com/poplin-net/poplin/schema"
)

// The health protocol of gRPC has one field in each direction, which is too little to link a client of gRPC.
const (
	grpcType   = "application/grpc"
	grpcPath   = "/grpc.health.v1.Health/Check"
	grpcPrefix = 5 // bytes before a message: the flag for compression, and the length

	serviceTag    = 0x0a       // field 1, a string
	statusServing = "\x08\x01" // field 1, with the number of SERVING

	grpcOK            = "0"
	grpcNotFound      = "5"
	grpcUnimplemented = "12"
	grpcDenied        = "7"
	grpcNeedsLogin    = "16"
)

// checkGRPC runs a gRPC probe. A server that answers but cannot be asked passes: it may lack the call, or need TLS or a login.
func (h *host) checkGRPC(ctx context.Context, pod Pod, p schema.Probe) error {
	at, err := address(pod, p.TCP.Host, p.TCP.Port)
	if err != nil {
		return err
	}

	request, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+at.String()+grpcPath, healthRequest(p.GRPC.Service))
	if err != nil {
		return err
	}
	request.Header = http.Header{"Content-Type": {grpcType}, "Te": {"trailers"}, "User-Agent": {"poplin-probe"}}

	conn, err := h.connect(ctx, pod, at)
	if err != nil {
		return err
	}
	defer conn.Close()

	transport := &http.Transport{
		DialContext: func(context.Context, string, string) (net.Conn, error) { return conn, nil },
		Protocols:   new(http.Protocols), MaxResponseHeaderBytes: maxBody,
	}
	transport.Protocols.SetUnencryptedHTTP2(true)

	response, err := transport.RoundTrip(request)
	if err != nil {
		return cmp.Or(ctx.Err(), h.checkAnswers(ctx, pod, at))
	}
	defer response.Body.Close()

	if !strings.HasPrefix(response.Header.Get("Content-Type"), grpcType) {
		return nil
	}

	body, err := io.ReadAll(io.LimitReader(response.Body, maxBody))
	if err != nil {
		return plainError(err)
	}

	if grpcField(response, "Status") == grpcNotFound && p.GRPC.Service != "" {
		p.GRPC = &schema.GRPCProbe{} // a mistyped service must not hide the failure of the whole server
		return h.checkGRPC(ctx, pod, p)
	}
	return readHealth(response, body)
}

// checkAnswers examines a server that has refused HTTP/2 without TLS. A server that needs TLS closes such a connection
// just as a broken one does, but only the broken one also closes a handshake without an answer.
func (h *host) checkAnswers(ctx context.Context, pod Pod, at netip.AddrPort) error {
	conn, err := h.connect(ctx, pod, at)
	if err != nil {
		return err
	}
	defer conn.Close()

	// Any certificate and any alert is an answer, and no data follows.
	err = tls.Client(conn, &tls.Config{InsecureSkipVerify: true, NextProtos: []string{"h2"}}).HandshakeContext(ctx)
	if errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE) {
		return errors.New("the server closes connections without an answer")
	}
	return ctx.Err()
}

func healthRequest(service string) *bytes.Reader {
	message := binary.AppendUvarint([]byte{serviceTag}, uint64(len(service)))
	message = append(message, service...)

	prefix := binary.BigEndian.AppendUint32([]byte{0}, uint32(len(message)))
	return bytes.NewReader(append(prefix, message...))
}

// grpcField returns a trailer of gRPC. A response without a message may have it in the header.
func grpcField(response *http.Response, name string) string {
	return cmp.Or(response.Trailer.Get("Grpc-"+name), response.Header.Get("Grpc-"+name))
}

func readHealth(response *http.Response, body []byte) error {
	switch status := grpcField(response, "Status"); status {
	case grpcNotFound, grpcUnimplemented, grpcDenied, grpcNeedsLogin:
		return nil
	case grpcOK:
	default:
		return fmt.Errorf("gRPC status %q", clip(status+" "+grpcField(response, "Message"), 100))
	}

	if len(body) < grpcPrefix || !bytes.HasPrefix(body[grpcPrefix:], []byte(statusServing)) {
		return errors.New("the server says that it is not serving")
	}
	return nil
}
