package proxy

import (
	"net/http"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin-ingress/internal/passwords"
)

var realmEscaper = strings.NewReplacer(`\`, `\\`, `"`, `\"`)

// passesPassword reports whether the request has the password that its route asks for. If not, it answers the request.
func (x *exchange) passesPassword() bool {
	wanted := x.route.Options.Password
	if wanted == nil {
		return true
	}

	login := passwords.Login{Client: networkOf(x.origin.client)}
	login.User, login.Password, _ = x.request.BasicAuth()

	switch x.proxy.passwords.Check(wanted.Secret, login) {
	case passwords.Right:
		x.user = login.User
		return true
	case passwords.Wrong:
		x.Header().Set("WWW-Authenticate", `Basic realm="`+realmEscaper.Replace(wanted.Realm)+`"`)
		x.answer(http.StatusUnauthorized)
	case passwords.Busy:
		x.answerTooMany(1)
	default:
		x.answer(http.StatusServiceUnavailable)
	}
	return false
}
