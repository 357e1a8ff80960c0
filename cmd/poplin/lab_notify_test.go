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
// So a message too many fails the next call.
func toldCommand(ts *testscript.TestScript, _ bool, args []string) {
	const counter = "MESSAGES_READ"
	read, _ := strconv.Atoi(ts.Getenv(counter))
	ts.Setenv(counter, strconv.Itoa(read+1))

	started := time.Now()
	var lines []string
	for ; len(lines) <= read+1; time.Sleep(retryPause) {
		if time.Since(started) > timeoutOf(30*time.Second) {
			ts.Fatalf("no message")
		}
		content, _ := os.ReadFile(ts.MkAbs("messages")) // it is missing before the first one
		lines = strings.Split(string(content), "\n")
	}

	var message struct {
		Sender, Text string
		Events       []struct{ State, Code, Subject string }
	}
	ts.Check(json.Unmarshal([]byte(lines[read]), &message))

	var events []string
	for _, e := range message.Events {
		events = append(events, strings.Join(strings.Fields(e.State+" "+e.Code+" "+e.Subject), " "))
	}
	got := message.Sender + ": " + strings.Join(events, ", ")

	ts.Logf("after %.0f s: %s", time.Since(started).Seconds(), got)
	if !regexp.MustCompile("^" + args[0] + "$").MatchString(got) {
		ts.Fatalf("want %s\n%s", args[0], message.Text)
	}
	fmt.Fprintln(ts.Stdout(), message.Text)
}
