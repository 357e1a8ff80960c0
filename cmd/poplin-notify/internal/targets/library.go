package targets

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log"
	"net/http"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/nicholas-fedor/shoutrrr/pkg/services/chat/discord"
	"github.com/nicholas-fedor/shoutrrr/pkg/services/chat/matrix"
	"github.com/nicholas-fedor/shoutrrr/pkg/services/chat/signal"
	"github.com/nicholas-fedor/shoutrrr/pkg/services/chat/telegram"
	"github.com/nicholas-fedor/shoutrrr/pkg/services/push/ifttt"
	"github.com/nicholas-fedor/shoutrrr/pkg/services/push/pushbullet"
	"github.com/nicholas-fedor/shoutrrr/pkg/types"

	"github.com/poplin-net/poplin/cmd/poplin-notify/internal/attempt"
)

// urlForms are shown in place of shoutrrr's errors about a URL, which quote it.
var urlForms = map[string]string{
	"bark":       "bark://:DEVICE_KEY@HOST",
	"discord":    "discord://TOKEN@WEBHOOK_ID",
	"googlechat": "googlechat://chat.googleapis.com/v1/spaces/SPACE/messages?key=KEY&token=TOKEN",
	"gotify":     "gotify://HOST/TOKEN",
	"ifttt":      "ifttt://KEY/?events=EVENT",
	"join":       "join://:KEY@join/?devices=DEVICE",
	"lark":       "lark://open.larksuite.com/TOKEN",
	"matrix":     "matrix://:TOKEN@HOST/?rooms=!ID:SERVER",
	"mattermost": "mattermost://HOST/TOKEN",
	"notifiarr":  "notifiarr://KEY",
	"opsgenie":   "opsgenie://api.opsgenie.com/KEY",
	"pagerduty":  "pagerduty://events.pagerduty.com/KEY",
	"pushbullet": "pushbullet://TOKEN/DEVICE",
	"pushover":   "pushover://:TOKEN@USER_KEY",
	"rocketchat": "rocketchat://HOST/TOKEN_A/TOKEN_B",
	"signal":     "signal://HOST:PORT/SENDER/RECIPIENT",
	"telegram":   "telegram://BOT_ID:TOKEN@telegram?chats=CHAT_ID",
	"wecom":      "wecom://KEY",
	"zulip":      "zulip://BOT%40DOMAIN:KEY@HOST/?stream=STREAM&topic=TOPIC",
}

// titled are the services that show the parameter title. The others get the title as the first line.
var titled = []string{"bark", "discord", "gotify", "join", "lark", "opsgenie", "pushbullet", "pushover", "telegram"}

// libraryTarget sends through one of shoutrrr's services.
type libraryTarget struct {
	kind string
	url  *url.URL

	mu sync.Mutex
	// service is created by the first attempt, and kept: it holds the session of Matrix, where each login adds a device.
	service service
	// reported are the incidents that the service has taken of a message that then failed.
	reported []Incident
}

// parseLibrary parses the URL of a service for which this package has no sender of its own.
func parseLibrary(u *url.URL) (*Target, error) {
	kind := u.Scheme
	if services[kind] == nil {
		return nil, errors.New("unknown kind of URL: its scheme must be https, http, " + strings.Join(librarySchemes(), ", "))
	}
	if _, err := parseQuery(u); err != nil {
		return nil, err
	}

	// Many services check their URL only when they send. It is valid if a dry run gets as far as a request.
	isValid := false
	dry := &libraryTarget{kind: kind, url: u}
	_ = dry.deliver(context.Background(), roundTripFunc(func(*http.Request) (*http.Response, error) {
		isValid = true
		return nil, errors.ErrUnsupported
	}), Message{Title: "title", Text: "text"})

	if !isValid {
		return nil, fmt.Errorf("the URL or one of its options is not valid: use the form %s", cmp.Or(urlForms[kind], kind+"://…"))
	}

	if s, isDiscord := dry.service.(*discord.Service); isDiscord && s.Config.JSON {
		return nil, errors.New("messages are text: remove /raw and the option json from the URL")
	}
	if kind == "pagerduty" && optionOf(u, "title") != "" {
		return nil, errors.New("the option title is not supported: each incident has its own")
	}

	transport := newTransport()
	transport.TLSClientConfig = &tls.Config{InsecureSkipVerify: skipsVerification(u)}
	return &Target{kind: kind, transport: transport, deliver: (&libraryTarget{kind: kind, url: u}).deliver}, nil
}

// newLogger returns the target of logger://, which writes messages to standard error.
func newLogger() *Target {
	logger := log.New(os.Stderr, "", 0)
	return &Target{kind: "logger", deliver: func(_ context.Context, _ http.RoundTripper, m Message) error {
		logger.Print(m.Title + "\n" + m.Text)
		return nil
	}}
}

func (l *libraryTarget) deliver(ctx context.Context, transport http.RoundTripper, m Message) error {
	l.mu.Lock()
	defer l.mu.Unlock()

	r := &relay{ctx: ctx, transport: transport, url: l.url}
	if l.service == nil {
		if err := r.run(l.initialize); err != nil {
			return err
		}
	}
	l.service.SetHTTPClient(r)

	if len(m.Incidents) > 0 && (l.kind == "pagerduty" || l.kind == "opsgenie") {
		return l.reportIncidents(r, m.Incidents)
	}

	text, params := l.format(m)
	err := sendToEach(recipientsOf(l.service), m, func() error {
		return explain(ctx, r.run(func() error { return l.service.SendContext(ctx, text, &params) }))
	})
	if r.isUnauthorized {
		l.service = nil // the next attempt logs in again
	}
	return err
}

func (l *libraryTarget) initialize() error {
	service, err := newService(l.url)
	if err == nil {
		l.service = service
	}
	return err
}

// mention matches the start of a mention in any of the chats, such as @all, @**all**, <@123> and <users/all>.
var mention = regexp.MustCompile(`(\B@)(\S)|(<)(!|users/|at[ >])`)

// disableMentions puts an invisible word joiner into each mention.
func disableMentions(s string) string { return mention.ReplaceAllString(s, "$1$3\u2060$2$4") }

// format returns the arguments of the service's SendContext.
func (l *libraryTarget) format(m Message) (text string, params types.Params) {
	title := disableMentions(m.Title)
	text = disableMentions(m.Text)

	params = types.Params{}
	if slices.Contains(titled, l.kind) {
		params.SetTitle(plainTitle(l.url.Query().Get("title") + " " + title))
	} else {
		text = title + "\n\n" + text
	}

	switch {
	case l.kind == "discord":
		params["splitlines"] = "no" // or ten lines are one request
		if m.Urgent {
			params["color"] = cmp.Or(l.url.Query().Get("color"), "0xd60510")
		}
	case l.kind == "telegram":
		params["parsemode"] = "None" // the only mode in which shoutrrr escapes the text
	case l.kind == "wecom":
		text = Shorten(text, 2048) // shoutrrr refuses more
	case l.kind == "pagerduty" && !m.Urgent:
		params["severity"] = "info"
	case l.kind == "opsgenie" && !m.Urgent:
		params["priority"] = "P5"
	}
	return cmp.Or(text, title), params
}

// recipientsOf returns the list of a service whose recipients can fail one by one, or nil.
func recipientsOf(service types.Service) *[]string {
	switch s := service.(type) {
	case *telegram.Service:
		return &s.Config.Chats
	case *matrix.Service:
		return &s.Config.Rooms
	case *signal.Service:
		return &s.Config.Recipients
	case *ifttt.Service:
		return &s.Config.Events
	case *pushbullet.Service:
		return &s.Config.Targets
	}
	return nil
}

// sendToEach calls send with the list narrowed to one recipient at a time. With the whole list, the error would not tell
// which recipients were missed, so one deleted chat would make the others get every retry.
func sendToEach(list *[]string, m Message, send func() error) error {
	if list == nil || len(*list) < 2 {
		return send()
	}

	all := *list
	defer func() { *list = all }()

	var missed []int
	var last error
	wanted := m.recipientsAmong(len(all))
	for _, i := range wanted {
		*list = all[i : i+1]
		if err := send(); err != nil {
			missed = append(missed, i)
			if attempt.FailureOf(last).Kind != attempt.Limited {
				last = err
			}
		}
	}

	if len(missed) == len(wanted) {
		return last
	}
	return partial(missed, last)
}
