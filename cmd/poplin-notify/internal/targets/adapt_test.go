package targets

import (
	"net/http"
	"strings"
	"testing"
)

// TestReleasedURLsKeepWorking has the URLs that shoutrrr refuses or reads differently, each with a part of its only request.
func TestReleasedURLsKeepWorking(t *testing.T) {
	const connector = "a.webhook.office.com/webhookb2/" + someUUID + "@" + someUUID + "/IncomingWebhook/" + hexKey + "/" + someUUID

	for _, c := range []struct{ url, want string }{
		{serviceURLs["bark"] + "?badge=-1&sound=bell", `"sound":"bell"`},
		{serviceURLs["generic"] + "?Title=a&Method=b&__title=c", "/SECRET?Method=b&Title=a&title=c "},
		{serviceURLs["notifiarr"] + "?title=a&name=b", `"name":"b"`},
		{serviceURLs["opsgenie"] + "?priority=1&source=a", `"source":"a"`},
		{serviceURLs["pagerduty"] + "?details=[1]&source=a", `"source":"a"`},
		{serviceURLs["pushover"] + "?priority=5", "priority=0"},
		{serviceURLs["rocketchat"] + "/ops/more?a=b", `"channel":"#ops"`},
		{serviceURLs["signal"] + "?to=ann.01", `"recipients":["ann.01"]`},
		{serviceURLs["teams"], connector + "/SECRET "},
		{serviceURLs["teams"] + "&color=red&title=ops", `"themeColor":"red","title":"ops beta failed"`},
		{serviceURLs["telegram"] + ":0", `"chat_id":"1"`},
		{serviceURLs["telegram"] + ":7", `"message_thread_id":7`},
		{serviceURLs["zulip"] + "&type=stream&Topic=a&b=c", "to=ops&topic=alerts&type=stream"},
		{"ntfy://host.invalid/prefix/SECRET", "host.invalid/prefix/SECRET No answer."},
		{"teams+https://" + connector + "/SECRET/?color=red", connector + "/SECRET "},
	} {
		mock, requests := newReceiver(t, http.StatusOK, strings.Replace(success, "{", `{"code":200,`, 1))
		mustSend(t, viaMock(t, c.url, mock), example)

		equal(t, 1, len(requests))
		r := <-requests
		if got := r.Host + r.RequestURI + " " + r.body; !strings.Contains(got, c.want) {
			t.Errorf("%s: got %s, want %s", c.url, got, c.want)
		}
	}
}
