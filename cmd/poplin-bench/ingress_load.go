//go:build linux

package main

import (
	"bufio"
	"crypto/tls"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sync/errgroup"
)

// load is the result of sendRequests.
type load struct {
	Requests     int
	Rate         float64 // requests a second
	Median, Slow float64 // of the latency, in ms; Slow is the 99th percentile
}

// sendRequests keeps one request of HTTP/1.1 running on each connection to a port of loopback, and prints a load. The
// clock starts after the handshakes. wrk counts those, and needs much of a short run for them.
func sendRequests(method, target, connections, while string, out io.Writer) error {
	address, addressErr := url.Parse(target)
	count, countErr := strconv.Atoi(connections)
	duration, durationErr := time.ParseDuration(while)
	if err := errors.Join(addressErr, countErr, durationErr); err != nil {
		return err
	}

	conns := make([]net.Conn, count)
	for i := range conns {
		var err error
		if conns[i], err = connectTo(address); err != nil {
			return err
		}
		defer conns[i].Close()
	}

	var group errgroup.Group
	latencies := make([][]float64, count)
	start := time.Now()
	for i, conn := range conns {
		group.Go(func() (err error) {
			latencies[i], err = repeatRequest(conn, method, address, start.Add(duration))
			return err
		})
	}
	if err := group.Wait(); err != nil {
		return err
	}

	took, all := time.Since(start), slices.Concat(latencies...)
	return json.NewEncoder(out).Encode(load{len(all), float64(len(all)) / took.Seconds(), quantile(all, 0.5), quantile(all, 0.99)})
}

func connectTo(address *url.URL) (net.Conn, error) {
	if address.Scheme == "http" {
		return net.Dial("tcp", "127.0.0.1:"+address.Port())
	}
	return tls.Dial("tcp", "127.0.0.1:"+address.Port(), &tls.Config{ServerName: address.Hostname(), InsecureSkipVerify: true})
}

// repeatRequest returns the latency of each request in ms. A request that fails is an error.
// If a response has Connection: close, the next request gets a new connection, whose handshake counts for its latency.
func repeatRequest(conn net.Conn, method string, address *url.URL, end time.Time) (latencies []float64, _ error) {
	header := " / HTTP/1.1\r\nHost: " + address.Host + "\r\n"
	if address.User != nil {
		header += "Authorization: Basic " + base64.StdEncoding.EncodeToString([]byte(address.User.String())) + "\r\n"
	}

	request := []byte("GET" + header + "\r\n")
	if method == http.MethodPost {
		request = []byte("POST" + header + "Content-Length: 3\r\n\r\na=1")
	}

	for start := time.Now(); ; {
		some, err := repeatUntilClosed(conn, request, start, end)
		latencies = append(latencies, some...)
		conn.Close()

		if start = time.Now(); err != nil || !start.Before(end) {
			return latencies, err
		}
		if conn, err = connectTo(address); err != nil {
			return nil, err
		}
	}
}

// repeatUntilClosed sends a request until end, or until the server closes the connection. It returns the latencies.
func repeatUntilClosed(conn net.Conn, request []byte, start, end time.Time) (latencies []float64, _ error) {
	if err := conn.SetDeadline(end.Add(time.Minute)); err != nil {
		return nil, err
	}

	for reader := bufio.NewReader(conn); ; {
		if _, err := conn.Write(request); err != nil {
			return nil, err
		}
		response, err := http.ReadResponse(reader, nil)
		if err != nil {
			return nil, err
		}

		size, err := io.Copy(io.Discard, response.Body)
		if err != nil {
			return nil, err
		}
		if response.StatusCode != http.StatusOK || size != pageSize {
			return nil, fmt.Errorf("the response is %s with %d bytes", response.Status, size)
		}

		latencies = append(latencies, time.Since(start).Seconds()*1000)
		if start = time.Now(); response.Close || !start.Before(end) {
			return latencies, nil
		}
	}
}
