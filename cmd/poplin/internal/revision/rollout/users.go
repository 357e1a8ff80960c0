package rollout

import (
	"maps"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/guard"
	"github.com/poplin-net/poplin/schema"
)

// WithUsers returns the revocations in r, and those of the credentials that the subjects revoke, such as the passwords of sites.
func (r Revocations) WithUsers(subjects guard.Subjects, confirmed, next *schema.Config, earlier Revocations) Revocations {
	out := Revocations{}
	maps.Copy(out, r)

	for _, rules := range subjects {
		if rules.Revoke == nil {
			continue
		}

		for key, isRevoked := range rules.Revoke(confirmed, next, earlier.isRemoved) {
			if isRevoked {
				out[key] = Revocation{Removed: true}
			} else {
				delete(out, key)
			}
		}
	}
	return out
}

func (r Revocations) isRemoved(key string) bool { return r[key].Removed }

func (r Revocations) ofUsers() Revocations {
	out := maps.Clone(r)
	maps.DeleteFunc(out, func(key string, _ Revocation) bool { return !strings.Contains(key, ":") })
	return out
}

// withdrawUsers takes the revoked credentials out of a copy of a revision.
func (r Revocations) withdrawUsers(subjects guard.Subjects, c *schema.Config) {
	for _, rules := range subjects {
		if rules.Withdraw != nil {
			rules.Withdraw(c, r.isRemoved)
		}
	}
}
