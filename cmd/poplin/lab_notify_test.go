//go:build linux

package main

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/poplin-net/poplin/cmd/internal/notify"
)

// settleTime is how long an alert or its end must last before poplin-notify tells it.
const settleTime = 15 * time.Second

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

// settleCommand is the command
//
//	settle RE [DEAD]
//
// It waits until the alerts of each node but DEAD match as "CODE NODE…, …". Then it advances the clocks of the notifiers by
// settleTime, so that the next message comes at once. With POPLIN_TEST_LONG=1 it does nothing, and that time really passes.
//
// Clocks that always ran fast would also tell the short faults of a restart, above all on a busy machine.
// Do not use the command while an earlier alert lasts: the other notifiers need real time to learn that it was told.
func settleCommand(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 1 || len(args) > 2 {
		ts.Fatalf("usage: settle RE [DEAD]")
	}
	if os.Getenv("POPLIN_TEST_LONG") == "1" {
		return
	}

	want := regexp.MustCompile("^(" + args[0] + ")$")
	deadline := time.Now().Add(timeoutOf(30 * time.Second))
	for err := matchAlerts(ts, want, args[1:]); err != nil; err = matchAlerts(ts, want, args[1:]) {
		if time.Now().After(deadline) {
			ts.Fatalf("%v", err)
		}
		time.Sleep(retryPause)
	}

	skipped, err := time.ParseDuration(cmp.Or(ts.Getenv("SKIPPED_TIME"), "0s"))
	ts.Check(err)

	total := (skipped + settleTime).String()
	ts.Setenv("SKIPPED_TIME", total)
	ts.Check(os.WriteFile(ts.MkAbs(skipFile), []byte(total), 0o644))
}

// matchAlerts returns an error unless all nodes but the dead ones give their notifiers the wanted alerts. Notices do not count.
func matchAlerts(ts *testscript.TestScript, want *regexp.Regexp, dead []string) error {
	const socket = "/run/poplin/poplin-notify.sock"

	hosts, err := labClient(ts).Hosts(context.Background())
	ts.Check(err)

	for _, h := range hosts {
		if len(h.Daemon) == 0 || slices.Contains(dead, h.Name) {
			continue
		}

		var feed notify.Feed
		body, errText, err := run(ts, h.Name, "curl", "-sS", "--unix-socket", socket, "http://node"+notify.FeedPath)
		if err != nil || json.Unmarshal([]byte(body), &feed) != nil {
			return fmt.Errorf("%s has no feed: %s%s", h.Name, body, errText)
		}

		var alerts []string
		for _, a := range feed.Alerts {
			if !a.Notice {
				alerts = append(alerts, strings.Join(append([]string{string(a.Problem.Code)}, a.Nodes...), " "))
			}
		}
		slices.Sort(alerts)

		if got := strings.Join(alerts, ", "); !want.MatchString(got) {
			return fmt.Errorf("%s has the alerts %q, want %s", h.Name, got, want)
		}
	}
	return nil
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
