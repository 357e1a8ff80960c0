package targets

import (
	"net/http"
	"strings"
	"testing"
)

// gotify3Token has the form of a real one: a prefix, and 32 bytes in base64url.
const gotify3Token = "gtfya.SECRET-SECRET_SECRET0123456789abcdefghijklA"

func TestGotifyTokens(t *testing.T) {
	for _, token := range []string{"ASECRET.SECRET1", gotify3Token} {
		for _, c := range []struct{ suffix, wantURI, wantHeader string }{
			{"?disabletls=yes&priority=7", "/message?token=" + token, ""},
			{"/?disabletls=yes&priority=7", "/message?token=" + token, ""},
			{"?disabletls=yes&priority=7&useheader=yes", "/message", token},
		} {
			mock, requests := newReceiver(t, http.StatusOK, `{"id":1}`)
			target := mustParse(t, "gotify://"+mock+"/"+token+c.suffix)
			equal(t, 0, len(requests))

			for range 2 { // the second attempt reuses the service
				mustSend(t, target, example)
				r := <-requests
				equal(t, []string{c.wantURI, c.wantHeader}, []string{r.RequestURI, r.Header.Get("X-Gotify-Key")})
				equal(t, decode(t, `{"title":"beta failed","message":"No answer.\nCheck it.","priority":7}`), decode(t, r.body))
			}
		}
	}
}

func TestGotifyRejectsToken(t *testing.T) {
	mock, requests := newReceiver(t, http.StatusUnauthorized, `{"errorDescription":"`+gotify3Token+`"}`)
	target := mustParse(t, "gotify://"+mock+"/"+gotify3Token+"?disabletls=yes")

	for range 2 { // the second attempt creates a new service
		wantError(t, target.Send(t.Context(), example), "HTTP status 401")
		equal(t, gotify3Token, (<-requests).URL.Query().Get("token"))
	}
}

func TestPagerDutyKeys(t *testing.T) {
	for _, key := range []string{hexKey, "R0" + strings.Repeat("SECRET", 5)} {
		mock, requests := newReceiver(t, http.StatusAccepted, "{}")
		target := viaMock(t, "pagerduty://"+mock+"/"+key, mock)
		equal(t, 0, len(requests))

		for _, m := range []Message{example, {Incidents: []Incident{{Key: "old", IsResolved: true, Title: "Resolved"}}}} {
			mustSend(t, target, m)
			equal(t, key, decode(t, (<-requests).body)["routing_key"])
		}
	}
}

func TestMalformedTokens(t *testing.T) {
	for kind, tokens := range map[string][]string{
		"gotify": {
			"gtfya.", "gtfya.SECRET%0A", "gtfya.SECRET&a=b", gotify3Token + "/message", gotify3Token + "?priority=11",
			strings.Replace(gotify3Token, "gtfya", "gtfyc", 1), // of a client
		},
		"pagerduty": {"R0SECRET", "R0" + strings.Repeat("SECRET", 6), "u+" + strings.Repeat("SECRET", 5)},
	} {
		for _, token := range tokens {
			_, err := Parse(kind + "://" + closedPort(t) + "/" + token)
			wantError(t, err, "use the form "+kind)
		}
	}
}
