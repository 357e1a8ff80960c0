package targets

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"strings"

	"github.com/nicholas-fedor/shoutrrr/pkg/services/push/ntfy"
	"golang.org/x/net/http/httpguts"

	"github.com/poplin-net/poplin/cmd/poplin-notify/internal/attempt"
)

// ntfyPath matches a path that ends in a topic. A server behind a proxy may
// have a prefix.
var ntfyPath = regexp.MustCompile(`(^|/)[-_A-Za-z0-9]{1,64}$`)

// parseNtfy parses ntfy://[USER:PASSWORD@]HOST/TOPIC. It allows no option that
// makes the server interpret the text.
func parseNtfy(u *url.URL) (*Target, error) {
	given := ntfy.Config{Priority: ntfy.PriorityHigh}
	err := checkOptions(u, &given, "scheme", "priority", "tags", "click", "icon", "email", "cache", "firebase",
		"disabletls", "disabletlsverification")
	if err != nil {
		return nil, err
	}

	var service ntfy.Service
	if service.Initialize(u, nil) != nil || !ntfyPath.MatchString(service.Config.Topic) {
		return nil, errors.New("the URL needs a topic of up to 64 letters, digits, - and _, as in ntfy://ntfy.sh/TOPIC")
	}
	config := *service.Config
	config.Priority = given.Priority
	if config.Scheme != "http" && config.Scheme != "https" {
		return nil, errors.New("the option scheme must be http or https")
	}
	if !httpguts.ValidHeaderFieldValue(strings.Join(config.Tags, "") + config.Click + config.Icon + config.Email) {
		return nil, errors.New("an option of the URL contains a control character")
	}

	transport := newTransport()
	transport.TLSClientConfig = &tls.Config{InsecureSkipVerify: config.DisableTLSVerification}
	return &Target{kind: "ntfy", transport: transport, deliver: ntfyTopic(config).deliver}, nil
}

// ntfyTopic is a topic with its options. Its priority is that of urgent
// messages.
type ntfyTopic ntfy.Config

func (c ntfyTopic) deliver(ctx context.Context, transport http.RoundTripper, m Message) error {
	config := ntfy.Config(c)
	config.Title = encodeHeader(m.Title, " ")
	if !m.Urgent {
		config.Priority = min(config.Priority, ntfy.PriorityDefault)
	}

	service := ntfy.Service{Config: &config}
	service.SetLogger(nil) // discards
	service.SetHTTPClient(&http.Client{Transport: roundTripFunc(func(request *http.Request) (*http.Response, error) {
		// shoutrrr knows no context, and reads a response of any size.
		if err := exchange(transport, request.Clone(ctx)); err != nil {
			return nil, err
		}
		return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(strings.NewReader("{}"))}, nil
	})})

	// ntfy shows the word "triggered" for an empty text.
	err := service.Send(cmp.Or(m.Text, m.Title), nil)

	// Mails have a much smaller quota, beyond which ntfy refuses the whole message.
	if f := attempt.FailureOf(err); f.Kind == attempt.Limited && f.RetryAfter == 0 && config.Email != "" {
		c.Email = ""
		return c.deliver(ctx, transport, m)
	}
	return err
}

// roundTripFunc is a function as an http.RoundTripper.
type roundTripFunc func(*http.Request) (*http.Response, error)

func (f roundTripFunc) RoundTrip(request *http.Request) (*http.Response, error) { return f(request) }
