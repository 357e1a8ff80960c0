package targets

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"
)

// libraryLock guards http.DefaultTransport. Nothing but shoutrrr uses that in this program.
var libraryLock sync.Mutex

// relay makes the requests of a shoutrrr service during one attempt, and keeps their result.
//
// The services take no context, follow redirects, and hide the status. Telegram's even reports success without a
// connection. Most of them can only use http.DefaultTransport, so the relay takes that place while a service's code
// runs. It leaves the place while it waits for the network, so a slow target delays no other.
type relay struct {
	ctx       context.Context
	transport http.RoundTripper
	url       *url.URL // of the target

	replaced       http.RoundTripper
	err            error // of the last request that failed
	isUnauthorized bool
}

func (r *relay) enter() {
	libraryLock.Lock()
	r.replaced = http.DefaultTransport
	http.DefaultTransport = r
}

func (r *relay) leave() {
	http.DefaultTransport = r.replaced
	libraryLock.Unlock()
}

// run calls a function of shoutrrr. It passes on neither its error nor its panic, since both may quote the URL.
func (r *relay) run(call func() error) (err error) {
	r.enter()
	defer r.leave()
	defer func() {
		if recover() != nil {
			err = cmp.Or(r.err, unconfirmed())
		}
	}()

	r.err = nil
	if call() != nil && r.err == nil {
		return unconfirmed()
	}
	return r.err
}

func unconfirmed() error {
	return failure("the service did not confirm the message: check the token and the options of the URL")
}

// RoundTrip returns only successful responses. Its error has no cause, so that no service retries by itself.
func (r *relay) RoundTrip(request *http.Request) (*http.Response, error) {
	r.leave()
	defer r.enter()

	response, err := r.forward(request)
	if err == nil {
		err = r.check(response)
	}

	if err != nil {
		r.err = err
		return nil, errors.New("the request failed")
	}
	return response, nil
}

// forward sends a request with the context of the attempt, and corrects known faults of the services.
func (r *relay) forward(request *http.Request) (*http.Response, error) {
	var body []byte
	if request.Body != nil {
		body, _ = io.ReadAll(request.Body) // it is in memory
		request.Body.Close()
	}

	to := *request.URL
	if r.url.Scheme == "zulip" {
		to.Host = r.url.Host // with the port
	}
	if r.url.Scheme == "matrix" && string(body) == "null" {
		body = []byte("{}") // joining a room takes an object
	}

	send := func(method string, to *url.URL) (*http.Response, error) {
		out, err := http.NewRequestWithContext(r.ctx, method, to.String(), bytes.NewReader(body))
		if err != nil {
			return nil, err
		}
		out.Header = request.Header.Clone()
		if r.url.Scheme == "gotify" {
			restoreGotifyToken(out, r.url)
		}
		return roundTrip(r.transport, out)
	}

	response, err := send(request.Method, &to)
	if err != nil {
		return nil, err
	}

	// shoutrrr posts a Matrix message, but the specification only demands PUT with a transaction ID.
	isUnknown := response.StatusCode == http.StatusNotFound || response.StatusCode == http.StatusMethodNotAllowed
	if isUnknown && strings.HasSuffix(to.Path, "/send/m.room.message") {
		response.Body.Close()
		return send(http.MethodPut, to.JoinPath(rand.Text()))
	}
	return response, nil
}

// serviceAnswer has the keys of a response that shoutrrr ignores.
type serviceAnswer struct {
	DiscordSeconds     float64  `json:"retry_after"`
	MatrixMilliseconds float64  `json:"retry_after_ms"`
	MatrixRooms        []string `json:"joined_rooms"`
	TelegramOK         bool     `json:"ok"`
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
	case r.url.Scheme == "telegram" && !answer.TelegramOK:
		return unconfirmed()
	case strings.HasSuffix(response.Request.URL.Path, "/joined_rooms") && len(answer.MatrixRooms) == 0:
		return failure("the Matrix user is in no room: invite it, and name the room in the option rooms")
	}
	return nil
}
