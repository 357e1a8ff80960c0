package main

import (
	"cmp"
	"fmt"
	"io"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"strings"
	"time"
)

const orderInterval = 50 * time.Millisecond

// store answers a request only when its body is on the disk.
func store(files []string) error {
	return http.ListenAndServe(":80", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		for _, name := range files {
			if err == nil && len(body) > 0 {
				err = appendLine(name, body)
			}
		}

		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
		}
	}))
}

func appendLine(name string, line []byte) error {
	file, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_APPEND|os.O_SYNC, 0o644)
	if err != nil {
		return err
	}

	_, err = fmt.Fprintf(file, "%s\n", line)
	return cmp.Or(err, file.Close())
}

// front opens a connection for each request, so that each needs DNS, the Service and the policies.
func front(host string) error {
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: host})
	proxy.Transport = &http.Transport{DisableKeepAlives: true}

	return http.ListenAndServe(":80", proxy)
}

// order sends numbered orders to each URL in turn, and never returns. An order without an answer has the status 0.
func order(name string, urls []string, transport http.RoundTripper) {
	client := &http.Client{Timeout: 10 * time.Second, Transport: transport}

	for number := 0; ; number++ {
		time.Sleep(orderInterval)

		go func() {
			id := fmt.Sprint(name, "-", number)
			status := 0
			if response, err := client.Post(urls[number%len(urls)], "text/plain", strings.NewReader(id)); err == nil {
				status = response.StatusCode
				_, _ = io.Copy(io.Discard, response.Body) // keeps the connection
				response.Body.Close()
			}

			fmt.Println(id, status)
		}()
	}
}
