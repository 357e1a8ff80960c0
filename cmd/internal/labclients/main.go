//go:build linux

// Command labclients provides the clients and servers that lab scripts run in the hosts of a lab, such as curl and jq, so that the tests
// need no installed programs. The name by which it is called selects the program.
//
//	labclients DIRECTORY    creates a link for each program
//
// The scripts start these programs thousands of times. A start takes a fifth as long as that of the test binary, because this command
// links neither the daemon nor the parser. TestMain of cmd/poplin has the programs that need those, or that belong to one test.
package main

import (
	"log"
	"os"
	"path/filepath"
)

var programs = map[string]func(){
	"advertise": advertise,
	"answer":    answer,
	"arp-probe": arpProbe,
	"curl":      curl,
	"delay":     delay,
	"dig":       dig,
	"firewall":  firewall,
	"flood":     flood,
	"forge":     forge,
	"jq":        jq,
	"names":     names,
	"ncat":      ncat,
	"notified":  notified,
	"sniff":     sniff,
	"tables":    tables,
	"talk":      talk,
}

func main() {
	if program := programs[filepath.Base(os.Args[0])]; program != nil {
		program()
		return
	}

	if len(os.Args) != 2 {
		log.Fatal("usage: labclients DIRECTORY")
	}
	if err := linkPrograms(os.Args[1]); err != nil {
		log.Fatal(err)
	}
}

func linkPrograms(dir string) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}

	for name := range programs {
		if err := os.Symlink(self, filepath.Join(dir, name)); err != nil {
			return err
		}
	}
	return nil
}
