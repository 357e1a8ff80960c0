//go:build linux

package main

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"strconv"
	"time"
)

// filesAddress is the endpoint of the path /files.
const filesAddress = "127.0.0.1:9002"

// transferFiles takes one sample of a download and an upload with TLS, in both versions of HTTP.
func (b *bench) transferFiles(ctx context.Context, p *webServer, processor string) error {
	size := b.scaled(1_000_000_000, 10_000_000)

	for _, protocol := range []string{"HTTP/1.1", "HTTP/2.0"} {
		for _, direction := range []string{"download", "upload"} {
			before := p.processorTime()
			text, err := exec.CommandContext(ctx, "taskset", "-c", processor,
				b.self, "agent", direction, protocol, strconv.Itoa(p.https), strconv.Itoa(size)).CombinedOutput()
			if err != nil {
				return p.failure(fmt.Sprintf("%s: %v: %s", direction, err, text))
			}

			var s sample
			if err := json.Unmarshal(text, &s); err != nil {
				return err
			}

			row := direction + ", " + protocol
			b.report.add(p.name, row+" (Gbit/s)", s.Value)
			b.report.add(p.name, row+", processor time (s/GB)", (p.processorTime()-before).Seconds()*1e9/float64(size))
		}
	}
	return nil
}

// transferFile sends or receives a file through a proxy on loopback, and prints a sample in Gbit/s.
func transferFile(isUpload bool, protocol, port, length string, out io.Writer) error {
	size, err := strconv.ParseInt(length, 10, 64)
	if err != nil {
		return err
	}
	request, err := http.NewRequest(http.MethodGet, "https://localhost:"+port+"/files?size="+length, nil)
	if err != nil {
		return err
	}

	want := size
	if isUpload {
		request.Method = http.MethodPut
		request.ContentLength = size
		request.Body = io.NopCloser(io.LimitReader(filler{}, size))
		want = 0
	}

	transport := &http.Transport{
		TLSClientConfig: &tls.Config{InsecureSkipVerify: true},
		Protocols:       new(http.Protocols),
		HTTP2:           &http.HTTP2Config{MaxReadFrameSize: 16 << 10}, // as in browsers
	}
	transport.Protocols.SetHTTP1(protocol == "HTTP/1.1")
	transport.Protocols.SetHTTP2(protocol == "HTTP/2.0")

	start := time.Now()
	response, err := transport.RoundTrip(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()

	got, err := copyInBulk(io.Discard, response.Body)
	if err != nil {
		return err
	}
	if response.StatusCode != http.StatusOK || response.Proto != protocol || got != want {
		return fmt.Errorf("the response is %s %s with %d bytes", response.Proto, response.Status, got)
	}
	return json.NewEncoder(out).Encode(sample{Value: float64(size) * 8 / 1e9 / time.Since(start).Seconds()})
}

// serveFile sends or takes as many bytes as the parameter "size" says.
func serveFile(w http.ResponseWriter, r *http.Request) {
	size, _ := strconv.ParseInt(r.URL.Query().Get("size"), 10, 64) // the check whether the server has started has none

	if r.Method == http.MethodGet {
		w.Header().Set("Content-Length", strconv.FormatInt(size, 10))
		_, _ = copyInBulk(w, io.LimitReader(filler{}, size)) // the client reports what is missing
	} else if got, _ := copyInBulk(io.Discard, r.Body); got != size {
		w.WriteHeader(http.StatusBadRequest)
	}
}

// copyInBulk copies with few system calls. It hides the writer's method ReadFrom, which would use a small buffer.
func copyInBulk(to io.Writer, from io.Reader) (int64, error) {
	return io.CopyBuffer(struct{ io.Writer }{to}, from, make([]byte, 256<<10))
}

// filler is an endless file that costs nothing to read: it leaves the buffer as it is.
type filler struct{}

func (filler) Read(data []byte) (int, error) { return len(data), nil }
