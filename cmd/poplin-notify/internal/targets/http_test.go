package targets

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"log"
	"mime"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/google/go-cmp/cmp"
)

// received is a request as a mock server saw it.
type received struct {
	*http.Request
	body string
}

// newReceiver starts a server that records requests and gives one answer. It
// returns its host and port.
func newReceiver(t *testing.T, status int, answer string) (string, <-chan received) {
	requests := make(chan received, 10)
	return serve(t, func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		requests <- received{r, string(body)}
		w.WriteHeader(status)
		io.WriteString(w, answer)
	}), requests
}

func serve(t *testing.T, handler http.HandlerFunc) string {
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	return server.Listener.Addr().String()
}

// viaMock returns a target whose requests go to a mock server, whatever their URL.
func viaMock(t *testing.T, url, mock string) *Target {
	target := mustParse(t, url)
	dial := func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, mock)
	}
	target.transport = &http.Transport{DialContext: dial, DialTLSContext: dial, DisableKeepAlives: true}
	return target
}

// httpSenders returns a function for each way to send a request to a mock server.
func httpSenders(t *testing.T, mock string) map[string]func(context.Context) error {
	send := func(target *Target) func(context.Context) error {
		return func(ctx context.Context) error { return target.Send(ctx, example) }
	}
	return map[string]func(context.Context) error{
		"webhook":   send(mustParse(t, "http://SECRET:SECRET@"+mock+"/SECRET?SECRET=SECRET")),
		"generic":   send(mustParse(t, "generic+http://"+mock+"/SECRET?@Authorization=SECRET")),
		"ntfy":      send(mustParse(t, "ntfy://SECRET:SECRET@"+mock+"/SECRET?scheme=http")),
		"slack":     send(viaMock(t, slackHookURL, mock)),
		"slack API": send(viaMock(t, slackTokenURL, mock)),
		"heartbeat": func(ctx context.Context) error { return Ping(ctx, "http://"+mock+"/SECRET") },
	}
}

func TestWebhook(t *testing.T) {
	mock, requests := newReceiver(t, http.StatusNoContent, "")
	mustSend(t, mustParse(t, "http://ann:p%40ss@"+mock+"/a%2Fb?title=x&sig=a%2Bb;c"), example)

	r := <-requests
	user, password, _ := r.BasicAuth()
	equal(t, []string{"POST", "/a%2Fb?title=x&sig=a%2Bb;c", "application/json", "ann", "p@ss", string(example.JSON)},
		[]string{r.Method, r.RequestURI, r.Header.Get("Content-Type"), user, password, r.body})
}

func TestGenericWebhook(t *testing.T) {
	mock, requests := newReceiver(t, http.StatusOK, "")
	const query = "@X-API-Key=k&@authorization=Bearer+t&$room=ops&$title=ignored&messagekey=content&method=put&id=7"
	for _, url := range []string{"generic+http://" + mock + "/in?" + query, "generic://" + mock + "/in?disabletls=yes&" + query} {
		mustSend(t, mustParse(t, url), example)

		r := <-requests
		equal(t, []string{"PUT", "/in?id=7", "k", "Bearer t", "application/json"},
			[]string{r.Method, r.RequestURI, r.Header.Get("X-Api-Key"), r.Header.Get("Authorization"), r.Header.Get("Content-Type")})
		equal(t, `{"content":"No answer.\nCheck it.","room":"ops","text":"No answer.\nCheck it.","title":"beta failed"}`, r.body)
	}

	wantError(t, mustParse(t, "http://"+mock).Send(t.Context(), Message{}), "not a JSON object")
}

func TestHeartbeat(t *testing.T) {
	mock, requests := newReceiver(t, http.StatusOK, "OK")
	if err := Ping(t.Context(), "http://"+mock+"/ping/1?status=up"); err != nil {
		t.Fatal(err)
	}
	r := <-requests
	equal(t, "GET /ping/1?status=up", r.Method+" "+r.RequestURI)

	wantError(t, CheckHeartbeat("ntfy://host.invalid/SECRET"), "must start with https://")
	wantError(t, Ping(t.Context(), "SECRET"), "not a URL")
}

func TestNtfy(t *testing.T) {
	mock, requests := newReceiver(t, http.StatusOK, "{}")
	mustSend(t, mustParse(t, "ntfy://:tk_1@"+mock+"/ops?scheme=http&tags=a,b"), example)

	r := <-requests
	_, token, _ := r.BasicAuth()
	equal(t, []string{"POST", "/ops", "beta failed", "a,b", "tk_1", example.Text},
		[]string{r.Method, r.RequestURI, r.Header.Get("Title"), r.Header.Get("Tags"), token, r.body})

	for option, want := range map[string]string{"": "High Default", "&priority=5": "Max Default", "&priority=low": "Low Low"} {
		target := mustParse(t, "ntfy://"+mock+"/ops?disabletls=yes"+option)
		mustSend(t, target, Message{Title: "failed", Urgent: true})
		mustSend(t, target, Message{Title: "recovered"})
		equal(t, want, (<-requests).Header.Get("Priority")+" "+(<-requests).Header.Get("Priority"))
	}
}

func TestNtfyKeepsText(t *testing.T) {
	mock, requests := newReceiver(t, http.StatusOK, "{}")
	target := viaMock(t, "https://ntfy.sh/ops", mock)
	for title, want := range awkwardTitles {
		mustSend(t, target, Message{Title: title, Text: "**{{.x}}**\xff\x1b" + strings.Repeat("é", 3000)})

		r := <-requests
		got, _ := new(mime.WordDecoder).DecodeHeader(r.Header.Get("Title"))
		equal(t, want, got)
		equal(t, "text/plain; charset=utf-8", r.Header.Get("Content-Type"))
		equal(t, "", r.Header.Get("Bcc")+r.Header.Get("Markdown")+r.Header.Get("Template")+r.URL.RawQuery)
		if !strings.HasPrefix(r.body, "**{{.x}}**\uFFFD\uFFFDé") || !utf8.ValidString(r.body) || len(r.body) > 4096 {
			t.Errorf("ntfy would not show this as text: %q", r.body)
		}
	}
}

func TestSlack(t *testing.T) {
	const hook = "hooks.slack.com/services/T00000000/B00000000/SECRETSECRETSECRETSECRET"
	const userToken = "1111111111-2222222222-3333333333-SECRETSECRETSECRETSECRETSECRET12"
	for _, c := range []struct{ url, answer, wantURL, wantAuthorization, wantChannel string }{
		{slackHookURL, "ok", hook, "", ""},
		{"slack://hook:T00000000-B00000000-SECRETSECRETSECRETSECRET@webhook", "ok", hook, "", ""},
		{slackTokenURL, `{"ok":true}`, "slack.com/api/chat.postMessage",
			"Bearer xoxb-000000000-000000000-SECRETSECRETSECRETSECRET", `"channel":"C0123",`},
		{"slack://xoxp:" + userToken + "@C0123", `{"ok":true}`, "slack.com/api/chat.postMessage",
			"Bearer xoxp-" + userToken, `"channel":"C0123",`},
	} {
		mock, requests := newReceiver(t, http.StatusOK, c.answer)
		mustSend(t, viaMock(t, c.url, mock), Message{Title: "<!channel> @here", Text: "<@U1> <http://x|y> *a* &lt; a@b (@ann)"})

		r := <-requests
		equal(t, []string{c.wantURL, c.wantAuthorization}, []string{r.Host + r.RequestURI, r.Header.Get("Authorization")})
		want := `{"text":"&lt;!channel&gt; @\u2060here\n&lt;@\u2060U1&gt; &lt;http://x|y&gt; *a* &amp;lt; a@b (@\u2060ann)",` +
			c.wantChannel + `"mrkdwn":false,"parse":"none","link_names":false,"unfurl_links":false,"unfurl_media":false}`
		equal(t, decode(t, want), decode(t, r.body))
	}
}

// decode returns the values of a JSON object in a form that can be compared.
func decode(t *testing.T, text string) map[string]string {
	var object map[string]json.RawMessage
	if err := json.Unmarshal([]byte(text), &object); err != nil {
		t.Fatal(err)
	}

	out := map[string]string{}
	for key, raw := range object {
		value := string(raw)
		_ = json.Unmarshal(raw, &value) // other types than strings stay as they are
		out[key] = value
	}
	return out
}

func TestSlackRefuses(t *testing.T) {
	for _, c := range []struct {
		status       int
		answer, want string
	}{
		{404, "no_service", "no_service (HTTP status 404)"},
		{200, `{"ok":false,"error":"not_in_channel"}`, "not_in_channel"},
		{200, `{"ok":false,"error":"SECRET"}`, "did not confirm"},
		{200, "<html>SECRET", "did not confirm"},
		{500, "ok", "HTTP status 500"},
	} {
		mock, _ := newReceiver(t, c.status, c.answer)
		wantError(t, viaMock(t, slackTokenURL, mock).Send(t.Context(), example), c.want)
	}
}

func TestHTTPFailures(t *testing.T) {
	elsewhere, redirected := newReceiver(t, http.StatusOK, "ok")
	raw := func(answer string) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			io.Copy(io.Discard, r.Body)
			conn, _, _ := http.NewResponseController(w).Hijack()
			io.WriteString(conn, answer)
			conn.Close()
		}
	}

	for want, mock := range map[string]string{
		"HTTP status 403 Forbidden":  serve(t, raw("HTTP/1.1 403 SECRET\r\n\r\nSECRET")),
		"redirects are not followed": serve(t, raw("HTTP/1.1 307 x\r\nLocation: http://"+elsewhere+"/SECRET\r\n\r\n")),
		"is not valid":               serve(t, raw("SECRET SECRET\r\n\r\n")),
		"closed the connection":      serve(t, raw("")),
		"connection refused":         closedPort(t),
	} {
		for name, send := range httpSenders(t, mock) {
			t.Run(want+"/"+name, func(t *testing.T) { wantError(t, send(t.Context()), want) })
		}
	}
	equal(t, 0, len(redirected))
}

func TestEndlessResponse(t *testing.T) {
	mock := serve(t, func(w http.ResponseWriter, _ *http.Request) {
		for err := error(nil); err == nil; {
			_, err = w.Write(make([]byte, 4096))
		}
	})
	for name, send := range httpSenders(t, mock) {
		if err := send(t.Context()); strings.HasPrefix(name, "slack") {
			wantError(t, err, "did not confirm")
		} else if err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestHangingServer(t *testing.T) {
	arrived := make(chan struct{}, 100)
	mock := serve(t, func(_ http.ResponseWriter, r *http.Request) {
		io.Copy(io.Discard, r.Body)
		arrived <- struct{}{}
		<-r.Context().Done() // the server's cleanup waits until the client has closed the connection
	})

	for name, send := range httpSenders(t, mock) {
		ctx, cancel := context.WithCancel(t.Context())
		go func() {
			<-arrived
			cancel()
		}()
		if err := send(ctx); !errors.Is(err, context.Canceled) {
			t.Errorf("%s: got %v after the context was cancelled", name, err)
		}
	}

	for _, send := range httpSenders(t, mock) {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Millisecond)
		wantError(t, send(ctx), "timeout")
		cancel()
	}
}

func TestTLSFailures(t *testing.T) {
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.StartTLS()
	defer server.Close()
	secure := server.Listener.Addr().String()
	plain, _ := newReceiver(t, http.StatusOK, "")

	for _, scheme := range []string{"https", "generic", "ntfy"} {
		wantError(t, mustParse(t, scheme+"://"+secure+"/SECRET").Send(t.Context(), example), "TLS: the certificate is signed by an unknown")
		wantError(t, mustParse(t, scheme+"://"+plain+"/SECRET").Send(t.Context(), example), "does not speak TLS")
	}
	mustSend(t, mustParse(t, "ntfy://"+secure+"/ops?disabletlsverification=yes"), example)
}

func TestSkipTLSVerify(t *testing.T) {
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusTeapot)
	}))
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.StartTLS()
	defer server.Close()

	for _, form := range []string{
		"bark://:SECRET@HOST?skiptlsverify=", "generic://HOST?skiptlsverify=", "matrix://:SECRET@HOST?SkipTLSVerify=",
		"gotify://HOST/ASECRETSECRET12?skiptlsverify=", "gotify://HOST/ASECRETSECRET12?insecureskipverify=",
		"mattermost://HOST/SECRET?skiptlsverify=", "ntfy://HOST/SECRET?skiptlsverify=", "rocketchat://HOST/A/SECRET?skiptlsverify=",
		"signal://HOST/+1/+2?skiptlsverify=", "telegram://1:SECRET@telegram?chats=1&apiurl=https://HOST&skiptlsverify=",
		"zulip://bot:SECRET@HOST?stream=ops&skiptlsverify=",
	} {
		url := strings.Replace(form, "HOST", server.Listener.Addr().String(), 1)
		wantError(t, mustParse(t, url+"yes").Send(t.Context(), example), "HTTP status 418")
		wantError(t, mustParse(t, url+"no").Send(t.Context(), example), "TLS: the certificate")
	}
}

func TestDNSFailure(t *testing.T) {
	for _, url := range []string{"https://SECRET.invalid/SECRET", "ntfy://SECRET.invalid/SECRET"} {
		target := mustParse(t, url)
		target.transport = &http.Transport{DialContext: func(context.Context, string, string) (net.Conn, error) {
			return nil, &net.OpError{Op: "dial", Err: &net.DNSError{Name: "SECRET.invalid", IsNotFound: true}}
		}}
		wantError(t, target.Send(t.Context(), example), "DNS: the host name does not exist")
	}
}

func equal[T any](t *testing.T, want, got T) {
	t.Helper()
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("-want +got:\n%s", diff)
	}
}
