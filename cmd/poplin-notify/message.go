package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/notify"
	"github.com/poplin-net/poplin/cmd/poplin-notify/internal/targets"
	"github.com/poplin-net/poplin/cmd/poplin-notify/internal/tracker"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
)

// Limits of a message, in bytes. The body for a webhook has all events.
const (
	maxTitle = 120
	maxLine  = 600
	maxText  = 2700
)

// webhookBody is the JSON form of a message. Keys are only ever added.
type webhookBody struct {
	APIVersion string `json:"apiVersion"`
	Kind       string `json:"kind"`
	Cluster    string `json:"cluster"`
	Sender     string `json:"sender"`
	// State is that of the event in the title.
	State   tracker.EventState `json:"state"`
	Title   string             `json:"title"`
	Text    string             `json:"text"`
	Events  []webhookEvent     `json:"events"`
	Dropped int                `json:"dropped,omitempty"`
}

type webhookEvent struct {
	ID       string             `json:"id"`
	State    tracker.EventState `json:"state"`
	Code     record.ProblemCode `json:"code,omitempty"`
	Subject  string             `json:"subject,omitempty"`
	Nodes    []string           `json:"nodes,omitempty"`
	What     string             `json:"what"`
	Remedy   string             `json:"remedy,omitempty"`
	Began    time.Time          `json:"began"`
	Ended    time.Time          `json:"ended,omitzero"`
	Flapping bool               `json:"flapping,omitempty"`
}

// compose returns the message for at least one event.
func compose(b tracker.Batch) targets.Message {
	lead := leadOf(b.Events)
	body := webhookBody{
		APIVersion: "poplin/v1alpha1", Kind: "Notification", Cluster: b.Cluster, Sender: b.Node, State: lead.State,
		Title: title(b, lead), Text: text(b), Dropped: b.Dropped,
	}
	for _, e := range b.Events {
		p := e.Problem
		body.Events = append(body.Events, webhookEvent{
			ID: fmt.Sprintf("%08x", e.ID), State: e.State, Code: p.Code, Subject: p.Subject, Nodes: e.Nodes, What: p.What, Remedy: p.Remedy,
			Began: e.Began.UTC().Truncate(time.Second), Ended: e.Ended.UTC().Truncate(time.Second), Flapping: e.Flapping,
		})
	}

	encoded, _ := json.Marshal(body) // never fails: it has only texts, numbers and times of this era
	return targets.Message{Title: body.Title, Text: body.Text, Urgent: lead.State == tracker.Firing, JSON: encoded}
}

// leadOf returns the event for the title: the first problem that has not ended, or else the first event that is still true.
func leadOf(events []tracker.Event) tracker.Event {
	var current []tracker.Event
	for i, e := range events {
		if !slices.ContainsFunc(events[i+1:], func(later tracker.Event) bool { return later.ID == e.ID }) {
			current = append(current, e)
		}
	}

	i := slices.IndexFunc(current, func(e tracker.Event) bool { return e.State == tracker.Firing })
	return current[max(i, 0)]
}

func title(b tracker.Batch, lead tracker.Event) string {
	out := fmt.Sprintf("[%s] %s", cmp.Or(b.Cluster, "poplin"), headline(lead))
	if len(b.Events) == 1 {
		return line(out, maxTitle)
	}
	return line(out, maxTitle-len(" (and 500 more)")) + fmt.Sprintf(" (and %d more)", len(b.Events)-1)
}

func headline(e tracker.Event) string {
	what := notify.Describe(e.Problem, e.Nodes)
	switch e.State {
	case tracker.Firing:
		return "Problem: " + what
	case tracker.Resolved:
		return "Resolved: " + what
	}
	return what
}

func text(b tracker.Batch) string {
	var paragraphs []string
	if b.Dropped > 0 {
		paragraphs = append(paragraphs, schema.Plural(b.Dropped, "older event")+" did not fit into the queue.")
	}

	size := 0
	for i, e := range b.Events {
		p := paragraph(e)
		if size += len(p) + 2; size > maxText && i > 0 {
			paragraphs = append(paragraphs, fmt.Sprintf("And %d more. `poplin status alerts` shows what is wrong now.", len(b.Events)-i))
			break
		}
		paragraphs = append(paragraphs, p)
	}

	return strings.Join(append(paragraphs, line("Sent by "+b.Node+".", maxTitle)), "\n\n")
}

func paragraph(e tracker.Event) string {
	const layout = "2006-01-02 15:04:05 UTC"
	lines := []string{line(headline(e), maxLine)}

	switch e.State {
	case tracker.Firing:
		lines = append(lines, line("Remedy: "+e.Problem.Remedy, maxLine), "Since "+e.Began.UTC().Format(layout))
		if e.Flapping {
			lines = append(lines, "It keeps coming back. The next message follows when it has stayed away for ten minutes.")
		}
	case tracker.Resolved:
		lines = append(lines, fmt.Sprintf("Ended %s, after %s", e.Ended.UTC().Format(layout), max(e.Ended.Sub(e.Began), 0).Round(time.Second)))
	}
	return strings.Join(lines, "\n")
}

// line returns a text of others as one printable line of at most n bytes.
func line(s string, n int) string {
	const ellipsis = "…"
	if s = schema.Printable(s); len(s) <= n {
		return s
	}
	return strings.ToValidUTF8(s[:n-len(ellipsis)], "") + ellipsis
}
