// Shop is the application, the visitors and the webhook of .ci/test-projects and .ci/test-combined.
//
//	shop serve VERSION       answers on port 80, and dies at SIGTERM with its open requests
//	shop visit HOST URL…     sends 100 requests a second until SIGTERM, and fails if one of them has
//	shop webhook ADDRESS     prints the body of each request
//	shop store FILE…         appends the body of each request to the files
//	shop front HOST          passes each request on to a store
//	shop order NAME URL…     sends 20 orders a second, and prints the status of each
//	shop book NAME URL…      does the same with a connection for each order
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"os/signal"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	visitInterval = 10 * time.Millisecond
	// workTime is so long that a server with visitors always has an open request.
	workTime = 100 * time.Millisecond
)

func main() {
	log.SetFlags(log.Lmicroseconds)

	err := errors.New("usage: shop serve VERSION | visit HOST URL… | webhook ADDRESS | store FILE… | front HOST | order|book NAME URL…")
	switch args := os.Args[1:]; {
	case len(args) == 2 && args[0] == "serve":
		err = serve(args[1])
	case len(args) > 2 && args[0] == "visit":
		err = visit(args[1], args[2:])
	case len(args) == 2 && args[0] == "webhook":
		err = http.ListenAndServe(args[1], http.HandlerFunc(printBody))
	case len(args) > 1 && args[0] == "store":
		err = store(args[1:])
	case len(args) == 2 && args[0] == "front":
		err = front(args[1])
	case len(args) > 2 && args[0] == "order":
		order(args[1], args[2:], http.DefaultTransport)
	case len(args) > 2 && args[0] == "book":
		order(args[1], args[2:], &http.Transport{DisableKeepAlives: true})
	}
	if err != nil {
		log.Fatal(err)
	}
}

func serve(version string) error {
	return http.ListenAndServe(":80", http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		time.Sleep(workTime)
		fmt.Fprintln(w, version)
	}))
}

func printBody(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	fmt.Printf("%s\n", body)
}

// visit sends a GET and a POST to each URL in turn. It does not wait for an answer before the next request.
func visit(host string, urls []string) error {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()

	// On a connection that it has used before, the client would repeat a failed GET.
	client := &http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	var requests sync.WaitGroup
	var failed atomic.Int64

	began := time.Now()
	sent := 0
	for ; ctx.Err() == nil; sent++ {
		time.Sleep(time.Until(began.Add(time.Duration(sent) * visitInterval)))
		method := []string{http.MethodGet, http.MethodPost}[sent%2]
		url := urls[(sent/2)%len(urls)]

		requests.Go(func() {
			if err := send(client, method, url, host); err != nil && failed.Add(1) <= 20 {
				log.Printf("%s %s: %v", method, url, err)
			}
		})
	}
	requests.Wait()

	fmt.Printf("%d of %d requests failed in %.0f s\n", failed.Load(), sent, time.Since(began).Seconds())
	if failed.Load() > 0 {
		return errors.New("visitors have seen errors")
	}
	return nil
}

func send(client *http.Client, method, url, host string) error {
	var body io.Reader
	if method == http.MethodPost {
		body = strings.NewReader("socks=2")
	}
	request, err := http.NewRequest(method, url, body)
	if err != nil {
		return err
	}
	request.Host = host

	response, err := client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()

	if response.StatusCode != http.StatusOK {
		return errors.New(response.Status)
	}
	_, err = io.Copy(io.Discard, response.Body)
	return err
}
