//go:build linux

package main

import (
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"time"
)

// talkSame sends datagrams from one port until the file FILE.end exists. It
// writes a line to FILE whenever the answering pod changes.
func talkSame(address, file string) error {
	const pause, timeout = 50 * time.Millisecond, 300 * time.Millisecond
	out, err := os.Create(file)
	if err != nil {
		return err
	}
	defer out.Close()
	conn, err := net.Dial("udp", address)
	if err != nil {
		return err
	}
	defer conn.Close()
	last := ""
	buffer := make([]byte, 1500)
	for ; !exists(file + ".end"); time.Sleep(pause) {
		who := "silence"
		_, err := fmt.Fprintln(conn, "hello")
		if err == nil {
			if err := conn.SetReadDeadline(time.Now().Add(timeout)); err != nil {
				return err
			}
			var n int
			if n, err = conn.Read(buffer); err == nil {
				who, _, _ = strings.Cut(string(buffer[:n]), " ")
			}
		}
		// Sending reports that the previous datagram was refused, or this one if this
		// host refuses it.
		if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
			who = "refused"
		}
		if who != last {
			last = who
			if _, err := fmt.Fprintln(out, who); err != nil {
				return err
			}
		}
	}
	return nil
}
