//go:build linux

package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/miekg/dns"
	"golang.org/x/sys/unix"
)

// sample is one measurement.
type sample struct {
	Value float64 // in the unit of the measurement
	Bytes int64   // transferred
	CPU   float64 // seconds of processor time of both ends
}

// agent runs in the hosts and pods of the measured clusters. It is a server
// ("serve", "files", "names ADDRESS", "peer NODE FILE", "copies NODES", "web ADDRESS"), or a client that prints one sample
// ("connect|tcp|late|udp|trip ADDRESS NUMBER WHILE", "download|upload PROTOCOL PORT SIZE"), a load ("requests URL NUMBER WHILE"),
// the times of a change ("route FROM TO HOST"), or the expense of a command ("time|time-with-daemon DIR COMMAND...").
func agent(args []string, out io.Writer) error {
	switch {
	case args[0] == "serve":
		return serve()
	case args[0] == "peer" && len(args) == 3:
		return simulatePeer(args[1], args[2])
	case args[0] == "copies" && len(args) == 2:
		return serveCopies(args[1])
	case args[0] == "web" && len(args) == 2:
		return http.ListenAndServe(args[1], http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	case args[0] == "requests" && len(args) == 5:
		return sendRequests(args[1], args[2], args[3], args[4], out)
	case args[0] == "files":
		return http.ListenAndServe(filesAddress, http.HandlerFunc(serveFile))
	case (args[0] == "download" || args[0] == "upload") && len(args) == 4:
		return transferFile(args[0] == "upload", args[1], args[2], args[3], out)
	case args[0] == "route" && len(args) == 4:
		return awaitRoute(args[1], args[2], args[3], out)
	case (args[0] == "time" || args[0] == "time-with-daemon") && len(args) > 2:
		return timeCommand(args[1], args[2:], args[0] != "time", out)
	case args[0] == "names" && len(args) == 2:
		return dns.ListenAndServe(args[1], "udp", dns.HandlerFunc(answerName))
	}
	measure := map[string]func(client) (sample, error){
		"connect": client.connect, "tcp": client.tcp, "late": client.late, "udp": client.udp, "trip": client.trip,
	}[args[0]]
	if measure == nil || len(args) != 4 {
		return fmt.Errorf("agent %q: want WHAT ADDRESS NUMBER WHILE", args)
	}
	number, err := strconv.Atoi(args[2])
	while, whileErr := time.ParseDuration(args[3])
	if err := errors.Join(err, whileErr); err != nil {
		return err
	}
	s, err := measure(client{args[1], number, while})
	if err != nil {
		return err
	}
	return json.NewEncoder(out).Encode(s)
}

// answerName answers every query with the same address and a TTL of one hour.
func answerName(w dns.ResponseWriter, question *dns.Msg) {
	answer := new(dns.Msg).SetReply(question)
	answer.Answer = []dns.RR{&dns.A{
		Hdr: dns.RR_Header{Name: question.Question[0].Name, Rrtype: dns.TypeA, Class: dns.ClassINET, Ttl: 3600},
		A:   net.IPv4(198, 51, 100, 7),
	}}
	_ = w.WriteMsg(answer) // the client sends the query again
}

// Ports of the server.
const (
	portSink = "7000" // TCP: reads everything, then replies with the totals; UDP: counts packets
	portEcho = "7001" // TCP: returns every byte
)

// arrived is the server's reply at the end of a TCP stream to portSink.
type arrived struct {
	Packets int64
	CPU     float64 // seconds of processor time of the server
}

func serve() error {
	packets, err := net.ListenUDP("udp", &net.UDPAddr{Port: 7000})
	if err != nil {
		return err
	}
	_ = packets.SetReadBuffer(4 << 20) // unprivileged users get less
	var count atomic.Int64
	failures := make(chan error, 3)
	go func() {
		buffer := make([]byte, 2048)
		for {
			if _, _, err := packets.ReadFromUDPAddrPort(buffer); err != nil {
				failures <- err
				return
			}
			count.Add(1)
		}
	}()
	go func() {
		failures <- listen(portSink, func(c *net.TCPConn) error {
			buffer := make([]byte, 256<<10)
			for {
				if _, err := c.Read(buffer); errors.Is(err, io.EOF) {
					return json.NewEncoder(c).Encode(arrived{count.Load(), processorTime()})
				} else if err != nil {
					return err
				}
			}
		})
	}()
	go func() {
		failures <- listen(portEcho, func(c *net.TCPConn) error {
			f, err := blocking(c)
			if err != nil {
				return err
			}
			defer f.Close()
			buffer := make([]byte, 1)
			for {
				if n, err := unix.Read(int(f.Fd()), buffer); n != 1 {
					return err
				}
				if _, err := unix.Write(int(f.Fd()), buffer); err != nil {
					return err
				}
			}
		})
	}()
	return <-failures
}

func listen(port string, handle func(*net.TCPConn) error) error {
	l, err := net.Listen("tcp", ":"+port)
	if err != nil {
		return err
	}
	for {
		c, err := l.Accept()
		if err != nil {
			return err
		}
		go func() {
			_ = handle(c.(*net.TCPConn)) // the client reports the error
			c.Close()
		}()
	}
}

// blocking returns a connection's socket in blocking mode, to bypass Go's
// poller: its wake-ups would take most of a short round trip.
func blocking(c *net.TCPConn) (*os.File, error) {
	f, err := c.File()
	if err != nil {
		return nil, err
	}
	return f, unix.SetNonblock(int(f.Fd()), false)
}

// processorTime returns the CPU time of this process in seconds.
func processorTime() float64 {
	var u unix.Rusage
	_ = unix.Getrusage(unix.RUSAGE_SELF, &u) // fails for bad arguments only
	return float64(u.Utime.Nano()+u.Stime.Nano()) / 1e9
}
