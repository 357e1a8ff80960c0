package targets

import (
	"encoding/json"
	"net/http"
	"net/url"
	"strings"
)

// parseTeams parses teams+https://…. shoutrrr knows only the connectors of Office 365, so a workflow is a webhook with a card.
func parseTeams(u *url.URL) (*Target, error) {
	if strings.HasSuffix(hostOf(u), ".webhook.office.com") {
		return parseLibrary(u)
	}

	plain := withScheme(u, strings.TrimPrefix(u.Scheme, "teams+"))
	target := webhook{method: http.MethodPost, url: plain.String(), hasCard: true}.target()
	target.kind = "teams"
	return target, nil
}

type cardAttachment struct {
	ContentType string       `json:"contentType"`
	Content     adaptiveCard `json:"content"`
}

type adaptiveCard struct {
	Type    string      `json:"type"`
	Version string      `json:"version"`
	Body    []cardBlock `json:"body"`
}

type cardBlock struct {
	Type    string    `json:"type"`
	Inlines []textRun `json:"inlines"`
}

// textRun is a text that Teams does not read as Markdown.
type textRun struct {
	Type   string `json:"type"`
	Text   string `json:"text"`
	Weight string `json:"weight,omitempty"`
	Color  string `json:"color,omitempty"`
}

// cardAttachments returns the value of the key attachments, from which Teams' stock workflow posts its cards.
func cardAttachments(m Message) json.RawMessage {
	runs := []textRun{{Type: "TextRun", Text: m.Title, Weight: "Bolder"}}
	if m.Urgent {
		runs[0].Color = "Attention"
	}
	for line := range strings.SplitSeq(m.Text, "\n") {
		if line != "" {
			runs = append(runs, textRun{Type: "TextRun", Text: line})
		}
	}

	card := adaptiveCard{Type: "AdaptiveCard", Version: "1.2"}
	for _, run := range runs {
		card.Body = append(card.Body, cardBlock{Type: "RichTextBlock", Inlines: []textRun{run}})
	}

	encoded, _ := json.Marshal([]cardAttachment{{"application/vnd.microsoft.card.adaptive", card}}) // texts cannot fail
	return encoded
}
