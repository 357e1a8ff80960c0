package targets

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"time"
)

// relay is the HTTP client of a shoutrrr service during one attempt, and keeps the result of its requests.
//
// The errors of the services hide the status and may quote the URL. Some services also retry by themselves.
type relay struct {
	ctx       context.Context // of the attempt; the services would divide its time among their requests
	transport http.RoundTripper
	url       *url.URL // of the target

	err            error // of the last request that failed
	loginErr       error // of a request for a login at Matrix, which each further room would repeat
	isUnauthorized bool
}

// run calls a function of shoutrrr. It passes on neither its error nor its panic, since both may quote the URL.
func (r *relay) run(call func() error) (err error) {
	defer func() {
		if recover() != nil {
			err = cmp.Or(r.err, unconfirmed())
		}
	}()

	r.err = nil
	if call() != nil && r.err == nil {
		return cmp.Or(r.ctx.Err(), unconfirmed()) // a service makes no request once the context has ended
	}
	return r.err
}

func unconfirmed() error {
	return failure("the service did not confirm the message: check the token and the options of the URL")
}

// Do returns only successful responses. Its error has no cause, so that no service retries by itself.
func (r *relay) Do(request *http.Request) (*http.Response, error) {
	// Zulip's service opens an event queue to learn the server's limits. Without an answer, it uses the default limits.
	if r.url.Scheme == "zulip" && request.URL.Path == "/api/v1/register" {
		return nil, errors.ErrUnsupported
	}
	if r.loginErr != nil {
		r.err = r.loginErr
		return nil, errors.New("the login failed")
	}

	response, err := r.forward(request)
	if err == nil {
		err = r.check(response)
	}

	if err != nil {
		r.err = err
		if r.isMatrixLogin(request) {
			r.loginErr = err
		}
		return nil, errors.New("the request failed")
	}
	return response, nil
}

func (r *relay) isMatrixLogin(request *http.Request) bool {
	return r.url.Scheme == "matrix" && strings.HasSuffix(request.URL.Path, "/v3/login")
}

// matrixDevice matches the device ID in a login. shoutrrr derives it from the account, and a login ends the other sessions
// of its device. So one host, or the command test, would log out the others. Without an ID, the server creates a device.
var matrixDevice = regexp.MustCompile(`,"device_id":"\w+"`)

// forward sends a request with the context of the attempt, and corrects its body.
func (r *relay) forward(request *http.Request) (*http.Response, error) {
	var body []byte
	if request.Body != nil {
		body, _ = io.ReadAll(request.Body) // it is in memory
		request.Body.Close()
	}

	switch {
	case r.url.Scheme == "pagerduty":
		body = restorePagerDutyKey(body, r.url)
	case r.isMatrixLogin(request):
		body = matrixDevice.ReplaceAll(body, nil)
	}

	out, err := http.NewRequestWithContext(r.ctx, request.Method, request.URL.String(), bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	out.Header = request.Header.Clone()
	return roundTrip(r.transport, out)
}

// serviceAnswer has the keys of a response that explain a failure.
type serviceAnswer struct {
	DiscordSeconds     float64  `json:"retry_after"`
	MatrixMilliseconds float64  `json:"retry_after_ms"`
	MatrixRooms        []string `json:"joined_rooms"`
	TelegramReason     string   `json:"description"`
	Telegram           struct {
		Seconds float64 `json:"retry_after"`
		NewChat int64   `json:"migrate_to_chat_id"`
	} `json:"parameters"`
}

// telegramCause words the common reasons why Telegram refuses a chat, or returns "".
func (a serviceAnswer) telegramCause() string {
	switch {
	case a.Telegram.NewChat != 0:
		return fmt.Sprintf("the Telegram group has become a supergroup: set chats=%d", a.Telegram.NewChat)
	case strings.Contains(a.TelegramReason, "chat not found"):
		return "the Telegram bot does not know the chat: add the bot to it, and check the option chats"
	case strings.HasPrefix(a.TelegramReason, "Forbidden: bot "):
		return "the Telegram bot may not write to the chat: add the bot to it, or start a conversation with the bot"
	}
	return ""
}

func (a serviceAnswer) retryAfter() time.Duration {
	return pauseOf(max(a.DiscordSeconds, a.MatrixMilliseconds/1000, a.Telegram.Seconds))
}

// check returns an error unless a response means success. It replaces the body by a copy in memory.
func (r *relay) check(response *http.Response) error {
	body, readErr := readBody(response)
	response.Body = io.NopCloser(bytes.NewReader(body))
	r.isUnauthorized = r.isUnauthorized || response.StatusCode == http.StatusUnauthorized

	var answer serviceAnswer
	_ = json.Unmarshal(body, &answer) // other services have other answers

	switch {
	case !isSuccess(response):
		f := statusFailure(response)
		f.RetryAfter = max(f.RetryAfter, answer.retryAfter())
		if r.url.Scheme == "telegram" {
			f.Cause = cmp.Or(answer.telegramCause(), f.Cause)
		}
		return f
	case readErr != nil:
		return readErr
	case strings.HasSuffix(response.Request.URL.Path, "/joined_rooms") && len(answer.MatrixRooms) == 0:
		return failure("the Matrix user is in no room: invite it, and name the room in the option rooms")
	}
	return nil
}
