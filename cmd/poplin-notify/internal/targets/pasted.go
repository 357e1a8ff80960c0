package targets

import (
	"context"
	"net/http"
	"net/url"
	"regexp"
	"strings"
)

var (
	discordHost = regexp.MustCompile(`^((www|ptb|canary)\.)?discord(app)?\.com$`)
	// discordPath does not match the suffix /slack, with which Discord takes the JSON of a webhook.
	discordPath  = regexp.MustCompile(`^/api(?:/v\d+)?/webhooks/(\w+)/([-\w.]+)/?$`)
	workflowHost = regexp.MustCompile(`\.(logic\.azure|api\.powerplatform)\.(com|us)$`)
)

// parsePlain returns the target of an HTTP URL. It knows the URLs that services show to their users; all others are webhooks.
func parsePlain(u *url.URL) (*Target, error) {
	host := hostOf(u)
	switch {
	case isSlackHost(u):
		return parseSlackWebhook(u)
	case host == "ntfy.sh":
		return parseNtfy(withScheme(u, "ntfy"))
	case host == "chat.googleapis.com" && u.Query().Get("key") != "" && u.Query().Get("token") != "":
		return parseLibrary(withScheme(u, "googlechat"))
	case discordHost.MatchString(host) && discordPath.MatchString(u.Path):
		parts := discordPath.FindStringSubmatch(u.Path)
		query := url.Values{"thread_id": u.Query()["thread_id"]}
		return parseLibrary(&url.URL{Scheme: "discord", Host: parts[1], User: url.User(parts[2]), RawQuery: query.Encode()})
	}

	target := webhook{method: http.MethodPost, url: u.String(), hasCard: workflowHost.MatchString(host)}.target()
	if advice := adviceFor(u); advice != "" {
		// An error of Parse would stop a notifier that has this URL in its settings, with all of its other targets.
		target.deliver = func(context.Context, http.RoundTripper, Message) error {
			return failure("this URL takes no messages: " + advice)
		}
	}
	return target, nil
}

// adviceFor says what to use in place of a chat's URL that is no webhook. It returns "" for other URLs.
func adviceFor(u *url.URL) string {
	switch host := hostOf(u); {
	case host == "discord.gg", discordHost.MatchString(host) && !strings.HasPrefix(u.Path, "/api/"):
		return "copy the URL of a webhook from the integrations of the Discord channel"
	case host == "t.me", host == "web.telegram.org", host == "api.telegram.org" && !u.Query().Has("chat_id"):
		return "use " + urlForms["telegram"]
	case host == "teams.microsoft.com", host == "teams.cloud.microsoft":
		return "add a workflow for webhooks to the Teams channel, and copy its URL"
	case host == "app.slack.com", strings.HasSuffix(host, ".slack.com") && strings.HasPrefix(u.Path, "/archives/"):
		return "use the URL of an incoming webhook, https://hooks.slack.com/services/…"
	}
	return ""
}

func withScheme(u *url.URL, scheme string) *url.URL {
	changed := *u
	changed.Scheme = scheme
	return &changed
}
