//go:build linux

package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
)

// ncat is a program for scripts, with the options of ncat(1) that they use.
func ncat() {
	n := &netcat{}
	flags := flag.NewFlagSet("ncat", flag.ExitOnError)
	listen := flags.Bool("l", false, "listen")
	flags.BoolVar(&n.keep, "k", false, "accept more than one connection")
	udp := flags.Bool("u", false, "use UDP; only to connect")
	flags.IntVar(&n.sourcePort, "source-port", 0, "send from this `port`; only with -u")
	flags.StringVar(&n.command, "c", "", "connect this shell `command`")
	flags.StringVar(&n.command, "sh-exec", "", "the same")
	flags.BoolVar(&n.receiveOnly, "recv-only", false, "send nothing")
	flags.BoolVar(&n.sendOnly, "send-only", false, "end with the input")
	_ = flags.Parse(shortFlags(os.Args[1:], "c")) // exits on errors

	// Options may follow the address.
	words := flags.Args()
	at := len(words)
	for i, w := range words {
		if w[0] == '-' {
			at = i
			_ = flags.Parse(words[i:])
			break
		}
	}
	network, address := "tcp", ":"+words[0]
	if *udp {
		network = "udp"
	}
	if at > 1 {
		address = net.JoinHostPort(words[0], words[1])
	}
	run := n.connect
	if *listen {
		run = n.listen
	}
	if err := run(network, address); err != nil {
		fmt.Fprintln(os.Stderr, "ncat:", err)
		os.Exit(1)
	}
}

type netcat struct {
	keep, receiveOnly, sendOnly bool
	command                     string
	sourcePort                  int
}

func (n *netcat) connect(network, address string) error {
	var dialer net.Dialer
	if n.sourcePort != 0 {
		dialer.LocalAddr = &net.UDPAddr{Port: n.sourcePort}
	}

	conn, err := dialer.Dial(network, address)
	if err != nil {
		return err
	}
	return n.serve(conn)
}

func (n *netcat) listen(network, address string) error {
	listener, err := net.Listen(network, address)
	if err != nil {
		return err
	}
	for {
		conn, err := listener.Accept()
		if err != nil {
			return err
		}
		if !n.keep {
			return n.serve(conn)
		}
		go n.serve(conn) // the client notices a failure
	}
}

// serve connects the connection to the command, or to standard input and
// output, until the other side closes it.
func (n *netcat) serve(conn net.Conn) error {
	defer conn.Close()
	if n.command != "" {
		cmd := exec.Command("sh", "-c", n.command)
		cmd.Stdout, cmd.Stderr = conn, os.Stderr
		input, err := cmd.StdinPipe()
		if err != nil {
			return err
		}
		go func() {
			_, _ = io.Copy(input, conn) // until the command or the client ends
			input.Close()
		}()
		return cmd.Run()
	}
	sent := make(chan error, 1)
	if !n.receiveOnly {
		go func() {
			_, err := io.Copy(conn, os.Stdin)
			if tcp, ok := conn.(*net.TCPConn); ok {
				err = errors.Join(err, tcp.CloseWrite())
			}
			sent <- err
		}()
	}
	if n.sendOnly {
		return <-sent
	}
	_, err := io.Copy(os.Stdout, conn)
	return err
}
