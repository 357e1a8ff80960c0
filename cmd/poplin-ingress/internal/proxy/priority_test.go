package proxy

import (
	"bytes"
	"net/http"
	"testing"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
)

// A download that gets nothing for the time of limits.stall is ended, so an urgent one must not take the whole connection.
// The test is not parallel: each of its 2,000 round trips would wait behind the tests that hash passwords.
func TestUrgentDownloadStarvesNoOther(t *testing.T) {
	endless := startEndpoint(t, func(w http.ResponseWriter, _ *http.Request) {
		for piece := make([]byte, 1<<16); ; {
			if _, err := w.Write(piece); err != nil {
				return
			}
		}
	})

	c := startProxy(t, everything(endless.Endpoint)).dial()
	defer c.Close()
	c.write(http2.ClientPreface)
	framer := http2.NewFramer(c, c)
	must(t, framer.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: 1 << 30}))

	// receive reads a number of bytes of responses, and returns the stream of the last one.
	receive := func(size int) (stream uint32) {
		for size > 0 {
			frame, err := framer.ReadFrame()
			must(t, err)
			if data, isData := frame.(*http2.DataFrame); isData {
				stream = data.StreamID
				size -= len(data.Data())
			}
		}
		return stream
	}
	next := func() (stream uint32) {
		must(t, framer.WriteWindowUpdate(0, 1))
		return receive(1)
	}

	const urgent, other = 1, 3
	download(t, framer, urgent, "u=1")
	receive(65535) // the first window of the connection
	download(t, framer, other, "u=5")
	for next() != other {
	}

	shares := map[uint32]int{}
	for range 2000 {
		shares[next()]++
	}
	if shares[other] < 200 {
		t.Errorf("the other download got %d of 2000 bytes", shares[other])
	}
}

func download(t *testing.T, framer *http2.Framer, stream uint32, priority string) {
	var block bytes.Buffer
	encoder := hpack.NewEncoder(&block)
	fields := [][2]string{{":method", "GET"}, {":scheme", "http"}, {":authority", "a.test"}, {":path", "/"}, {"priority", priority}}
	for _, field := range fields {
		must(t, encoder.WriteField(hpack.HeaderField{Name: field[0], Value: field[1], Sensitive: true}))
	}
	must(t, framer.WriteHeaders(http2.HeadersFrameParam{StreamID: stream, BlockFragment: block.Bytes(), EndStream: true, EndHeaders: true}))
}
