package targets

import (
	"io"
	"net/http"
	"strings"
	"testing"
)

func TestEndOfAlertClosesItsIncident(t *testing.T) {
	m := Message{Incidents: []Incident{
		{Key: "new", Title: "Problem", Text: "a"}, {Key: "old", IsResolved: true, Title: "Resolved", Text: "b"},
	}}

	for scheme, want := range map[string]struct{ opens, closes string }{
		"pagerduty": {`"event_action":"trigger","dedup_key":"new"`, `"event_action":"resolve","dedup_key":"old"`},
		"opsgenie":  {`"alias":"new"`, "/v2/alerts/old/close?identifierType=alias GenieKey "},
	} {
		requests := make(chan string, 10)
		target := viaMock(t, serviceURLs[scheme], serve(t, func(w http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body)
			requests <- r.RequestURI + " " + r.Header.Get("Authorization") + string(body)
			if len(requests) == 2 {
				w.WriteHeader(http.StatusServiceUnavailable)
			}
		}))

		wantError(t, target.Send(t.Context(), m), "HTTP status 503")
		mustSend(t, target, m)

		close(requests)
		for _, part := range []string{want.opens, want.closes, want.closes} {
			if got := <-requests; !strings.Contains(got, part) {
				t.Errorf("%s: got %s, want %s", scheme, got, part)
			}
		}
	}
}
