// Knock is the servers and the persistent client of .ci/test-firewall.
//
//	knock echo PORT       returns what it gets
//	knock talk PORT       sends first, and keeps sending
//	knock try ADDRESS…    keeps trying to connect, and uses the connections that it gets. It prints a line for each
//	                      connection, and for each answer
package main

import (
	"bufio"
	"fmt"
	"io"
	"log"
	"net"
	"os"
	"time"
)

const (
	// interval is shorter than the time in which a daemon can repair a table.
	interval = 10 * time.Millisecond
	// dialTimeout keeps the attempts of one address few. The next ones have begun long before.
	dialTimeout = 200 * time.Millisecond
	// maxConnections limits the connections to one address.
	maxConnections = 4
)

func main() {
	if len(os.Args) < 3 {
		log.Fatal("usage: knock echo PORT | talk PORT | try ADDRESS…")
	}

	switch os.Args[1] {
	case "echo":
		log.Fatal(serve(os.Args[2], func(c net.Conn) { io.Copy(c, c) }))
	case "talk":
		log.Fatal(serve(os.Args[2], func(c net.Conn) {
			go io.Copy(io.Discard, c)
			talk(c)
		}))
	case "try":
		for _, address := range os.Args[2:] {
			go try(address)
		}
		fmt.Println("trying")
		select {}
	}
	log.Fatalf("there is no command %s", os.Args[1])
}

func serve(port string, handle func(net.Conn)) error {
	listener, err := net.Listen("tcp", ":"+port)
	if err != nil {
		return err
	}

	for {
		c, err := listener.Accept()
		if err != nil {
			return err
		}
		go func() {
			defer c.Close()
			handle(c)
		}()
	}
}

// talk sends lines until the connection fails.
func talk(c net.Conn) {
	for range time.Tick(interval) {
		if _, err := io.WriteString(c, "hello\n"); err != nil {
			return
		}
	}
}

func try(address string) {
	slots := make(chan struct{}, maxConnections)

	for range time.Tick(interval) {
		go func() {
			c, err := net.DialTimeout("tcp", address, dialTimeout)
			if err != nil {
				return
			}
			defer c.Close()

			select {
			case slots <- struct{}{}:
				use(c)
				<-slots
			default:
			}
		}()
	}
}

func use(c net.Conn) {
	fmt.Println("connected", c.RemoteAddr(), "from", c.LocalAddr())
	go talk(c)

	for lines := bufio.NewScanner(c); lines.Scan(); {
		fmt.Println("answer of", c.RemoteAddr(), "to", c.LocalAddr())
	}
}
