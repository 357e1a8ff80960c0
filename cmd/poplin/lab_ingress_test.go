package main

import (
	"regexp"
	"strings"

	"github.com/rogpeppe/go-internal/testscript"
)

// routedCommand is the command
//
//	routed ADDRESS FILE
//
// Each line of FILE is a host, a path, and what the client gets for them from ADDRESS: the name of a pod, or a status.
func routedCommand(ts *testscript.TestScript, _ bool, args []string) {
	if len(args) != 2 {
		ts.Fatalf("usage: routed ADDRESS FILE")
	}

	for line := range strings.Lines(ts.ReadFile(args[1])) {
		fields := strings.Fields(line)
		if len(fields) == 0 || fields[0] == "#" {
			continue
		}
		host, path, want := fields[0], fields[1], fields[2]

		url := "http://" + args[0] + path
		place, command, _ := parseLabExec([]string{
			"lab", "exec", "client", "--", "curl", "-sSm30", "-H", "Host: " + host, "-w", `\nstatus %{http_code}`, url,
		})

		got, errText, err := run(ts, place, command...)
		if err != nil || !regexp.MustCompile(`^\w+/`+want+` |status `+want+`$`).MatchString(got) {
			ts.Fatalf("%s%s: got %q, want %s\n%s", host, path, got, want, errText)
		}
	}
}
