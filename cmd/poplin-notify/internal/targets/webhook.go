package targets

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/nicholas-fedor/shoutrrr/pkg/services/specialized/generic"
	"golang.org/x/net/http/httpguts"
)

// webhook sends the JSON form of a message.
type webhook struct {
	method, url       string
	header            http.Header
	extra             map[string]string // constant keys of the body
	titleKey, textKey string            // further keys for the title and the text, or empty
	hasCard           bool              // the body is also a message for a workflow of Teams
	skipsVerification bool              // of the TLS certificate
}

// parseGeneric parses shoutrrr's form of a webhook, whose query also has
// headers (@Name=value), keys of the body ($key=value) and options.
func parseGeneric(u *url.URL) (*Target, error) {
	query, err := parseQuery(u)
	if err != nil {
		return nil, err
	}
	if isSlackHost(u) {
		return nil, errors.New("a generic webhook could mention people in Slack: use the URL as Slack shows it, with https://")
	}

	config, address, err := genericConfig(u)
	if err != nil {
		return nil, err
	}

	w := webhook{method: strings.ToUpper(config.RequestMethod), url: address.String(), skipsVerification: config.SkipTLSVerify}
	switch {
	case !slices.Contains([]string{http.MethodPost, http.MethodPut, http.MethodPatch}, w.method):
		return nil, errors.New("the option method must be POST, PUT or PATCH")
	case config.Template != "" && !strings.EqualFold(config.Template, generic.JSONTemplate):
		return nil, errors.New("the option template can only be json")
	case config.Title != "":
		return nil, errors.New("the option title is not supported: each message has its own")
	}

	if query.Has("titlekey") {
		w.titleKey = config.TitleKey
	}
	if query.Has("messagekey") || config.Template != "" {
		w.textKey = config.MessageKey
	}
	if err := w.addCustomValues(query, cmp.Or(config.ContentType, "application/json")); err != nil {
		return nil, err
	}
	return w.target(), nil
}

// genericConfig returns the options of u, and the URL of the receiver. Only keys in lower case are options. shoutrrr would
// also take a key such as Title, which belongs to the receiver.
func genericConfig(u *url.URL) (*generic.Config, *url.URL, error) {
	options := u.Query()
	forwarded := url.Values{}
	for key, values := range options {
		if key != strings.ToLower(key) && key[0] != '@' && key[0] != '$' {
			forwarded[key] = values
			delete(options, key)
		}
	}

	var service generic.Service
	if service.Initialize(withQuery(u, options), nil) != nil {
		return nil, nil, errors.New("an option of the URL has an invalid value: disabletls and skiptlsverify take yes or no")
	}
	config := service.Config
	config.DisableTLS = config.DisableTLS || u.Scheme == "generic+http"

	address := config.WebhookURL()
	maps.Copy(forwarded, address.Query())
	return config, withQuery(address, forwarded), nil
}

// addCustomValues sets the headers and the constant keys, which shoutrrr
// removes from the URL but does not export.
func (w *webhook) addCustomValues(query url.Values, contentType string) error {
	w.header = http.Header{"Content-Type": {contentType}}
	w.extra = map[string]string{}
	for key, values := range query {
		if name, ok := strings.CutPrefix(key, "@"); ok {
			w.header[http.CanonicalHeaderKey(name)] = values
		}
		if name, ok := strings.CutPrefix(key, "$"); ok && name != "" {
			w.extra[name] = values[0]
		}
	}

	for name, values := range w.header {
		if !httpguts.ValidHeaderFieldName(name) || !httpguts.ValidHeaderFieldValue(strings.Join(values, "")) {
			return errors.New("a header in the URL has an invalid name or value: write it as @Name=value")
		}
	}
	return nil
}

func (w webhook) target() *Target {
	transport := newTransport()
	transport.TLSClientConfig = &tls.Config{InsecureSkipVerify: w.skipsVerification}
	return &Target{kind: "webhook", transport: transport, deliver: w.deliver}
}

func (w webhook) deliver(ctx context.Context, transport http.RoundTripper, m Message) error {
	body, err := w.body(m)
	if err != nil {
		return err
	}

	request, err := newJSONRequest(ctx, w.method, w.url, body)
	if err != nil {
		return err
	}
	maps.Copy(request.Header, w.header)
	request.Host = w.header.Get("Host")
	return exchange(transport, request)
}

// body returns the JSON of m with the keys that the URL adds. These never
// replace a key of m.
func (w webhook) body(m Message) ([]byte, error) {
	var object map[string]json.RawMessage
	if json.Unmarshal(m.JSON, &object) != nil || object == nil {
		return nil, failure("the message is not a JSON object")
	}

	added := map[string]string{w.titleKey: m.Title, w.textKey: m.Text}
	delete(added, "")
	maps.Copy(added, w.extra)
	if w.hasCard {
		added["type"] = "message"
		object["attachments"] = cardAttachments(m)
	}
	if len(added) == 0 {
		return m.JSON, nil
	}

	for key, value := range added {
		if _, taken := object[key]; !taken {
			object[key], _ = json.Marshal(value) // a string cannot fail
		}
	}
	return json.Marshal(object)
}
