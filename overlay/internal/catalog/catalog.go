// Package catalog declares each problem that Poplin reports. Package record takes the severities from here, and
// docs/reference/problems.md and `poplin explain problem` take the texts.
//
// After a change, run `go test ./cmd/poplin/internal/health/problems/manual -update` to write the page.
package catalog

import (
	"maps"
	"slices"
	"sync"
)

// Problem declares one code.
type Problem struct {
	Code  string
	Level Level
	// Shared says that each node finds such problems by itself. It learns the others from the node that has them.
	Shared bool
	// Causes are the codes that explain this one while they are critical. If they include the code itself,
	// its first problem stands for all.
	Causes []string

	// Meaning and Remedy are sentences in Markdown, with links relative to the folder docs. The remedy is
	// general: the producer of a problem gives one with the names and commands for its subject.
	Meaning string
	Remedy  string

	// Topic is the section of docs/reference/problems.md. Lookup sets it from the list that has the declaration.
	Topic string
}

// Level is the severity of a code, and whether it alerts.
type Level int

// The levels.
const (
	Warning  Level = iota
	Serious        // a warning that is an alert
	Critical       // always an alert
	Either         // the producer sets Critical, under a condition that the meaning describes
	Summary        // critical, but no alert, because it sums up alerts
)

// The causes that several problems have.
var (
	removal    = []string{"node-unlisted"}
	noGossip   = []string{"node-unlisted", "gossip-source", "gossip-not-started", "gossip-key-unusable"}
	noUDP      = []string{"node-unlisted", "gossip-source", "relay-unreachable", "relay-drops"}
	hostFaults = []string{
		"node-unlisted", "node-key-differs", "firewall-drops", "routing-rule", "underlay-down", "underlay-in-vrf", "kernel-module-missing",
	}
)

// topics has all declarations, by the title of their section.
var topics = map[string][]Problem{
	"Compose projects":          projectProblems,
	"Documents and updates":     documentProblems,
	"HTTP routes":               routeProblems,
	"Notifications":             notificationProblems,
	"Other nodes":               nodeProblems,
	"Pods and containers":       podProblems,
	"Removed nodes and clients": revocationProblems,
	"Services and DNS":          serviceProblems,
	"The host":                  hostProblems,
}

// byCode is built at its first use, because most commands need no problem.
var byCode = sync.OnceValue(func() map[string]Problem {
	index := map[string]Problem{}
	for title, problems := range topics {
		for _, p := range problems {
			p.Topic = title
			index[p.Code] = p
		}
	}
	return index
})

// Lookup returns the declaration of a code. It returns the zero Problem for an unknown code, such as one of another release.
func Lookup(code string) Problem { return byCode()[code] }

// Codes returns all codes, sorted.
func Codes() []string { return slices.Sorted(maps.Keys(byCode())) }
