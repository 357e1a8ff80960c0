//go:build linux

package main

import (
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/rogpeppe/go-internal/testscript"
)

// receiver is a program for scripts:
//
//	receiver ADDRESS
//
// It is a webhook that adds each message as a line to the file messages. It refuses them while the file refuse exists.
func receiver() {
	log.Fatal(http.ListenAndServe(os.Args[1], http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		name := "messages"
		if _, err := os.Stat("refuse"); err == nil {
			name = "refused"
			w.WriteHeader(http.StatusServiceUnavailable)
		}

		f, err := os.OpenFile(name, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o644)
		if err != nil {
			log.Fatal(err)
		}
		defer f.Close()
		fmt.Fprintf(f, "%s\n", body)
	})))
}

// toldCommand is the command
//
//	told RE
//
// It waits for the next message of receiver, which must match as "SENDER: STATE CODE SUBJECT, …", and prints its text.
// So a message too many fails the next call. Only the event in $MAY_REPEAT does not count.
func toldCommand(ts *testscript.TestScript, _ bool, args []string) {
	started := time.Now()

	var message webhookMessage
	var events []string
	for len(events) == 0 {
		message = nextMessage(ts, started.Add(timeoutOf(30*time.Second)))
		for _, e := range message.Events {
			if event := strings.Join(strings.Fields(e.State+" "+e.Code+" "+e.Subject), " "); event != ts.Getenv("MAY_REPEAT") {
				events = append(events, event)
			}
		}
	}

	got := message.Sender + ": " + strings.Join(events, ", ")
	ts.Logf("after %.0f s: %s", time.Since(started).Seconds(), got)
	if !regexp.MustCompile("^" + args[0] + "$").MatchString(got) {
		ts.Fatalf("want %s\n%s", args[0], message.Text)
	}
	fmt.Fprintln(ts.Stdout(), message.Text)
}

type webhookMessage struct {
	Sender, Text string
	Events       []struct{ State, Code, Subject string }
}

// nextMessage waits for the first message that the script has not read yet.
func nextMessage(ts *testscript.TestScript, deadline time.Time) (message webhookMessage) {
	const counter = "MESSAGES_READ"
	read, _ := strconv.Atoi(ts.Getenv(counter))
	ts.Setenv(counter, strconv.Itoa(read+1))

	var lines []string
	for ; len(lines) <= read+1; time.Sleep(retryPause) {
		if time.Now().After(deadline) {
			ts.Fatalf("no message")
		}
		content, _ := os.ReadFile(ts.MkAbs("messages")) // it is missing before the first one
		lines = strings.Split(string(content), "\n")
	}

	ts.Check(json.Unmarshal([]byte(lines[read]), &message))
	return message
}
