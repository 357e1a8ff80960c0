package parser

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/internal/formats"
)

const maxRealm = 256 // bytes

// readPassword takes the annotations of basic authentication. Its messages quote no value, which may be a misplaced password.
func (c *conversion) readPassword(list *nginxAnnotations, out *routeOptions) {
	kind, hasKind := list.take("auth-type")
	secret, hasSecret := list.take("auth-secret")
	format, hasFormat := list.take("auth-secret-type")
	realm, _ := list.take("auth-realm")

	name := schema.Name{Namespace: c.meta.Namespace, Name: secret.value}
	if namespace, rest, found := strings.Cut(secret.value, "/"); found {
		name = schema.Name{Namespace: namespace, Name: rest}
	}

	switch first := cmp.Or(kind, secret, format, realm); {
	case first.key == "":
	case !hasKind:
		c.lack(first, out, "needs "+nginxPrefix+"auth-type: basic; add that, or remove the annotation")
	case kind.value != "basic":
		c.lack(kind, out, "has a type that Poplin lacks; write basic, and make the users with `htpasswd -B`")
	case !hasSecret:
		c.lack(kind, out, "needs users; name their Secret in "+nginxPrefix+"auth-secret")
	case !formats.IsDNSLabel(name.Namespace) || !formats.IsDNSName(name.Name):
		c.lack(secret, out, "is not the name of a Secret; write NAME or NAMESPACE/NAME")
	case hasFormat && format.value != "auth-file":
		c.lack(format, out, "has a type that Poplin lacks; write auth-file, and put the lines of `htpasswd -B` into the Secret's key auth")
	case len(realm.value) > maxRealm || schema.Printable(realm.value) != realm.value:
		c.lack(realm, out, fmt.Sprintf("does not fit into a header; write one line of at most %d bytes", maxRealm))
	default:
		out.Password = &schema.RoutePassword{Realm: realm.value, Secret: name}
	}
}

// userHeaderAnnotation has the prefix poplin/ on purpose: a proxy that does not know such an annotation refuses the route.
const userHeaderAnnotation = "poplin/user-header"

// reservedHeader matches the headers that have another meaning for the proxy, or that it does not remove from requests.
var reservedHeader = anyOf(`(?i)^%s$`, `authorization cookie forwarded x-real-ip x-forwarded-(for|host|port|proto|prefix) cdn-loop`)

// readUserHeader reads the header for the user of a password. A mistake closes the routes, because the application trusts that header.
func (c *conversion) readUserHeader(a annotation, out *routeOptions) {
	switch {
	case out.Password == nil && out.lacking != "": // the password has a mistake
	case out.Password == nil:
		c.lack(a, out, "needs a password; add auth-type and auth-secret, or write auth-response-headers for a login server")
	case !headerName.MatchString(a.value) || framingHeader().MatchString(a.value) || reservedHeader().MatchString(a.value):
		c.lack(a, out, "must be the name of a header for the user, such as X-Remote-User")
	default:
		out.Password.UserHeader = canonicalHeader(a.value)
	}
}

// checkPassword warns of an Ingress whose Secret cannot be used. It returns the reason, or "".
func (c *checker) checkPassword(doc *document) (refusal string) {
	password := doc.ingress.options.Password
	if password == nil {
		return ""
	}

	switch found := c.secrets[password.Secret]; {
	case len(found) > 1:
		refusal = fmt.Sprintf("Secret %s is defined at %s and at %s; remove one", password.Secret, found[0].place(), found[1].place())
	case len(found) == 1:
		if _, err := found[0].read(); err != nil {
			refusal = fmt.Sprintf("Secret %s at %s: %v", password.Secret, found[0].place(), err)
		}
	}

	if refusal != "" {
		c.warn(doc, annotationsAt.Field(nginxPrefix+"auth-secret"), "%s%s", notServed(""), refusal)
	}
	return refusal
}
