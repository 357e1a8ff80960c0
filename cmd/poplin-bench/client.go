//go:build linux

package main

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"
)

// client measures the path from its host or pod to a server.
type client struct {
	address string // of the server, with a port for connect only
	number  int    // connections at a time, or bytes of a datagram
	while   time.Duration
}

// dial connects to the server, and waits until it has started.
func (c client) dial(port string) (conn *net.TCPConn, err error) {
	err = waitFor(context.Background(), func() error {
		dialed, err := net.DialTimeout("tcp", net.JoinHostPort(c.address, port), time.Second)
		if err == nil {
			conn = dialed.(*net.TCPConn)
		}
		return err
	})
	return conn, err
}

// connect measures new connections per second. It closes each with a reset, so
// that no port stays in TIME_WAIT.
func (c client) connect() (sample, error) {
	once := func() error {
		conn, err := net.DialTimeout("tcp", c.address, 5*time.Second)
		if err != nil {
			return err
		}
		return errors.Join(conn.(*net.TCPConn).SetLinger(0), conn.Close())
	}
	if err := waitFor(context.Background(), once); err != nil {
		return sample{}, err
	}
	var made atomic.Int64
	var clients errgroup.Group
	start := time.Now()
	for range c.number {
		clients.Go(func() error {
			for time.Since(start) < c.while {
				if err := once(); err != nil {
					return err
				}
				made.Add(1)
			}
			return nil
		})
	}
	err := clients.Wait()
	return sample{Value: float64(made.Load()) / time.Since(start).Seconds()}, err
}

// tcp measures the throughput of c.number streams in Gbit/s. As with iperf3, they connect one by one before the first sends.
func (c client) tcp() (sample, error) {
	conns := make(chan *net.TCPConn, c.number)
	for range c.number {
		conn, err := c.dial(portSink)
		if err != nil {
			return sample{}, err
		}
		conns <- conn
	}

	return c.streams(func() (*net.TCPConn, error) { return <-conns, nil })
}

// late is like tcp, but most streams connect while others fill the queues. Linux then sees a long round trip, and sends
// small packets (net.ipv4.tcp_tso_rtt_log).
func (c client) late() (sample, error) {
	return c.streams(func() (*net.TCPConn, error) { return c.dial(portSink) })
}

func (c client) streams(connect func() (*net.TCPConn, error)) (s sample, err error) {
	before, err := c.arrived()
	if err != nil {
		return s, err
	}
	var sent atomic.Int64
	var streams errgroup.Group
	start, cpu := time.Now(), processorTime()
	for range c.number {
		streams.Go(func() error {
			conn, err := connect()
			if err != nil {
				return err
			}
			defer conn.Close()
			buffer := make([]byte, 128<<10)
			for time.Since(start) < c.while {
				n, err := conn.Write(buffer)
				sent.Add(int64(n))
				if err != nil {
					return err
				}
			}
			_, err = finish(conn)
			return err
		})
	}
	if err := streams.Wait(); err != nil {
		return s, err
	}
	elapsed := time.Since(start)
	after, err := c.arrived()
	s.Bytes, s.CPU = sent.Load(), processorTime()-cpu+after.CPU-before.CPU
	s.Value = float64(s.Bytes) * 8 / 1e9 / elapsed.Seconds()
	return s, err
}

// arrived returns what the server has received so far.
func (c client) arrived() (arrived, error) {
	conn, err := c.dial(portSink)
	if err != nil {
		return arrived{}, err
	}
	defer conn.Close()
	return finish(conn)
}

// finish ends a stream and waits until the server has received all of it.
func finish(conn *net.TCPConn) (a arrived, err error) {
	if err := conn.CloseWrite(); err != nil {
		return a, err
	}
	return a, json.NewDecoder(conn).Decode(&a)
}

// trip measures the median round-trip time of one byte in microseconds.
func (c client) trip() (sample, error) {
	conn, err := c.dial(portEcho)
	if err != nil {
		return sample{}, err
	}
	defer conn.Close()
	f, err := blocking(conn)
	if err != nil {
		return sample{}, err
	}
	defer f.Close()
	var times []float64
	one := make([]byte, 1)
	for start := time.Now(); time.Since(start) < c.while; {
		sent := time.Now()
		if _, err := unix.Write(int(f.Fd()), one); err != nil {
			return sample{}, err
		}
		if n, err := unix.Read(int(f.Fd()), one); n != 1 {
			return sample{}, errors.Join(err, io.ErrUnexpectedEOF)
		}
		times = append(times, float64(time.Since(sent))/float64(time.Microsecond))
	}
	return sample{Value: quantile(times, 0.5)}, nil
}

// udp searches for the highest rate at which at most 1 % of the datagrams are
// lost. It returns the received datagrams per second, in thousands.
func (c client) udp() (sample, error) {
	conn, err := net.Dial("udp", net.JoinHostPort(c.address, portSink))
	if err != nil {
		return sample{}, err
	}
	defer conn.Close()
	const steps = 7
	best, low, high, rate := 0.0, 0.0, 0.0, 0.0 // packets per second; 0: as fast as possible
	for step := range steps {
		sent, got, err := c.send(conn, rate, c.while/steps)
		if err != nil {
			return sample{}, err
		}
		switch {
		case got >= 0.99*sent:
			best, low = max(best, got), rate
		case step == 0:
			high = sent
		default:
			high = rate
		}
		if high == 0 {
			break // nothing is lost at full speed
		}
		rate = (low + high) / 2
		if step == 0 { // under overload, the received rate is close to the capacity
			rate = min(got, 0.9*sent)
		}
	}
	return sample{Value: best / 1000}, nil
}

// send sends at a rate, and returns the packets sent and received per second.
func (c client) send(conn net.Conn, rate float64, while time.Duration) (sent, got float64, err error) {
	before, err := c.arrived()
	if err != nil {
		return 0, 0, err
	}
	const batch = 16 // packets between two checks of the clock
	packet, start := make([]byte, c.number), time.Now()
	for elapsed := time.Duration(0); elapsed < while; elapsed = time.Since(start) {
		if rate > 0 && sent > rate*elapsed.Seconds() {
			continue
		}
		for range batch {
			if _, err := conn.Write(packet); err != nil {
				return 0, 0, err
			}
		}
		sent += batch
	}
	seconds := time.Since(start).Seconds()
	after, err := c.arrived()
	for last := before.Packets; err == nil && last != after.Packets; { // until no more arrive
		last = after.Packets
		time.Sleep(20 * time.Millisecond)
		after, err = c.arrived()
	}
	return sent / seconds, float64(after.Packets-before.Packets) / seconds, err
}
