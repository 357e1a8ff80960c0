package targets

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin-notify/internal/attempt"
)

const (
	someUUID = "00000000-0000-4000-8000-000000000000"
	// hexKey stands where a key cannot contain the word SECRET.
	hexKey = "5ec2e75ec2e75ec2e75ec2e75ec2e700"
)

// serviceURLs has a URL for each scheme that uses HTTP. Tests must send to them with viaMock.
var serviceURLs = map[string]string{
	"bark":       "bark://:SECRET@host.invalid",
	"discord":    "discord://SECRET@123",
	"generic":    "generic://host.invalid/SECRET",
	"googlechat": "googlechat://host.invalid/v1/spaces/S/messages?key=SECRET&token=SECRET",
	"gotify":     "gotify://host.invalid/ASECRETSECRET12",
	"hangouts":   "hangouts://host.invalid/v1/spaces/S/messages?key=SECRET&token=SECRET",
	"ifttt":      "ifttt://SECRET/?events=alert",
	"join":       "join://:SECRET@join/?devices=phone",
	"lark":       "lark://open.larksuite.com/SECRET?secret=SECRET",
	"matrix":     "matrix://bot:SECRET@host.invalid/?rooms=!r:host.invalid",
	"mattermost": "mattermost://host.invalid/SECRET",
	"notifiarr":  "notifiarr://SECRET",
	"ntfy":       "ntfy://host.invalid/SECRET",
	"opsgenie":   "opsgenie://host.invalid/SECRET",
	"pagerduty":  "pagerduty:///" + hexKey,
	"pushbullet": "pushbullet://SECRETSECRETSECRETSECRETSECRET1234/phone",
	"pushover":   "pushover://:SECRET@SECRET",
	"rocketchat": "rocketchat://host.invalid/SECRET/SECRET",
	"signal":     "signal://ann:SECRET@host.invalid:8080/+15550100/+15550101",
	"slack":      slackTokenURL,
	"teams":      "teams://" + someUUID + "@" + someUUID + "/" + hexKey + "/" + someUUID + "/SECRET?host=a.webhook.office.com",
	"telegram":   "telegram://123:SECRET@telegram?chats=1",
	"wecom":      "wecom://SECRET",
	"zulip":      "zulip://bot%40host.invalid:SECRET@host.invalid:8443/?stream=ops&topic=alerts",
}

// success is an answer that satisfies all services but Bark and Pushbullet.
const success = `{"ok":true,"flows":[{"type":"m.login.password"}],"access_token":"SECRET","room_id":"!r:host.invalid",` +
	`"success":true,"status":1}`

func TestAllSchemesAreTested(t *testing.T) {
	tested := append(slices.Collect(maps.Keys(serviceURLs)), "logger", "smtp")
	slices.Sort(tested)
	equal(t, librarySchemes(), tested)
}

func TestEveryServiceDelivers(t *testing.T) {
	for scheme, url := range serviceURLs {
		t.Run(scheme, func(t *testing.T) {
			text := "TheText" + strings.Repeat("\nOne line of many.\n", 150)
			answer := success
			switch scheme {
			case "bark":
				answer = `{"code":200}`
			case "pushbullet":
				answer = fmt.Sprintf(`{"type":"note","active":true,"title":"TheTitle","body":%q}`, text)
			}
			mock, requests := newReceiver(t, http.StatusOK, answer)
			target := viaMock(t, url, mock)

			for _, isUrgent := range []bool{true, false} {
				mustSend(t, target, Message{Title: "TheTitle", Text: text, Urgent: isUrgent, JSON: []byte(`{"a":"TheTitle TheText"}`)})

				var last received
				for len(requests) > 0 {
					last = <-requests
				}
				got := fmt.Sprint(last.RequestURI, last.Header, last.body)
				if !strings.Contains(got, "TheTitle") || !strings.Contains(got, "TheText") {
					t.Errorf("the request lacks the title or the text: %s", got)
				}
				if scheme == "zulip" {
					equal(t, "host.invalid:8443", last.Host)
				}
			}
		})
	}
}

func TestLogger(t *testing.T) {
	file, err := os.Create(filepath.Join(t.TempDir(), "stderr"))
	equal(t, nil, err)
	defer file.Close()
	defer func(stderr *os.File) { os.Stderr = stderr }(os.Stderr)
	os.Stderr = file

	mustSend(t, mustParse(t, "logger://"), example)
	got, _ := os.ReadFile(file.Name())
	equal(t, "beta failed\nNo answer.\nCheck it.\n", string(got))
}

func TestEveryServiceFailsWithoutSecrets(t *testing.T) {
	for status, want := range map[int]attempt.Kind{
		307: attempt.Failed, 400: attempt.Refused, 401: attempt.Failed, 413: attempt.Refused, 429: attempt.Limited, 503: attempt.Failed,
	} {
		var requests atomic.Int32
		mock := serve(t, func(w http.ResponseWriter, _ *http.Request) {
			requests.Add(1)
			w.Header().Set("Retry-After", "90")
			w.Header().Set("Location", "/SECRET")
			http.Error(w, `{"error":"SECRET","description":"SECRET"}`, status)
		})

		for scheme, url := range serviceURLs {
			t.Run(fmt.Sprint(scheme, status), func(t *testing.T) {
				err := viaMock(t, url, mock).Send(t.Context(), example)
				wantError(t, err, fmt.Sprint("HTTP status ", status))
				equal(t, attempt.Failure{Cause: fmt.Sprint(err), Kind: want, RetryAfter: 90 * time.Second}, attempt.FailureOf(err))
				equal(t, 1, requests.Swap(0))
			})
		}
	}

	garbled := serve(t, func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "<html>SECRET") })
	for scheme, url := range serviceURLs {
		t.Run(scheme, func(t *testing.T) {
			err := viaMock(t, url, closedPort(t)).Send(t.Context(), example)
			equal(t, attempt.Failure{Cause: "connection refused", Kind: attempt.Unreachable}, attempt.FailureOf(err))

			if err := viaMock(t, url, garbled).Send(t.Context(), example); err != nil || scheme == "telegram" {
				wantError(t, err, "did not confirm")
			}
			for _, bad := range []string{scheme + "://SECRET", scheme + "://SECRET:SECRET@SECRET/SECRET?SECRET=SECRET", url + "&SECRET=,"} {
				if _, err := Parse(bad); err != nil {
					wantError(t, err, "")
				}
			}
		})
	}
}

func TestHangingServiceDelaysNoOther(t *testing.T) {
	arrived := make(chan struct{})
	mock := serve(t, func(_ http.ResponseWriter, r *http.Request) {
		io.Copy(io.Discard, r.Body)
		arrived <- struct{}{}
		<-r.Context().Done()
	})

	ctx, cancel := context.WithCancel(t.Context())
	results := make(chan error)
	for _, url := range serviceURLs {
		target := viaMock(t, url, mock)
		go func() { results <- target.Send(ctx, example) }()
		<-arrived
	}

	cancel()
	for range serviceURLs {
		if err := <-results; !errors.Is(err, context.Canceled) {
			t.Errorf("got %v after the context was cancelled", err)
		}
	}
}

func TestRetryAfter(t *testing.T) {
	for value, want := range map[string]time.Duration{
		"1.5": 1500 * time.Millisecond, "Fri, 01 Jan 2027 01:00:00 GMT": time.Hour, "1e30": 24 * time.Hour, "-1": 0, "NaN": 0, "soon": 0,
	} {
		equal(t, want, retryAfter(http.Header{"Retry-After": {value}, "Date": {"Fri, 01 Jan 2027 00:00:00 GMT"}}))
	}

	for scheme, answer := range map[string]string{
		"discord": `{"retry_after":7.0}`, "matrix": `{"retry_after_ms":7000}`, "telegram": `{"parameters":{"retry_after":7}}`,
	} {
		mock, _ := newReceiver(t, http.StatusTooManyRequests, answer)
		equal(t, 7*time.Second, attempt.FailureOf(viaMock(t, serviceURLs[scheme], mock).Send(t.Context(), example)).RetryAfter)
	}
}

// The mock takes only what the specification demands.
func TestMatrixKeepsItsSession(t *testing.T) {
	var logins, messages atomic.Int32
	var hasExpired atomic.Bool
	mock := serve(t, func(w http.ResponseWriter, r *http.Request) {
		switch body, _ := io.ReadAll(r.Body); {
		case hasExpired.Swap(false):
			w.WriteHeader(http.StatusUnauthorized)
		case string(body) == "null", strings.Contains(string(body), "device_id"): // hosts must not share a device
			w.WriteHeader(http.StatusBadRequest)
		case path.Base(r.URL.Path) == "m.room.message":
			w.WriteHeader(http.StatusNotFound)
		case path.Base(r.URL.Path) == "login" && r.Method == http.MethodPost:
			logins.Add(1)
		case r.Method == http.MethodPut:
			messages.Add(1)
		}
		io.WriteString(w, success)
	})

	target := mustParse(t, "matrix://bot:SECRET@"+mock+"/?disableTLS=yes&rooms=ops:host.invalid")
	equal(t, 0, logins.Load())
	mustSend(t, target, example)
	mustSend(t, target, example)
	equal(t, 1, logins.Load())

	hasExpired.Store(true)
	wantError(t, target.Send(t.Context(), example), "401")
	mustSend(t, target, example)
	equal(t, []int32{2, 3}, []int32{logins.Load(), messages.Load()})

	wantError(t, mustParse(t, "matrix://:SECRET@"+mock+"/?disableTLS=yes").Send(t.Context(), example), "is in no room")
}

func TestMatrixTriesOneLoginForAllRooms(t *testing.T) {
	mock, requests := newReceiver(t, http.StatusForbidden, "{}")
	wantError(t, viaMock(t, serviceURLs["matrix"]+",b:host.invalid,c:host.invalid", mock).Send(t.Context(), example), "403")
	equal(t, 1, len(requests))
}

func TestSignalRetriesOnlyTheMissedRecipient(t *testing.T) {
	target := viaMock(t, serviceURLs["signal"]+"/+15550102", serve(t, func(w http.ResponseWriter, r *http.Request) {
		if body, _ := io.ReadAll(r.Body); strings.Contains(string(body), "+15550101") {
			io.WriteString(w, `{"timestamp":"1","errors":{"recipients":[{"number":"+15550101","reason":"SECRET"}]}}`)
		}
	}))

	err := target.Send(t.Context(), example)
	wantError(t, err, "did not confirm")
	equal(t, []int{0}, attempt.FailureOf(err).Missed)
}

func TestEveryServiceReportsAnEndedContext(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for scheme, url := range serviceURLs {
		if err := viaMock(t, url, closedPort(t)).Send(ctx, example); !errors.Is(err, context.Canceled) {
			t.Errorf("%s: got %v after the context was cancelled", scheme, err)
		}
	}
}

func TestDeletedChatSilencesNoOther(t *testing.T) {
	var delivered atomic.Int32
	target := viaMock(t, serviceURLs["telegram"]+",deleted,3", serve(t, func(w http.ResponseWriter, r *http.Request) {
		if body, _ := io.ReadAll(r.Body); strings.Contains(string(body), "deleted") {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		delivered.Add(1)
		io.WriteString(w, success)
	}))

	again := example
	again.Recipients = attempt.FailureOf(target.Send(t.Context(), example)).Missed
	equal(t, []int{1}, again.Recipients)
	wantError(t, target.Send(t.Context(), again), "403")
	equal(t, 2, delivered.Load())
}

func TestChatsGetNoMention(t *testing.T) {
	mock, requests := newReceiver(t, http.StatusOK, success)
	mustSend(t, viaMock(t, serviceURLs["mattermost"], mock), Message{Title: "@all", Text: "@**all** <@1> <users/all> <!here> a@b"})
	equal(t, "@|all\n\n@|**all** <@|1> <|users/all> <|!here> a@b", strings.ReplaceAll(decode(t, (<-requests).body)["text"], "\u2060", "|"))
}

func TestNtfyDeliversBeyondItsQuotaOfMails(t *testing.T) {
	var mails atomic.Int32
	mock := serve(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Email") != "" {
			mails.Add(1)
			w.WriteHeader(http.StatusTooManyRequests)
		}
	})
	mustSend(t, mustParse(t, "ntfy://"+mock+"/ops?scheme=http&email=a@b.invalid"), example)
	equal(t, 1, mails.Load())
}

func TestPastedURLs(t *testing.T) {
	const connector = "a.webhook.office.com/webhookb2/" + someUUID + "@" + someUUID + "/IncomingWebhook/" +
		hexKey + "/" + someUUID + "/SECRET"
	rewritten := map[string]string{
		"https://discord.com/api/webhooks/1/SECRET":             "https://discord.com/api/v10/webhooks/1/SECRET?wait=true",
		"https://discord.com/api/webhooks/1/SECRET?thread_id=2": "https://discord.com/api/v10/webhooks/1/SECRET?thread_id=2&wait=true",
	}
	for url, wantKeys := range map[string]string{
		"https://discord.com/api/webhooks/1/SECRET":                           "allowed_mentions embeds",
		"https://discord.com/api/webhooks/1/SECRET?thread_id=2":               "allowed_mentions embeds",
		"https://discord.com/api/webhooks/1/SECRET/slack":                     "text title",
		"https://api.telegram.org/bot1:SECRET/sendMessage?chat_id=1":          "text title",
		"https://chat.googleapis.com/v1/spaces/S/messages?key=K&token=SECRET": "text",
		"https://a.b.logic.azure.com:443/workflows/1?sp=%2Frun&sig=SECRET":    "attachments text title type",
		"https://a.environment.api.powerplatform.com/a?sig=SECRET":            "attachments text title type",
		"teams+https://host.invalid/SECRET":                                   "attachments text title type",

		"https://" + connector:       "text title",
		"teams+https://" + connector: "@context @type markdown sections summary title",
	} {
		mock, requests := newReceiver(t, http.StatusOK, success)
		mustSend(t, viaMock(t, url, mock), example)

		r := <-requests
		equal(t, cmp.Or(rewritten[url], strings.TrimPrefix(url, "teams+")), "https://"+r.Host+r.RequestURI)
		equal(t, wantKeys, strings.Join(slices.Sorted(maps.Keys(decode(t, r.body))), " "))
	}

	for url, want := range map[string]string{
		"https://discord.com/channels/1/SECRET":            "URL of a webhook",
		"https://api.telegram.org/bot1:SECRET/sendMessage": "use telegram://",
		"https://t.me/SECRET":                              "use telegram://",
		"https://teams.microsoft.com/l/channel/SECRET":     "add a workflow",
		"https://shop.slack.com/archives/SECRET":           "incoming webhook",
	} {
		wantError(t, viaMock(t, url, closedPort(t)).Send(t.Context(), example), want)
	}
}

func TestCard(t *testing.T) {
	want := `[{"contentType":"application/vnd.microsoft.card.adaptive","content":{"type":"AdaptiveCard","version":"1.2","body":[` +
		`{"type":"RichTextBlock","inlines":[{"type":"TextRun","text":"a","weight":"Bolder","color":"Attention"}]},` +
		`{"type":"RichTextBlock","inlines":[{"type":"TextRun","text":"*b*"}]}]}}]`
	equal(t, json.RawMessage(want), cardAttachments(Message{Title: "a", Text: "*b*\n\n", Urgent: true}))
}

func TestTelegramSaysWhyItRefuses(t *testing.T) {
	for answer, want := range map[string]string{
		`{"description": "Bad Request: group chat was upgraded", "parameters": {"migrate_to_chat_id": -1001234}}`: "chats=-1001234",
		`{"description": "Bad Request: chat not found SECRET"}`:                                                   "does not know the chat",
		`{"description": "Forbidden: bot was kicked from the group chat SECRET"}`:                                 "may not write",
	} {
		mock, _ := newReceiver(t, http.StatusBadRequest, answer)
		wantError(t, viaMock(t, "telegram://1:SECRET@telegram?chats=1", mock).Send(t.Context(), example), want)
	}
}
