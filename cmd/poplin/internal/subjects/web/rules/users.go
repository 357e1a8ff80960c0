package rules

import (
	"maps"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

func userKey(secret *schema.Secret, user string) string {
	return secret.Meta.Name.String() + ":" + schema.Printable(user)
}

// revokeUsers revokes the users whose passwords the next revision lacks. As with clients, a new password waits for its
// revision. The loss of a whole Secret changes nothing, because it may be an accident: those of its users stay revoked
// that an earlier revision has removed.
func revokeUsers(confirmed, next *schema.Config, wasRevoked func(key string) bool) map[string]bool {
	revoked := map[string]bool{}
	for _, was := range confirmed.Secrets {
		now := successorOf(was, confirmed, next)
		for user, hash := range was.Users {
			key := userKey(was, user)
			revoked[key] = (now != nil && now.Users[user] != hash) || (now == nil && wasRevoked(key))
		}
	}
	return revoked
}

func withdrawUsers(c *schema.Config, isRevoked func(key string) bool) {
	var secrets []*schema.Secret
	for _, secret := range c.Secrets {
		users := maps.Clone(secret.Users)
		maps.DeleteFunc(users, func(user, _ string) bool { return isRevoked(userKey(secret, user)) })
		secrets = append(secrets, &schema.Secret{Meta: secret.Meta, Users: users})
	}
	c.Secrets = secrets
}

// successorOf returns the next version of a Secret, or nil. One with a new name is found by its routes.
func successorOf(secret *schema.Secret, confirmed, next *schema.Config) *schema.Secret {
	if now := next.Secret(secret.Meta.Name); now != nil {
		return now
	}

	for _, was := range confirmed.Routes {
		if was.Options.Password == nil || was.Options.Password.Secret != secret.Meta.Name {
			continue
		}
		if now := lists.Search(next.Routes, was); now != nil && now.Options.Password != nil {
			return next.Secret(now.Options.Password.Secret)
		}
	}
	return nil
}
