package rules

import (
	"maps"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/internal/plan/consequence"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// comparePasswords finds the changes of users, and of where they come from. It names one route for all with the same change.
func comparePasswords(c *consequence.Comparison, before, after *schema.Config) {
	type step struct{ from, to schema.Name } // from is zero for a route that had no users
	isReported := map[step]bool{}

	for _, route := range after.Routes {
		s := step{servedSecret(lists.Search(before.Routes, route)), servedSecret(route)}
		if s.to.Name == "" || isReported[s] {
			continue
		}
		isReported[s] = true

		was := before.Secret(s.from)
		now := after.Secret(s.to)
		file := "/etc/poplin/ingress/" + route.Options.Password.File()

		switch {
		case was != nil && now != nil:
			compareUsers(c, was.Hidden(), now.Hidden())
		case now != nil:
			c.Add(consequence.Topology, "%s takes its users from Secret %s%s: %s", routeText(route), s.to,
				consequence.Either(s.from.Name == "", "", " instead of a file on the hosts"),
				usersText(slices.Collect(maps.Keys(now.Users))))
		case was != nil || s.from != s.to:
			c.Add(consequence.HarmfulIf(s.from.Name != ""),
				"%s takes its users from %s, since there is no Secret %s; each proxy needs that file",
				routeText(route), file, s.to)
		}
	}
}

// servedSecret returns the Secret that a served route names, or the zero name. r may be nil.
func servedSecret(r *schema.Route) schema.Name {
	if r == nil || r.Refusal != "" || r.Options.Password == nil {
		return schema.Name{}
	}
	return r.Options.Password.Secret
}

// compareUsers compares the old and the new Secret of a route. No change is harmful, so that nothing delays a revocation.
func compareUsers(c *consequence.Comparison, was, now *schema.Secret) {
	users := map[string][]string{} // by change
	note := func(change, user string) { users[change] = append(users[change], user) }

	for user, hash := range now.Users {
		if old := was.Users[user]; old == "" {
			note("adds the users", user)
		} else if old != hash {
			note("has new passwords for", user)
		}
	}
	for user := range was.Users {
		if now.Users[user] == "" {
			note("removes the users", user)
		}
	}

	replaced := consequence.Either(was.Meta.Name == now.Meta.Name, "", ", in place of "+was.Meta.Name.String()+",")
	for _, change := range slices.Sorted(maps.Keys(users)) {
		c.Add(consequence.Topology, "Secret %s%s %s: %s", now.Meta.Name, replaced, change, usersText(users[change]))
	}
}

func usersText(users []string) string {
	slices.Sort(users)
	return schema.Printable(record.JoinNames(users))
}
