package targets

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/nicholas-fedor/shoutrrr/pkg/services/chat/slack"

	"github.com/poplin-net/poplin/cmd/poplin-notify/internal/attempt"
)

const slackAPI = "https://slack.com/api/chat.postMessage"

// slackUserToken matches the token of a user. It has four parts, of which shoutrrr takes the last three for a webhook.
var slackUserToken = regexp.MustCompile(`^xoxp[-:](\d+-\d+-\d+-\w+)$`)

// slackChannel sends to an incoming webhook, or through the API with a token.
type slackChannel struct {
	url           string
	authorization string               // empty for a webhook
	payload       slack.MessagePayload // without a text
}

// slackPayload is a message with all of Slack's formatting switched off.
type slackPayload struct {
	slack.MessagePayload
	Markup      bool   `json:"mrkdwn"`
	Parse       string `json:"parse"`
	LinkNames   bool   `json:"link_names"`
	UnfurlLinks bool   `json:"unfurl_links"`
	UnfurlMedia bool   `json:"unfurl_media"`
}

// slackErrors are the causes that errors may repeat. Any other text of a
// response could contain the URL.
var slackErrors = []string{
	"account_inactive", "action_prohibited", "channel_is_archived", "channel_not_found", "invalid_auth", "invalid_payload",
	"invalid_token", "is_archived", "missing_scope", "no_active_hooks", "no_service", "no_team", "not_authed", "not_in_channel",
	"posting_to_general_channel_denied", "rate_limited", "ratelimited", "restricted_action", "team_disabled", "token_expired",
	"token_revoked", "msg_too_long",
}

func isSlackHost(u *url.URL) bool {
	return hostOf(u) == "hooks.slack.com" || hostOf(u) == "hooks.slack-gov.com"
}

// parseSlackWebhook parses the URL that Slack shows for an incoming webhook.
func parseSlackWebhook(u *url.URL) (*Target, error) {
	if u.Scheme != "https" || strings.Count(strings.Trim(u.Path, "/"), "/") < 3 {
		return nil, errors.New("the URL of a Slack webhook has the form https://hooks.slack.com/services/T…/B…/…")
	}
	return slackChannel{url: u.String()}.target(), nil
}

// parseSlack parses slack://hook:TOKEN@webhook and slack://xoxb:TOKEN@CHANNEL.
func parseSlack(u *url.URL) (*Target, error) {
	if err := checkOptions(u, &slack.Config{}, "botname", "username", "icon", "thread_ts"); err != nil {
		return nil, err
	}

	config, err := slack.CreateConfigFromURL(u)
	if err != nil {
		return nil, errors.New("the Slack token is malformed: use slack://xoxb:TOKEN@CHANNEL, or the https:// URL of an incoming webhook")
	}

	c := slackChannel{url: config.Token.WebhookURL(), payload: slack.MessagePayload{BotName: config.BotName, ThreadTS: config.ThreadTS}}
	c.payload.SetIcon(config.Icon)
	if config.Channel != "webhook" {
		c.payload.Channel = config.Channel
	}

	if config.Token.IsAPIToken() {
		if c.payload.Channel == "" {
			return nil, errors.New("a Slack API token needs a channel, as in slack://xoxb:TOKEN@CHANNEL")
		}
		c.url = slackAPI
		c.authorization = config.Token.Authorization()
	}
	if parts := slackUserToken.FindStringSubmatch(u.User.String()); parts != nil && c.payload.Channel != "" {
		c.url = slackAPI
		c.authorization = "Bearer xoxp-" + parts[1]
	}
	return c.target(), nil
}

func (c slackChannel) target() *Target {
	return &Target{kind: "slack", transport: newTransport(), deliver: c.deliver}
}

func (c slackChannel) deliver(ctx context.Context, transport http.RoundTripper, m Message) error {
	payload := slackPayload{MessagePayload: c.payload, Parse: "none"}
	payload.Text = escapeSlack(strings.TrimSpace(m.Title + "\n" + m.Text))
	body, err := json.Marshal(payload)
	if err != nil {
		return err
	}

	request, err := newJSONRequest(ctx, http.MethodPost, c.url, body)
	if err != nil {
		return err
	}
	if c.authorization != "" {
		request.Header.Set("Authorization", c.authorization)
	}

	response, err := roundTrip(transport, request)
	if err != nil {
		return err
	}
	return checkSlackResponse(response)
}

// checkSlackResponse returns an error unless Slack has accepted the message.
// Webhooks answer with a word. The API answers with JSON, and with the status
// 200 also if it fails.
func checkSlackResponse(response *http.Response) error {
	body, readErr := readBody(response)
	var answer slack.APIResponse
	if json.Unmarshal(body, &answer) != nil {
		word := strings.TrimSpace(string(body))
		answer = slack.APIResponse{Ok: word == "ok", Error: word}
	}

	f := statusFailure(response)
	switch answer.Error {
	case "invalid_payload", "msg_too_long":
		f.Kind = attempt.Refused
	case "rate_limited", "ratelimited":
		f.Kind = attempt.Limited
	}

	switch {
	case slices.Contains(slackErrors, answer.Error):
		f.Cause = fmt.Sprintf("Slack refused the message: %s (HTTP status %d)", answer.Error, response.StatusCode)
		return f
	case !isSuccess(response):
		return f
	case answer.Ok:
		return nil
	case readErr != nil:
		return readErr
	}
	return failure("Slack did not confirm the message")
}

// slackMention matches an @ that starts a word.
var slackMention = regexp.MustCompile(`\B@\b`)

// escapeSlack escapes the three characters with which Slack writes mentions
// and links. It also puts an invisible word joiner into names such as @here,
// so that they do not depend on the setting link_names.
func escapeSlack(s string) string {
	s = strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;").Replace(s)
	return slackMention.ReplaceAllString(s, "@\u2060")
}
