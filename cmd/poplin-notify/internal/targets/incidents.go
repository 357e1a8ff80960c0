package targets

import (
	"fmt"
	"net/http"
	"net/url"
	"slices"

	"github.com/nicholas-fedor/shoutrrr/pkg/services/incident/opsgenie"
)

// Incident is the beginning or the end of one alert, or a notice.
type Incident struct {
	// Key is the same for the beginning and the end, whichever host sends them. A notice has none.
	Key         string
	IsResolved  bool
	Title, Text string
}

// reportIncidents makes a request for each incident. An attempt may be too short for all, so the next one sends only the rest.
func (l *libraryTarget) reportIncidents(r *relay, incidents []Incident) error {
	l.reported = slices.DeleteFunc(l.reported, func(i Incident) bool { return !slices.Contains(incidents, i) })

	for _, incident := range incidents {
		if slices.Contains(l.reported, incident) {
			continue
		}

		if err := l.reportIncident(r, incident); err != nil {
			return err
		}
		l.reported = append(l.reported, incident)
	}

	l.reported = nil
	return nil
}

func (l *libraryTarget) reportIncident(r *relay, incident Incident) error {
	text, params := l.format(Message{Title: incident.Title, Text: incident.Text, Urgent: incident.Key != ""})

	switch genie, isOpsgenie := l.service.(*opsgenie.Service); {
	case isOpsgenie && incident.IsResolved:
		return closeAtOpsgenie(r, genie.Config, incident.Key)
	case isOpsgenie:
		params["alias"] = incident.Key
	default:
		params["dedup_key"] = incident.Key
		if incident.IsResolved {
			params["action"] = "resolve"
		}
	}
	return r.run(func() error { return l.service.SendContext(r.ctx, text, &params) })
}

// closeAtOpsgenie closes an alert, which shoutrrr cannot do.
func closeAtOpsgenie(r *relay, c *opsgenie.Config, alias string) error {
	alerts := "/v2/alerts"
	if hostOf(&url.URL{Host: c.Host}) == "api.atlassian.com" {
		alerts = "/jsm/ops/integration/v2/alerts" // shoutrrr opens them there, in Jira Service Management
	}

	address := fmt.Sprintf("https://%s:%d%s/%s/close?identifierType=alias", c.Host, c.Port, alerts, url.PathEscape(alias))
	request, err := newJSONRequest(r.ctx, http.MethodPost, address, []byte("{}"))
	if err != nil {
		return err
	}

	request.Header.Set("Authorization", "GenieKey "+c.APIKey)
	return exchange(r.transport, request)
}
