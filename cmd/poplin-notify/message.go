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

// Limits of a message, in bytes. In the full form, the body for a webhook has all events.
const (
	maxTitle = 120
	maxLine  = 600
	maxText  = 2700

	// maxHeadlines keeps the second form within the 1,024 characters of Pushover.
	maxHeadlines = 720
	minHeadline  = 48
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
	// Omitted counts the events that a shortened message leaves out.
	Omitted int `json:"omitted,omitempty"`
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
	current := byUrgency(b.Events)
	lead := current[0]
	body := webhookBody{
		APIVersion: "poplin/v1alpha1", Kind: "Notification", Cluster: b.Cluster, Sender: b.Node, State: lead.State,
		Title: title(b, lead), Dropped: b.Dropped + b.GivenUp,
	}

	events := b.Events
	switch b.Form {
	case tracker.Full:
		body.Text = text(b)
	case tracker.Headlines:
		body.Text, events = headlines(b, current)
	case tracker.Counts:
		summary := counts(current)
		body.Title = line(titled(b, summary), maxTitle)
		body.Text = summary + ". The details were refused. Run poplin status alerts."
		lead.Problem.Subject = ""
		lead.Problem.What = summary
		lead.Problem.Remedy = ""
		lead.Nodes = nil
		events = []tracker.Event{lead}
	}

	body.Omitted = len(b.Events) - len(events)
	for _, e := range events {
		p := e.Problem
		body.Events = append(body.Events, webhookEvent{
			ID: fmt.Sprintf("%08x", e.ID), State: e.State, Code: p.Code, Subject: p.Subject, Nodes: e.Nodes, What: p.What, Remedy: p.Remedy,
			Began: e.Began.UTC().Truncate(time.Second), Ended: e.Ended.UTC().Truncate(time.Second), Flapping: e.Flapping,
		})
	}

	encoded, _ := json.Marshal(body) // never fails: it has only texts, numbers and times of this era
	return targets.Message{
		Title: body.Title, Text: body.Text, Urgent: lead.State == tracker.Firing, JSON: encoded, Recipients: b.Recipients,
		Incidents: incidents(b),
	}
}

// incidents returns the events of a full message one by one.
func incidents(b tracker.Batch) (out []targets.Incident) {
	if b.Form != tracker.Full {
		return nil
	}

	key := func(id record.AlertID) string { return fmt.Sprintf("poplin-%s-%08x", b.Cluster, id) }

	for _, e := range tracker.Latest(b.Events) {
		incident := targets.Incident{IsResolved: e.State == tracker.Resolved, Title: line(titled(b, headline(e)), maxTitle), Text: paragraph(e)}
		if e.State == tracker.Firing || e.State == tracker.Resolved {
			incident.Key = key(e.ID)
		}
		out = append(out, incident)

		for _, id := range e.Replaced {
			incident.Key = key(id)
			out = append(out, incident)
		}
	}
	return out
}

// byUrgency returns the events that are still true. Problems come first, and those of the newest message before older ones.
func byUrgency(events []tracker.Event) []tracker.Event {
	var problems, others []tracker.Event
	for _, e := range tracker.Latest(events) {
		if e.State == tracker.Firing {
			problems = append(problems, e)
		} else {
			others = append(others, e)
		}
	}

	slices.SortStableFunc(problems, func(a, b tracker.Event) int { return cmp.Compare(b.Batch, a.Batch) })
	return append(problems, others...)
}

func titled(b tracker.Batch, what string) string {
	return fmt.Sprintf("[%s] %s", cmp.Or(b.Cluster, "poplin"), what)
}

func title(b tracker.Batch, lead tracker.Event) string {
	out := titled(b, headline(lead))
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

// text returns the text of the full form. It has the events in their order if all fit, and otherwise the urgent ones.
func text(b tracker.Batch) string {
	paragraphs := fit(b.Events, maxText, paragraph)
	if len(paragraphs) < len(b.Events) {
		paragraphs = fit(byUrgency(b.Events), maxText, paragraph)
	}
	return strings.Join(frame(b, paragraphs), "\n\n")
}

// headlines returns a text with one line for each of the first events, and those events without their details.
func headlines(b tracker.Batch, events []tracker.Event) (string, []tracker.Event) {
	width := min(max(maxHeadlines/len(events)-len("Resolved: \n\n"), minHeadline), maxLine/2)
	lines := fit(events, maxHeadlines, func(e tracker.Event) string {
		e.Problem.What = line(e.Problem.What, width) // the names of the nodes must not displace it
		return line(headline(e), maxLine)
	})

	shown := slices.Clone(events[:len(lines)])
	for i := range shown {
		p := &shown[i].Problem
		p.What = line(p.What, width)
		p.Remedy = ""
	}
	return strings.Join(frame(b, lines), "\n"), shown
}

func counts(events []tracker.Event) string {
	n := map[tracker.EventState]int{}
	for _, e := range events {
		n[e.State]++
	}

	switch {
	case n[tracker.Firing] > 0:
		return "Problem: " + schema.Plural(n[tracker.Firing], "new alert")
	case n[tracker.Resolved] > 0:
		return "Resolved: " + schema.Plural(n[tracker.Resolved], "alert")
	}
	return schema.Plural(len(events), "notice")
}

// fit returns the descriptions of as many events as fit into limit bytes, and at least one.
func fit(events []tracker.Event, limit int, describe func(tracker.Event) string) (parts []string) {
	for _, e := range events {
		part := describe(e)
		if limit -= len(part) + 2; limit < 0 && len(parts) > 0 {
			break
		}
		parts = append(parts, part)
	}
	return parts
}

// frame adds to the descriptions of events what is missing, and who sends them.
func frame(b tracker.Batch, descriptions []string) (parts []string) {
	if b.Dropped > 0 {
		parts = append(parts, schema.Plural(b.Dropped, "older event")+" did not fit into the queue.")
	}
	if b.GivenUp > 0 {
		parts = append(parts, "This target has refused "+schema.Plural(b.GivenUp, "older event")+".")
	}

	parts = append(parts, descriptions...)
	if rest := len(b.Events) - len(descriptions); rest > 0 {
		parts = append(parts, fmt.Sprintf("And %d more. `poplin status alerts` shows what is wrong now.", rest))
	}
	return append(parts, line("Sent by "+b.Node+".", maxTitle))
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
func line(s string, n int) string { return targets.Shorten(schema.Printable(s), n) }
