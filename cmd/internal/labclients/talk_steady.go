//go:build linux

package main

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"os"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// talkEcho sends each datagram back, until it is killed.
func talkEcho(address string) error {
	conn, err := net.ListenPacket("udp", address)
	if err != nil {
		return err
	}
	defer conn.Close()
	if err := setReceiveBuffer(conn.(*net.UDPConn)); err != nil {
		return err
	}
	buffer := make([]byte, 1500)
	for {
		n, from, err := conn.ReadFrom(buffer)
		if err != nil {
			return err
		}
		if _, err := conn.WriteTo(buffer[:n], from); err != nil {
			return err
		}
	}
}

// talkSteady sends numbered datagrams at a constant rate until the file
// FILE.end exists. Then it writes to FILE how many were not returned, and in
// how many runs of consecutive numbers.
func talkSteady(rate int, address, file string) error {
	const maxDatagrams, last = 1 << 20, time.Second // datagrams, and the wait for the last answer
	conn, err := net.Dial("udp", address)
	if err != nil {
		return err
	}
	defer conn.Close()
	if err := setReceiveBuffer(conn.(*net.UDPConn)); err != nil {
		return err
	}
	returned := make([]atomic.Bool, maxDatagrams)
	ended := make(chan error, 1)
	go func() { ended <- receiveNumbers(conn, returned) }()
	sent := 0
	message := make([]byte, 100)
	for start := time.Now(); !exists(file+".end") && sent < maxDatagrams; time.Sleep(time.Millisecond / 2) {
		for due := int(time.Since(start) * time.Duration(rate) / time.Second); sent < min(due, maxDatagrams); sent++ {
			binary.BigEndian.PutUint32(message, uint32(sent))
			_, _ = conn.Write(message) // a refused datagram counts as lost
		}
	}
	if err := conn.SetReadDeadline(time.Now().Add(last)); err != nil {
		return err
	}
	if err := <-ended; !errors.Is(err, os.ErrDeadlineExceeded) {
		return err
	}
	lost, runs := countMissing(returned[:sent])
	return os.WriteFile(file, fmt.Appendf(nil, "%d sent, %d lost in %d runs\n", sent, lost, runs), 0o644)
}

// setReceiveBuffer sets a receive buffer that is large enough for datagrams
// that were delayed for a second. Otherwise they would be dropped here and
// counted as lost.
func setReceiveBuffer(conn *net.UDPConn) error {
	raw, err := conn.SyscallConn()
	if err != nil {
		return err
	}
	var optionErr error
	err = raw.Control(func(fd uintptr) {
		optionErr = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, 8<<20)
	})
	return errors.Join(err, optionErr)
}

// receiveNumbers records which datagrams come back, until the deadline. It
// ignores errors about refused datagrams.
func receiveNumbers(conn net.Conn, returned []atomic.Bool) error {
	buffer := make([]byte, 1500)
	for {
		n, err := conn.Read(buffer)
		if errors.Is(err, os.ErrDeadlineExceeded) || errors.Is(err, net.ErrClosed) {
			return err
		}
		if err != nil || n < 4 {
			continue
		}
		if number := binary.BigEndian.Uint32(buffer); int(number) < len(returned) {
			returned[number].Store(true)
		}
	}
}

func countMissing(returned []atomic.Bool) (lost, runs int) {
	previousFound := true
	for i := range returned {
		found := returned[i].Load()
		if !found {
			lost++
			if previousFound {
				runs++
			}
		}
		previousFound = found
	}
	return lost, runs
}
