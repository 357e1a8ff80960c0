package proxy

import (
	"net/http"
	"slices"
	"strings"
)

// usualUser has the headers in which login servers and proxies commonly name a user, and usualIdentity adds those that
// describe one. Applications may read more of them than an Ingress lists.
var (
	usualUser = strings.Fields(`Remote-User X-Authentik-Username X-Auth-Request-Preferred-Username X-Auth-Request-User
		X-Forwarded-User X-Remote-User X-Webauth-User X-Authenticated-User X-Auth-Request-Email`)
	usualIdentity = slices.Concat(usualUser, strings.Fields(`Remote-Name Remote-Email Remote-Groups Remote-Sub X-Auth-Request-Groups
		X-Remote-Name X-Remote-Email X-Remote-Group X-Remote-Groups X-Webauth-Name X-Webauth-Fullname X-Webauth-Email X-Webauth-Groups
		X-Webauth-Role X-Forwarded-Email X-Forwarded-Groups X-Forwarded-Preferred-Username
		X-Authentik-Name X-Authentik-Email X-Authentik-Groups X-Authentik-Entitlements X-Authentik-Uid`))
)

// headerSet has names of headers, each in all spellings that an application may confuse.
type headerSet map[string]bool

func headerKey(name string) string { return strings.ToLower(withHyphens(name)) }

func (set headerSet) removeFrom(header http.Header) {
	for name := range header {
		if set[headerKey(name)] {
			delete(header, name)
		}
	}
}

// setIdentities finds the headers that no client may send to each backend, by whichever route.
func (s *state) setIdentities() {
	s.identities = map[string]headerSet{}
	for backend, names := range s.table.Identities {
		set := headerSet{}
		for _, name := range slices.Concat(names, usualIdentity) {
			set[headerKey(name)] = true
		}

		// These carry a proof that the application checks, and apps on phones send them to open paths.
		delete(set, "authorization")
		delete(set, "cookie")
		s.identities[backend] = set
	}
}

// setIdentity replaces what the client says about its user with what the password and the login server have shown.
func (x *exchange) setIdentity(out *http.Request) {
	if set := x.state.identities[x.route.Backend]; set != nil {
		set.removeFrom(out.Header)
		set.removeFrom(out.Trailer)
	}

	password := x.route.Options.Password
	if password != nil {
		out.Header.Del("Authorization")
	}

	if login := x.route.Options.Login; login != nil {
		for _, name := range login.Identity {
			out.Header.Del(name)
			for _, value := range x.verdict.header.Values(name) {
				out.Header.Add(name, value)
			}
		}
	}

	if password != nil && password.UserHeader != "" {
		out.Header.Set(password.UserHeader, x.user)
	}
}

// userName returns the user of the password, or else the one that the login server has admitted, or "".
func (x *exchange) userName() string {
	if x.user != "" || x.verdict.Status/100 != 2 {
		return x.user
	}

	for _, names := range [][]string{usualUser, x.route.Options.Login.Identity, {"Remote-Email", oauth2ProxyUser}} {
		for _, name := range names {
			if user := x.verdict.header.Get(name); user != "" && namesUser(name) {
				return user
			}
		}
	}
	return ""
}

// oauth2ProxyUser is the only header in which oauth2-proxy names the user without --set-xauthrequest.
const oauth2ProxyUser = "Gap-Auth"

// namesUser reports whether a header has the name of a user. Others that an Ingress lists may have tokens or passwords.
func namesUser(header string) bool {
	key := headerKey(header)
	return header == oauth2ProxyUser || slices.Contains([]string{"user", "username", "email"}, key[strings.LastIndex(key, "-")+1:])
}
