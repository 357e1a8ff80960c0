//go:build linux

package main

import (
	"encoding/binary"
	"fmt"
	"net"
	"os"
	"time"
)

// flood is a program for scripts that fills connection tracking tables:
//
//	flood open COUNT ADDRESS   opens COUNT connections over UDP to flood answer, and
//	                           uses each of them every few seconds until it is killed
//	flood answer               answers datagrams to any port
func flood() {
	run := answerAll
	if len(os.Args) == 4 && os.Args[1] == "open" {
		run = openAll
	}
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "flood:", err)
		os.Exit(1)
	}
}

// portsPerSocket is the number of target ports that are used with a source port.
const portsPerSocket = 60000

func openAll() error {
	to := net.UDPAddr{IP: net.ParseIP(os.Args[3])}
	var sockets []*net.UDPConn
	for ; ; time.Sleep(time.Second) {
		for i := range number(os.Args[2]) {
			if i/portsPerSocket == len(sockets) {
				conn, err := net.ListenUDP("udp4", nil)
				if err != nil {
					return err
				}
				sockets = append(sockets, conn)
			}
			to.Port = 1024 + i%portsPerSocket
			if _, err := sockets[i/portsPerSocket].WriteTo(nil, &to); err != nil {
				return err
			}
		}
	}
}

func answerAll() error {
	conn, err := net.ListenPacket("ip4:udp", "0.0.0.0")
	if err != nil {
		return err
	}
	for b := make([]byte, 64); ; {
		n, from, err := conn.ReadFrom(b)
		if err == nil && n >= 8 {
			_, err = conn.WriteTo(udpDatagram(binary.BigEndian.Uint16(b[2:]), binary.BigEndian.Uint16(b), nil), from)
		}
		if err != nil {
			return err
		}
	}
}
