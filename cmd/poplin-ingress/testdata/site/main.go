// Site is the web application and the visitors of .ci/test-ingress.
//
//	site serve NAME                          answers with its name on port 80, and echoes on the websocket /socket
//	site visit RATE HOST SOCKETHOST ADDRESS…  requests https://HOST/ at the addresses until SIGTERM
//
// A visit also keeps a websocket to SOCKETHOST open at each address, unless that is "-". It prints how many requests
// have failed and how many websockets were closed, and fails unless both are 0.
package main

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"os/signal"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/net/websocket"
)

// patience is how long a visitor waits for an answer.
const patience = 10 * time.Second

func main() {
	log.SetFlags(log.Ltime | log.Lmicroseconds)
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()

	if os.Args[1] == "serve" {
		serve(ctx, os.Args[2])
		return
	}

	rate, err := strconv.Atoi(os.Args[2])
	if err != nil {
		log.Fatal(err)
	}
	visit(ctx, rate, os.Args[3], os.Args[4], os.Args[5:])
}

// serve closes its port as soon as it is told to stop, as most applications do.
func serve(ctx context.Context, name string) {
	http.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) { fmt.Fprintln(w, name, r.Header.Get("X-Forwarded-For")) })
	http.Handle("/socket", websocket.Handler(func(c *websocket.Conn) { _, _ = io.Copy(c, c) }))

	server := &http.Server{}
	go func() { _ = server.ListenAndServe() }()

	<-ctx.Done()
	_ = server.Shutdown(context.Background())
}

func visit(ctx context.Context, rate int, host, socketHost string, addresses []string) {
	var visitors sync.WaitGroup
	var sent, failed, closed atomic.Int64

	// Half of the requests come on new connections with HTTP/1.1, and half on kept ones with HTTP/2.
	var clients []*http.Client
	for _, address := range addresses {
		clients = append(clients, newClient(address, false), newClient(address, true))

		if socketHost != "-" {
			visitors.Go(func() {
				if err := keepSocket(ctx, socketHost, address); err != nil {
					log.Printf("websocket at %s: %v", address, err)
					closed.Add(1)
				}
			})
		}
	}

	for ticks := time.Tick(time.Second / time.Duration(rate)); ctx.Err() == nil; <-ticks {
		n := sent.Add(1)
		if n == int64(rate) {
			fmt.Println("running")
		}

		visitors.Go(func() {
			if err := get(clients[int(n)%len(clients)], "https://"+host+"/"); err != nil {
				log.Print(err)
				failed.Add(1)
			}
		})
	}
	visitors.Wait()

	fmt.Printf("%d of %d requests failed, %d websockets closed\n", failed.Load(), sent.Load(), closed.Load())
	if failed.Load()+closed.Load() > 0 {
		os.Exit(1)
	}
}

func newClient(address string, keeps bool) *http.Client {
	dial := func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, net.JoinHostPort(address, "443"))
	}
	return &http.Client{Timeout: patience, Transport: &http.Transport{DialContext: dial, DisableKeepAlives: !keeps, ForceAttemptHTTP2: keeps}}
}

func get(client *http.Client, url string) error {
	response, err := client.Get(url)
	if err != nil {
		return err
	}
	defer response.Body.Close()

	if _, err := io.Copy(io.Discard, response.Body); err != nil {
		return err
	}
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", url, response.Status)
	}
	return nil
}

// keepSocket exchanges messages on one websocket until ctx ends.
func keepSocket(ctx context.Context, host, address string) error {
	config, err := websocket.NewConfig("wss://"+host+"/socket", "https://"+host)
	if err != nil {
		return err
	}
	conn, err := tls.Dial("tcp", net.JoinHostPort(address, "443"), &tls.Config{ServerName: host})
	if err != nil {
		return err
	}
	socket, err := websocket.NewClient(config, conn)
	if err != nil {
		return err
	}

	for ticks := time.Tick(100 * time.Millisecond); ; <-ticks {
		var echo string
		_ = socket.SetDeadline(time.Now().Add(patience))
		if err := websocket.Message.Send(socket, "ping"); err != nil {
			return err
		}
		if err := websocket.Message.Receive(socket, &echo); err != nil || ctx.Err() != nil {
			return err
		}
	}
}
