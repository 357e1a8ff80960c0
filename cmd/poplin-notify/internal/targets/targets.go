// Package targets delivers one message to one URL: a webhook, a mail server,
// or one of the services of shoutrrr that use HTTP.
//
// URLs are secrets. Libraries and servers repeat them in their errors, so this
// package passes on no such text: it writes each error itself.
//
// The URL formats are those of shoutrrr, which also sends to most services.
// Webhooks, Slack and mail use its settings with net/http and net/smtp: its
// webhooks cannot have nested JSON, its Slack messages are always markup, and its
// mailer does not report which recipients to try again. The sender for Teams uses
// no part of it.
//
// Before you upgrade shoutrrr, compare the requests for each form of URL. An error
// of Parse stops a notifier with all of its targets, so a URL that works must stay valid.
package targets

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"
	"unicode"

	"github.com/nicholas-fedor/shoutrrr/pkg/format"
	"github.com/nicholas-fedor/shoutrrr/pkg/types"

	"github.com/poplin-net/poplin/cmd/poplin-notify/internal/attempt"
)

// timeout limits one attempt, from the DNS query to the end of the response.
const timeout = 15 * time.Second

// Message is one notification. Its title and text may contain what other
// people wrote: targets show them as plain text.
type Message struct {
	Title  string          // one line
	Text   string          // plain text, several lines, at most about 3,000 bytes
	Urgent bool            // a problem; not a recovery, notice or test
	JSON   json.RawMessage // an object: the whole body for a webhook. It has "title" and "text" too

	// Incidents has the same events one by one, for services that keep an incident for each alert. It may be empty.
	Incidents []Incident

	// Recipients are the Missed of an earlier attempt, or empty for all.
	Recipients []int
}

// recipientsAmong returns the indexes of those that get m, in a list of n recipients.
func (m Message) recipientsAmong(n int) (indexes []int) {
	isForAll := len(m.Recipients) == 0 || slices.Max(m.Recipients) >= n // the URL has changed
	for i := range n {
		if isForAll || slices.Contains(m.Recipients, i) {
			indexes = append(indexes, i)
		}
	}
	return indexes
}

// Target is a receiver of messages. It is safe for concurrent use, and
// printing it shows no part of its URL.
type Target struct {
	kind      string
	transport http.RoundTripper // nil if it does not use HTTP
	deliver   func(context.Context, http.RoundTripper, Message) error
}

// Parse checks the URL of a target, without using the network.
func Parse(text string) (*Target, error) {
	u, err := parseURL(text)
	if err != nil {
		return nil, err
	}

	switch u.Scheme {
	case "http", "https":
		return parsePlain(u)
	case "generic", "generic+http", "generic+https":
		return parseGeneric(u)
	case "ntfy":
		return parseNtfy(u)
	case "slack":
		return parseSlack(u)
	case "smtps":
		return nil, errors.New("write smtp:// instead of smtps://: port 465 uses TLS, and others with the option encryption=ImplicitTLS")
	case "smtp":
		return parseMail(u)
	case "teams", "teams+http", "teams+https":
		return parseTeams(u)
	case "logger":
		return newLogger(), nil
	}
	return parseLibrary(u)
}

// Kind returns "webhook", "mail", or the scheme of another service, such as "ntfy".
func (t *Target) Kind() string { return t.kind }

// Send makes one attempt to deliver m. It returns when ctx ends, or after 15
// seconds at most. Unless ctx was cancelled, an error is an *attempt.Failure.
func (t *Target) Send(ctx context.Context, m Message) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	var isConnected atomic.Bool
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { isConnected.Store(true) }})

	m.Title = plainTitle(m.Title)
	m.Text = plainText(m.Text)
	cause := t.deliver(ctx, t.transport, m)

	isUnreachable := !isConnected.Load()
	if t.transport == nil {
		operation, found := errors.AsType[*net.OpError](cause)
		isUnreachable = found && operation.Op == "dial"
	}

	err := explain(ctx, cause)
	if f, found := errors.AsType[*attempt.Failure](err); found && isUnreachable {
		f.Kind = attempt.Unreachable
	}
	return err
}

// CheckHeartbeat checks a URL for Ping, without using the network.
func CheckHeartbeat(text string) error {
	u, err := parseURL(text)
	if err != nil {
		return err
	}
	if u.Scheme != "http" && u.Scheme != "https" {
		return errors.New("a heartbeat URL must start with https:// or http://")
	}
	return nil
}

// Ping requests a heartbeat URL with GET, within the limits of Send.
func Ping(ctx context.Context, url string) error {
	if err := CheckHeartbeat(url); err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err == nil {
		err = exchange(newTransport(), request)
	}
	return explain(ctx, err)
}

// parseURL makes the checks that all kinds of URL share.
func parseURL(text string) (*url.URL, error) {
	switch {
	case text == "":
		return nil, errors.New("the URL is empty")
	case strings.ContainsFunc(text, func(r rune) bool { return unicode.IsSpace(r) || unicode.IsControl(r) }):
		return nil, errors.New("the URL contains a space or a control character: write a space as %20")
	case strings.Contains(text, "#"):
		return nil, errors.New("the URL contains #, which would cut it off: write it as %23")
	case !strings.Contains(text, "://"):
		return nil, errors.New("not a URL: it must start with a scheme, such as https://")
	}

	u, err := url.Parse(text)
	if err != nil {
		return nil, errors.New("the URL is malformed: check its host and port, and percent-encode all but a-z, A-Z and 0-9 in a password")
	}
	if u.Hostname() == "" && u.Scheme != "logger" && u.Scheme != "pagerduty" {
		return nil, errors.New("the URL has no host")
	}
	if port, err := strconv.ParseUint(u.Port(), 10, 16); u.Port() != "" && (err != nil || port == 0) {
		return nil, errors.New("the port of the URL must be between 1 and 65535")
	}
	return u, nil
}

// hostOf returns the host name of u in its canonical form.
func hostOf(u *url.URL) string { return strings.TrimSuffix(strings.ToLower(u.Hostname()), ".") }

// parseQuery returns the query of u. Unlike u.Query, it drops nothing silently.
func parseQuery(u *url.URL) (url.Values, error) {
	query, err := url.ParseQuery(u.RawQuery)
	if err != nil {
		return nil, errors.New("the options of the URL are malformed: separate them with &, and write % as %25 and ; as %3B")
	}
	return query, nil
}

// optionOf returns the first value of an option of u, or "". Like shoutrrr, it ignores the case of the key.
func optionOf(u *url.URL, name string) string {
	query := u.Query()
	for _, key := range slices.Sorted(maps.Keys(query)) {
		if strings.EqualFold(key, name) {
			return query.Get(key)
		}
	}
	return ""
}

// hasOption reports whether u has an option, even an empty one. It ignores the case of the key.
func hasOption(u *url.URL, name string) bool {
	return slices.ContainsFunc(slices.Collect(maps.Keys(u.Query())), func(key string) bool { return strings.EqualFold(key, name) })
}

// withQuery returns a copy of u with another query.
func withQuery(u *url.URL, query url.Values) *url.URL {
	changed := *u
	changed.RawQuery = query.Encode()
	return &changed
}

// checkOptions checks that the query of u has only the given options, each at
// most once, and that config accepts their values. It changes config.
func checkOptions(u *url.URL, config types.ServiceConfig, options ...string) error {
	query, err := parseQuery(u)
	if err != nil {
		return err
	}

	resolver := format.NewPropKeyResolver(config)
	for key, values := range query {
		key = strings.ToLower(key)
		switch {
		case !slices.Contains(options, key):
			return fmt.Errorf("the URL has an unknown option: %s:// takes %s", u.Scheme, strings.Join(options, ", "))
		case len(values) > 1:
			return fmt.Errorf("the option %s is given more than once", key)
		case resolver.Set(key, values[0]) != nil:
			return fmt.Errorf("the option %s has an invalid value", key)
		}
	}
	return nil
}
