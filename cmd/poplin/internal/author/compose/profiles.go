package compose

import (
	"slices"
	"strings"

	"github.com/poplin-net/poplin/schema/lists"
	"github.com/poplin-net/poplin/schema/text"
)

// defaultProfile is the profile that an empty COMPOSE_PROFILES selects. It is not valid in spec.profiles.
const defaultProfile = ""

// notProfileName matches what spec.profiles cannot have.
var notProfileName = text.Pattern(`^$|^-|[^-.\w]`)

// splitProfiles reads COMPOSE_PROFILES as compose does.
func splitProfiles(value string) []string {
	return lists.Map(strings.Split(value, ","), strings.TrimSpace)
}

// isEnabled reports whether the Project's profiles may enable a service.
func (c *projectChecker) isEnabled(s *service) bool {
	return len(s.profiles) == 0 || slices.ContainsFunc(s.profiles, func(profile string) bool {
		return strings.Contains(profile, "$") || c.isActive(profile)
	})
}

func (c *projectChecker) isActive(profile string) bool {
	if len(c.profiles) == 0 {
		return profile == defaultProfile
	}
	return slices.Contains(c.profiles, profile) || slices.Contains(c.profiles, "*")
}

// projectProfiles returns names that enable the same services as the active profiles, or nil if names cannot do that.
func (c *projectChecker) projectProfiles() []string {
	var names []string
	for _, s := range c.services {
		own := slices.DeleteFunc(namedProfiles(s.profiles), func(profile string) bool { return !c.isActive(profile) })
		if len(own) == 0 && slices.ContainsFunc(s.profiles, c.isActive) {
			return nil // only the default profile enables this service
		}
		names = append(names, own...)
	}

	switch {
	case !c.model.IsPartial:
		return names
	case slices.ContainsFunc(c.profiles, notProfileName().MatchString): // such as "*", which may enable services of the unread file
		return nil
	}
	return slices.Clone(c.profiles)
}

// inactiveProfiles returns the names that would enable further services.
func (c *projectChecker) inactiveProfiles() []string {
	var names []string
	for _, s := range c.services {
		if !c.isEnabled(s) {
			names = append(names, s.profiles...)
		}
	}
	return namedProfiles(names)
}

// namedProfiles returns a copy without the default profile.
func namedProfiles(profiles []string) []string {
	return slices.DeleteFunc(slices.Clone(profiles), func(profile string) bool { return profile == defaultProfile })
}
