package targets

import (
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"
)

// The secret parts of all URLs in these tests contain the word SECRET.
const (
	slackHookURL  = "https://hooks.slack.com/services/T00000000/B00000000/SECRETSECRETSECRETSECRET"
	slackTokenURL = "slack://xoxb:000000000-000000000-SECRETSECRETSECRETSECRET@C0123"
	mailURL       = "smtp://SECRET:SECRET@host.invalid/?from=SECRET@a.invalid&to=SECRET@b.invalid"
)

var example = Message{
	Title:  "beta failed",
	Text:   "No answer.\nCheck it.",
	Urgent: true,
	JSON:   []byte(`{"title":"beta failed","text":"No answer.\nCheck it."}`),
}

// awkwardTitles maps titles to what a reader must see.
var awkwardTitles = map[string]string{
	"a\r\nBcc: x@b.invalid\r\n\r\nb": "a Bcc: x@b.invalid b",
	"=?UTF-8?Q?a=0Ab?=":              "=?UTF-8?Q?a=0Ab?=",
	"Grüße \x1b[2J\x00\u202e":        "Grüße \uFFFD[2J\uFFFD\uFFFD",
	strings.Repeat("é", 1000):        strings.Repeat("é", 123) + "…",
	strings.Repeat("x", 2000):        strings.Repeat("x", 247) + "…",
}

var validURLs = map[string]string{
	"https://host.invalid/SECRET":                    "webhook",
	"HTTP://[::1]:8080":                              "webhook",
	"https://hooks.slack.com.invalid/SECRET":         "webhook",
	"generic://host.invalid/SECRET?@A=SECRET":        "webhook",
	"generic+https://host.invalid/?template=json":    "webhook",
	"ntfy://ntfy.sh/SECRET":                          "ntfy",
	"https://ntfy.sh/SECRET":                         "ntfy",
	"ntfy://host.invalid/prefix/SECRET?Priority=max": "ntfy",
	slackHookURL: "slack",
	"https://HOOKS.slack.com.:443/services/T/B/SECRET": "slack",
	slackTokenURL + "?botname=poplin":                  "slack",
	mailURL:                                            "mail",
	mailURL + ",ann+ops@b.invalid&clienthost=auto":     "mail",
}

var invalidURLs = map[string]string{
	"":                                     "empty",
	"SECRET":                               "not a URL",
	"discord://SECRET":                     "discord://TOKEN@WEBHOOK_ID",
	"discord://SECRET@1/raw":               "remove /raw",
	"discord://SECRET@1?SECRET=1":          "options",
	"telegram://1:SECRET@telegram":         "chats=CHAT_ID",
	"matrix://:SECRET@h/?rooms=,":          "use the form matrix://",
	"gotify://h/SECRET":                    "use the form gotify://",
	"smtp+SECRET://h":                      "unknown kind",
	"mqtt://SECRET/topic":                  "unknown kind",
	"xmpp://SECRET":                        "unknown kind",
	"twilio://SECRET":                      "unknown kind",
	"teams://SECRET":                       "use the form teams+https",
	"smtps://SECRET":                       "write smtp://",
	"SECRET://SECRET":                      "unknown kind",
	"https:///SECRET":                      "no host",
	"https://host.invalid/SECRET\n":        "control character",
	"https://host.invalid/SECRET%zz":       "malformed",
	"https://host.invalid:70000/SECRET":    "between 1 and 65535",
	"smtp://ann:SECRET/x@host.invalid":     "percent-encode",
	"smtp://ann:1#SECRET@host.invalid":     "%23",
	"generic://h/?@A%20SECRET=1":           "header",
	"generic://h/?@A=SECRET%0A":            "header",
	"generic://h/?@A=SECRET;b":             "malformed",
	"generic://h/?method=SECRET":           "method",
	"generic://h/?template=SECRET":         "template",
	"generic://h/?title=SECRET":            "title",
	"generic://h/?disabletls=SECRET":       "disabletls",
	"generic+" + slackHookURL:              "as Slack shows it",
	"ntfy://SECRET":                        "needs a topic",
	"ntfy://dummy@dummy.com":               "needs a topic",
	"ntfy://h/SECRET!":                     "needs a topic",
	"ntfy://h/t?SECRET=1":                  "unknown option",
	"ntfy://h/t?markdown=yes":              "unknown option",
	"ntfy://h/t?priority=SECRET":           "priority has an invalid value",
	"ntfy://h/t?scheme=SECRET":             "http or https",
	"ntfy://h/t?tags=SECRET%0A":            "control character",
	"https://hooks.slack.com/SECRET":       "has the form",
	"slack://xoxb:SECRET@C0123":            "token is malformed",
	"slack://dummy@dummy.com":              "token is malformed",
	"smtp://h/?to=SECRET@b.invalid":        "needs a sender and a recipient",
	"smtp://dummy@dummy.com":               "needs a sender and a recipient",
	"smtp://h/?from=SECRET&to=a@b":         "option from",
	"smtp://h/?from=a@b&to=a@b&auth=plain": "needs a user",
	mailURL + ",SECRET":                    "recipient 2",
	mailURL + "%0D%0ADATA":                 "recipient 1",
	mailURL + "&to=SECRET@c.invalid":       "more than once",
	mailURL + "&fromname=SECRET%0A":        "control character",
	mailURL + "&clienthost=SECRET%0A":      "clienthost",
	mailURL + "&tokenurl=SECRET":           "unknown option",
	mailURL + "&usehtml=yes":               "unknown option",
	mailURL + "&encryption=SECRET":         "encryption has an invalid value",

	"pagerduty:///" + hexKey + "?title=SECRET":            "title is not supported",
	mailURL + "&encryption=none&requirestarttls=yes":      "both require",
	strings.Replace(slackTokenURL, "C0123", "webhook", 1): "needs a channel",
}

func TestParse(t *testing.T) {
	for url, kind := range validURLs {
		target := mustParse(t, url)
		equal(t, kind, target.Kind())
		if printed := fmt.Sprintf("%v %+v %#v", target, target, *target); strings.Contains(printed, "SECRET") {
			t.Errorf("printing the target shows its URL: %s", printed)
		}
	}

	for url, want := range invalidURLs {
		t.Run(url, func(t *testing.T) {
			_, err := Parse(url)
			wantError(t, err, want)
		})
	}
}

func FuzzParse(f *testing.F) {
	for url := range validURLs {
		f.Add(url)
	}
	for url := range invalidURLs {
		f.Add(url)
	}
	for _, url := range serviceURLs {
		f.Add(url)
	}
	f.Fuzz(func(t *testing.T, url string) {
		if _, err := Parse(url); err != nil {
			wantError(t, err, "")
		}
	})
}

func mustParse(t *testing.T, url string) *Target {
	t.Helper()
	target, err := Parse(url)
	if err != nil {
		t.Fatalf("%s: %v", url, err)
	}
	return target
}

func mustSend(t *testing.T, target *Target, m Message) {
	t.Helper()
	if err := target.Send(t.Context(), m); err != nil {
		t.Fatal(err)
	}
}

// wantError checks that err names a cause, and that neither it nor an error
// that it wraps contains a secret.
func wantError(t *testing.T, err error, cause string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), cause) {
		t.Errorf("got the error %v, want one with %q", err, cause)
	}
	for ; err != nil; err = errors.Unwrap(err) {
		if strings.Contains(strings.ToUpper(err.Error()), "SECRET") {
			t.Errorf("the error shows a secret: %v", err)
		}
	}
}

// closedPort returns an address on which nothing listens. A connection holds
// the port, so that no other program gets it.
func closedPort(t *testing.T) string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })

	conn, err := net.Dial("tcp", listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return conn.LocalAddr().String()
}
