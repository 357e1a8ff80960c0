package targets

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/url"
	"regexp"
	"strings"
)

// parseTeams parses the URL of a workflow, which is a webhook with a card, or of an Office 365 connector.
func parseTeams(u *url.URL) (*Target, error) {
	if u.Scheme == "teams" || strings.HasSuffix(hostOf(u), ".webhook.office.com") {
		return parseConnector(u)
	}

	plain := withScheme(u, strings.TrimPrefix(u.Scheme, "teams+"))
	target := webhook{method: http.MethodPost, url: plain.String(), hasCard: true}.target()
	target.kind = "teams"
	return target, nil
}

// connectorURL matches the URL of an Office 365 connector, up to the end of its last ID.
var connectorURL = regexp.MustCompile(`^https://[-\w]+\.webhook\.office\.com/webhookb2/[-\w]+@[-\w]+/IncomingWebhook(/[^/]+){3}`)

// parseConnector parses teams+https://HOST/webhookb2/… and teams://GROUP@TENANT/ID/OWNER/KEY?host=HOST.
// Both take the options title and color.
func parseConnector(u *url.URL) (*Target, error) {
	path := u.EscapedPath()
	if u.Scheme == "teams" {
		path = "/webhookb2/" + u.User.Username() + "@" + u.Hostname() + "/IncomingWebhook" + path
	}

	address := connectorURL.FindString("https://" + cmp.Or(optionOf(u, "host"), u.Host) + path)
	if _, err := parseQuery(u); err != nil || address == "" || u.Scheme == "teams+http" {
		return nil, errors.New("the URL or one of its options is not valid: use the form teams+https://…, with the URL that Teams shows")
	}

	deliver := func(ctx context.Context, transport http.RoundTripper, m Message) error {
		m.JSON = messageCard(m, optionOf(u, "title"), optionOf(u, "color"))
		return webhook{method: http.MethodPost, url: address}.deliver(ctx, transport, m)
	}
	return &Target{kind: "teams", transport: newTransport(), deliver: deliver}, nil
}

// messageCard returns the body for a connector. Each line is a section, since Teams joins the lines of one text.
func messageCard(m Message, prefix, color string) json.RawMessage {
	var sections []map[string]string
	for line := range strings.SplitSeq(disableMentions(cmp.Or(m.Text, m.Title)), "\n") {
		sections = append(sections, map[string]string{"text": line})
	}

	title := plainTitle(prefix + " " + disableMentions(m.Title))
	card := map[string]any{
		"@type": "MessageCard", "@context": "http://schema.org/extensions",
		"title": title, "summary": title, "markdown": true, "sections": sections,
	}
	if color != "" {
		card["themeColor"] = color
	}

	encoded, _ := json.Marshal(card) // texts cannot fail
	return encoded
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
