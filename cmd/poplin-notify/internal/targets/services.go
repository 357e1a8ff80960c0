package targets

import (
	"cmp"
	"errors"
	"maps"
	"net/url"
	"slices"

	"github.com/nicholas-fedor/shoutrrr/pkg/format"
	"github.com/nicholas-fedor/shoutrrr/pkg/services/chat/discord"
	"github.com/nicholas-fedor/shoutrrr/pkg/services/chat/googlechat"
	"github.com/nicholas-fedor/shoutrrr/pkg/services/chat/lark"
	"github.com/nicholas-fedor/shoutrrr/pkg/services/chat/matrix"
	"github.com/nicholas-fedor/shoutrrr/pkg/services/chat/mattermost"
	"github.com/nicholas-fedor/shoutrrr/pkg/services/chat/rocketchat"
	"github.com/nicholas-fedor/shoutrrr/pkg/services/chat/signal"
	"github.com/nicholas-fedor/shoutrrr/pkg/services/chat/telegram"
	"github.com/nicholas-fedor/shoutrrr/pkg/services/chat/wecom"
	"github.com/nicholas-fedor/shoutrrr/pkg/services/chat/zulip"
	"github.com/nicholas-fedor/shoutrrr/pkg/services/incident/opsgenie"
	"github.com/nicholas-fedor/shoutrrr/pkg/services/incident/pagerduty"
	"github.com/nicholas-fedor/shoutrrr/pkg/services/push/bark"
	"github.com/nicholas-fedor/shoutrrr/pkg/services/push/gotify"
	"github.com/nicholas-fedor/shoutrrr/pkg/services/push/ifttt"
	"github.com/nicholas-fedor/shoutrrr/pkg/services/push/join"
	"github.com/nicholas-fedor/shoutrrr/pkg/services/push/pushbullet"
	"github.com/nicholas-fedor/shoutrrr/pkg/services/push/pushover"
	"github.com/nicholas-fedor/shoutrrr/pkg/services/specialized/notifiarr"
	"github.com/nicholas-fedor/shoutrrr/pkg/types"
)

// service is a service of shoutrrr that can send through a relay.
type service interface {
	types.Service
	types.ContextSender
	types.HTTPClientSetter
}

// services has the constructors by scheme. shoutrrr's router would also link MQTT and XMPP, which cannot use a relay.
var services = map[string]func() service{
	"bark":       func() service { return new(bark.Service) },
	"discord":    func() service { return new(discord.Service) },
	"googlechat": func() service { return new(googlechat.Service) },
	"gotify":     func() service { return new(gotify.Service) },
	"hangouts":   func() service { return new(googlechat.Service) },
	"ifttt":      func() service { return new(ifttt.Service) },
	"join":       func() service { return new(join.Service) },
	"lark":       func() service { return new(lark.Service) },
	"matrix":     func() service { return new(matrix.Service) },
	"mattermost": func() service { return new(mattermost.Service) },
	"notifiarr":  func() service { return new(notifiarr.Service) },
	"opsgenie":   func() service { return new(opsgenie.Service) },
	"pagerduty":  func() service { return new(pagerduty.Service) },
	"pushbullet": func() service { return new(pushbullet.Service) },
	"pushover":   func() service { return new(pushover.Service) },
	"rocketchat": func() service { return new(rocketchat.Service) },
	"signal":     func() service { return new(signal.Service) },
	"telegram":   func() service { return new(telegram.Service) },
	"wecom":      func() service { return new(wecom.Service) },
	"zulip":      func() service { return new(zulip.Service) },
}

// librarySchemes returns the supported schemes of shoutrrr, sorted. They include those for which Parse has its own case.
func librarySchemes() []string {
	schemes := slices.AppendSeq([]string{"generic", "logger", "ntfy", "slack", "smtp", "teams"}, maps.Keys(services))
	slices.Sort(schemes)
	return schemes
}

// newService returns shoutrrr's service for u, without using the network.
func newService(u *url.URL) (service, error) {
	s := services[u.Scheme]()
	if err := s.Initialize(adaptURL(u), nil); err != nil {
		return nil, err
	}

	switch s := s.(type) {
	case *matrix.Service:
		if len(s.Config.Rooms) == 0 && (hasOption(u, "rooms") || hasOption(u, "room")) {
			return nil, errors.New("the option rooms is empty") // the service would send to all rooms of the user
		}
	case *gotify.Service:
		if s.Config.Priority < -2 || s.Config.Priority > 10 {
			return nil, errors.New("the option priority is out of range")
		}
	}
	return s, nil
}

// skipsVerification reports whether u switches off the verification of TLS certificates. A service leaves that to its client.
func skipsVerification(u *url.URL) bool {
	value := optionOf(u, "skiptlsverify")
	switch u.Scheme {
	case "gotify":
		value = cmp.Or(value, optionOf(u, "insecureskipverify"))
	case "ntfy":
		value = cmp.Or(value, optionOf(u, "disabletlsverification"))
	case "googlechat", "hangouts":
		return false // the service has no options, and ignores all keys but those of its credentials
	}
	return isYes(value)
}

func isYes(value string) bool {
	yes, _ := format.ParseBool(value, false)
	return yes
}
