package targets

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"net/http"
	"net/url"
	"path"
	"regexp"
	"strconv"
	"strings"

	"github.com/nicholas-fedor/shoutrrr/pkg/format"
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
	scheme := optionOf(u, "scheme")
	if scheme != "" && scheme != "http" && scheme != "https" {
		return nil, errors.New("the option scheme must be http or https")
	}

	config := ntfy.Config{Priority: ntfy.PriorityHigh, Cache: true, Firebase: true}
	err := checkOptions(u, &config, "scheme", "priority", "tags", "click", "icon", "email", "cache", "firebase",
		"disabletls", "disabletlsverification", "skiptlsverify")
	if err != nil {
		return nil, err
	}
	if !ntfyPath.MatchString(u.Path) {
		return nil, errors.New("the URL needs a topic of up to 64 letters, digits, - and _, as in ntfy://ntfy.sh/TOPIC")
	}

	config.Host = u.Host
	config.Topic = path.Base(u.Path)
	config.Username = u.User.Username()
	config.Password, _ = u.User.Password()

	// Either option switches TLS off. In shoutrrr, the last one that is set overrides the other.
	isPlain := scheme == "http" || isYes(optionOf(u, "disabletls"))
	resolver := format.NewPropKeyResolver(&config)
	_ = resolver.Set("disabletls", strconv.FormatBool(isPlain)) // the key and the value are valid

	if !httpguts.ValidHeaderFieldValue(strings.Join(config.Tags, "") + config.Click + config.Icon + config.Email) {
		return nil, errors.New("an option of the URL contains a control character")
	}

	transport := newTransport()
	transport.TLSClientConfig = &tls.Config{InsecureSkipVerify: skipsVerification(u)}
	topic := ntfyTopic{config: config, path: "/" + strings.TrimLeft(u.Path, "/")}
	return &Target{kind: "ntfy", transport: transport, deliver: topic.deliver}, nil
}

// ntfyTopic is a topic with its options.
type ntfyTopic struct {
	config ntfy.Config // its priority is that of urgent messages
	// path includes the prefix. Given a prefix, shoutrrr would post JSON to the prefix itself, which a proxy may not forward.
	path string
}

func (c ntfyTopic) deliver(ctx context.Context, transport http.RoundTripper, m Message) error {
	config := c.config
	config.Title = encodeHeader(m.Title, " ")
	if !m.Urgent {
		config.Priority = min(config.Priority, ntfy.PriorityDefault)
	}

	service := ntfy.Service{Config: &config}
	service.SetLogger(nil) // discards

	// The status alone tells the result, and shoutrrr's error may quote the URL.
	err := unconfirmed()
	service.SetHTTPClient(&http.Client{Transport: roundTripFunc(func(request *http.Request) (*http.Response, error) {
		request = request.Clone(ctx)
		request.URL.Path = c.path
		err = exchange(transport, request)
		return nil, errors.ErrUnsupported
	})})

	// ntfy shows the word "triggered" for an empty text.
	_ = service.SendContext(ctx, cmp.Or(m.Text, m.Title), nil)

	// Mails have a much smaller quota, beyond which ntfy refuses the whole message.
	if f := attempt.FailureOf(err); f.Kind == attempt.Limited && f.RetryAfter == 0 && config.Email != "" {
		c.config.Email = ""
		return c.deliver(ctx, transport, m)
	}
	return err
}

// roundTripFunc is a function as an http.RoundTripper.
type roundTripFunc func(*http.Request) (*http.Response, error)

func (f roundTripFunc) RoundTrip(request *http.Request) (*http.Response, error) { return f(request) }
