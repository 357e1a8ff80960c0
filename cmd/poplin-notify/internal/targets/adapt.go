package targets

import (
	"bytes"
	"maps"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// adaptURL returns u as shoutrrr needs it. Released settings may contain URLs that shoutrrr would refuse, or read differently.
func adaptURL(u *url.URL) *url.URL {
	adapted := *u
	query := u.Query()

	switch u.Scheme {
	case "gotify":
		if !hasOption(u, "useheader") {
			query.Set("useheader", "no")
		}
	case "pagerduty":
		if pagerDutyPath.MatchString(u.Path) {
			adapted.Path = "/" + pagerDutyPlaceholder
		}
	case "rocketchat":
		parts := strings.Split(u.Path, "/")
		adapted.Path = strings.Join(parts[:min(len(parts), 4)], "/") // up to the channel
		adapted.RawPath = ""
	case "signal":
		editLists(query, markSignalUser, "recipients", "to")
	case "telegram":
		editLists(query, dropInvalidTopic, "chats", "channels")
	}
	return dropRefusedOptions(withQuery(&adapted, query))
}

// editLists replaces each item of the options with the given names.
func editLists(query url.Values, edit func(string) string, names ...string) {
	for key, values := range query {
		if !slices.Contains(names, strings.ToLower(key)) {
			continue
		}

		items := strings.Split(values[0], ",")
		for i, item := range items {
			items[i] = edit(item)
		}
		query.Set(key, strings.Join(items, ","))
	}
}

// signalRecipient matches a phone number, a group or a marked user.
var signalRecipient = regexp.MustCompile(`^([-+\d ()]*$|group\.|u:)`)

// markSignalUser gives the name of a user the prefix that shoutrrr demands, and removes before it sends.
func markSignalUser(recipient string) string {
	if signalRecipient.MatchString(recipient) {
		return recipient
	}
	return "u:" + recipient
}

// dropInvalidTopic returns a Telegram chat without its topic, unless that is a positive number.
func dropInvalidTopic(chat string) string {
	id, topic, _ := strings.Cut(chat, ":")
	if n, err := strconv.Atoi(topic); err != nil || n < 1 {
		return id
	}
	return chat
}

// lenientOptions match, by scheme, each KEY=VALUE that is ignored if shoutrrr refuses it.
var lenientOptions = map[string]*regexp.Regexp{
	"bark":       regexp.MustCompile(`(?i)^badge=-\d+$`),
	"notifiarr":  regexp.MustCompile(`.`),
	"opsgenie":   regexp.MustCompile(`(?i)^priority=`),
	"pagerduty":  regexp.MustCompile(`(?i)^details=["[\d]`),
	"pushover":   regexp.MustCompile(`(?i)^priority=-?\d+$`),
	"rocketchat": regexp.MustCompile(`.`),
	"zulip":      regexp.MustCompile(`.`),
}

// dropRefusedOptions returns u without those of its lenientOptions that its service refuses.
func dropRefusedOptions(u *url.URL) *url.URL {
	pattern := lenientOptions[u.Scheme]
	if pattern == nil {
		return u
	}

	all := u.Query()
	kept := u.Query()
	maps.DeleteFunc(kept, func(key string, values []string) bool { return pattern.MatchString(key + "=" + values[0]) })

	// Of two spellings of a key, the one in lower case comes first, and is kept.
	for _, key := range slices.Backward(slices.Sorted(maps.Keys(all))) {
		if kept.Has(key) {
			continue
		}

		kept[key] = all[key]
		if services[u.Scheme]().Initialize(withQuery(u, kept), nil) != nil {
			delete(kept, key)
		}
	}
	return withQuery(u, kept)
}

// pagerDutyPlaceholder passes shoutrrr's check in place of the routing key. It is never sent.
const pagerDutyPlaceholder = "00000000000000000000000000000000"

// pagerDutyPath matches a routing key. shoutrrr takes only hexadecimal ones, but that of an orchestration starts with R.
var pagerDutyPath = regexp.MustCompile(`^/[0-9A-Za-z]{32}$`)

// restorePagerDutyKey puts the routing key of a target's URL into the body of a request.
func restorePagerDutyKey(body []byte, target *url.URL) []byte {
	const key = `"routing_key":"`
	return bytes.Replace(body, []byte(key+pagerDutyPlaceholder), []byte(key+target.Path[1:]), 1)
}
