//go:build linux

package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"
	"github.com/rogpeppe/go-internal/txtar"

	"github.com/poplin-net/poplin/cmd/poplin/internal/ui"
)

// TestGreen runs each row of testdata/green.txtar in a lab of its own, with a visitor. Besides the commands of TestLab, rows have
//
//	alarmed RE   the visitor fails, and the strict check, the page and one message have this cause
//	recovered    the visitor gets through, the check and the page are green, and the next message only ends alerts
//	quiet        since the row began, none of the three has said anything, and the visitor gets through
func TestGreen(t *testing.T) {
	t.Parallel()
	prepareLabs(t)
	table, err := txtar.ParseFile("testdata/green.txtar")
	must(t, err)

	isRow := func(f txtar.File) bool { return filepath.Ext(f.Name) == "" }
	files := slices.DeleteFunc(slices.Clone(table.Files), isRow)

	dir := t.TempDir()
	for _, row := range table.Files {
		if isRow(row) {
			script := txtar.Format(&txtar.Archive{Comment: slices.Concat(table.Comment, row.Data), Files: files})
			must(t, os.WriteFile(filepath.Join(dir, row.Name+".txtar"), script, 0o644))
		}
	}

	params := labParams(dir)
	params.Cmds["alarmed"], params.Cmds["recovered"], params.Cmds["quiet"] = alarmedCommand, recoveredCommand, quietCommand
	testscript.Run(t, params)
}

// signs are what an operator sees on node-1.
type signs struct {
	check  string
	passes bool
	page   ui.Verdict
}

func readSigns(ts *testscript.TestScript) signs {
	stdout, stderr, checkErr := run(ts, "node-1", "poplin", "status", "--check", "--strict")
	body, _, err := run(ts, "node-1", "curl", "-sS", "http://127.0.0.1:8288/api/overview")
	ts.Check(err)

	var answer struct{ Value ui.Overview }
	ts.Check(json.Unmarshal([]byte(body), &answer))
	return signs{stdout + stderr, checkErr == nil, answer.Value.Verdict}
}

func (s signs) isPageAlarmed() bool { return s.page.Level == ui.Warning || s.page.Level == ui.Critical }

// visits returns the number of visits, and when the first one of the current failures began, or the zero time.
func visits(ts *testscript.TestScript) (count int, failingSince time.Time) {
	for line := range strings.Lines(ts.ReadFile("visits")) {
		count++
		began, result, _ := strings.Cut(strings.TrimSpace(line), " ")
		if result == "200 OK" {
			failingSince = time.Time{}
		} else if failingSince.IsZero() {
			failingSince, _ = time.Parse(time.RFC3339Nano, began)
		}
	}
	return count, failingSince
}

func alarmedCommand(ts *testscript.TestScript, _ bool, args []string) {
	cause := regexp.MustCompile(args[0])
	message := nextMessage(ts, time.Now().Add(timeoutOf(30*time.Second)))

	_, since := visits(ts)
	if since.IsZero() {
		ts.Fatalf("the visitor does not fail:\n%s", message.Text)
	}
	ts.Logf("told after %.0f s of failures: %v\n%s", time.Since(since).Seconds(), message.Events, message.Text)

	// The fault lasts until a second alert about it would have been told, which recovered then finds.
	s := readSigns(ts)
	for ; time.Since(since) < 35*time.Second && !s.passes && s.isPageAlarmed(); s = readSigns(ts) {
		time.Sleep(2 * time.Second)
	}
	if s.passes || !s.isPageAlarmed() {
		ts.Fatalf("no alarm: %+v", s)
	}
	for source, said := range map[string]string{"message": message.Text, "check": s.check, "page": strings.Join(s.page.Causes, "\n")} {
		if !cause.MatchString(said) {
			ts.Fatalf("the %s lacks the cause:\n%s", source, said)
		}
	}
}

func recoveredCommand(ts *testscript.TestScript, _ bool, _ []string) {
	message := nextMessage(ts, time.Now().Add(timeoutOf(30*time.Second)))
	for _, e := range message.Events {
		if e.State != "resolved" {
			ts.Fatalf("a second message about the fault:\n%s", message.Text)
		}
	}
	awaitGreen(ts)
}

func awaitGreen(ts *testscript.TestScript) {
	for deadline := time.Now().Add(timeoutOf(10 * time.Second)); ; time.Sleep(time.Second) {
		s := readSigns(ts)
		_, since := visits(ts)
		if s.passes && s.page.Level == ui.Good && since.IsZero() {
			return
		}
		if time.Now().After(deadline) {
			ts.Fatalf("not green: the visitor fails since %v; %+v", since, s)
		}
	}
}

// quietCommand watches for 60 visits. They take 30 s, in which a fault would be told.
func quietCommand(ts *testscript.TestScript, _ bool, _ []string) {
	first, _ := visits(ts)
	for count := first; count < first+60; count, _ = visits(ts) {
		if s := readSigns(ts); !s.passes || s.isPageAlarmed() {
			ts.Fatalf("a false alarm: %+v", s)
		}
		time.Sleep(2 * time.Second)
	}

	awaitGreen(ts)
	if messages := ts.ReadFile("messages"); strings.Count(messages, "\n") != 1 {
		ts.Fatalf("messages after the test message:\n%s", messages)
	}
}

// steadyVisitor is a program for scripts:
//
//	steady-visitor URL PAUSE
//
// It asks for a URL of web.example.com forever, and prints the time and the result of each request. It follows no redirect.
func steadyVisitor() {
	pause, _ := time.ParseDuration(os.Args[2])
	client := http.Client{
		Transport: &http.Transport{DisableKeepAlives: true}, Timeout: 5 * time.Second,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}

	for ; ; time.Sleep(pause) {
		began := time.Now().Format(time.RFC3339Nano)
		request, _ := http.NewRequest(http.MethodGet, os.Args[1], nil)
		request.Host = "web.example.com"

		response, err := client.Do(request)
		if err == nil {
			_, err = io.Copy(io.Discard, response.Body)
			response.Body.Close()
		}

		if err != nil {
			fmt.Println(began, err)
		} else {
			fmt.Println(began, response.Status)
		}
	}
}

// moodySite is a program for scripts. It serves port 8080. The path of a request says how it answers, or for / the file mood.
func moodySite() {
	log.Fatal(http.ListenAndServe(":8080", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Connection", "close") // an open connection would outlast a new policy
		saved, _ := os.ReadFile("mood")
		mood := cmp.Or(r.URL.Path[1:], strings.TrimSpace(string(saved)))

		switch status, err := strconv.Atoi(mood); {
		case err == nil:
			w.WriteHeader(status)
		case mood == "hang":
			<-r.Context().Done()
		case mood == "cut":
			fmt.Fprint(w, "<html>")
			_ = http.NewResponseController(w).Flush()
			panic(http.ErrAbortHandler)
		case mood == "abort":
			panic(http.ErrAbortHandler)
		}
	})))
}
