package web

import "github.com/poplin-net/poplin/cmd/internal/ingress"

// addPasswords adds the users of the table's served routes. A proxy gets no hash that it does not need.
func (r round) addPasswords(t *ingress.Table) {
	for i := range t.Routes {
		password := t.Routes[i].Options.Password
		if password == nil || t.Routes[i].Refused {
			continue
		}

		if secret := r.config().Secret(password.Secret); secret != nil {
			if t.Passwords == nil {
				t.Passwords = map[string]map[string]string{}
			}
			t.Passwords[password.Secret.String()] = secret.Users
		}
	}
}
