package targets

import (
	"net/http"
	"net/url"
	"path"
	"regexp"

	"github.com/nicholas-fedor/shoutrrr/pkg/router"
	"github.com/nicholas-fedor/shoutrrr/pkg/services/incident/pagerduty"
	"github.com/nicholas-fedor/shoutrrr/pkg/services/push/gotify"
	"github.com/nicholas-fedor/shoutrrr/pkg/types"
)

// The placeholders pass shoutrrr's checks in place of valid tokens that it would refuse. They are never sent.
const (
	gotifyPlaceholder    = "A00000000000000"
	pagerDutyPlaceholder = "00000000000000000000000000000000"
)

var (
	// gotifyToken matches an application token of Gotify 3. shoutrrr takes only the 15 characters of earlier versions.
	gotifyToken = regexp.MustCompile(`^gtfya\.[-\w.]+$`)
	// pagerDutyPath matches a routing key. shoutrrr takes only hexadecimal ones, but that of an orchestration starts with R.
	pagerDutyPath = regexp.MustCompile(`^/[0-9A-Za-z]{32}$`)
)

// newService returns shoutrrr's service for u. It also accepts the token formats that shoutrrr does not know.
func newService(u *url.URL) (types.Service, error) {
	checked := *u
	if u.Scheme == "pagerduty" && pagerDutyPath.MatchString(u.Path) {
		checked.Path = "/" + pagerDutyPlaceholder
	}

	service, err := new(router.ServiceRouter).Locate(checked.String())
	if err != nil {
		return nil, err
	}

	switch s := service.(type) {
	case *pagerduty.Service:
		s.Config.IntegrationKey = u.Path[1:] // only Locate checks it
	case *gotify.Service:
		if gotifyToken.MatchString(s.Config.Token) {
			s.Config.Token = gotifyPlaceholder // each Send checks it, so the relay calls restoreGotifyToken
		}
	}
	return service, nil
}

// restoreGotifyToken puts the token of a target's URL into a request: into its header with the option useheader, or else its query.
func restoreGotifyToken(request *http.Request, target *url.URL) {
	token := path.Base(target.Path)
	if request.Header.Get("X-Gotify-Key") != "" {
		request.Header.Set("X-Gotify-Key", token)
	} else {
		request.URL.RawQuery = url.Values{"token": {token}}.Encode()
	}
}
