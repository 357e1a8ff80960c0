package ingress

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/poplin-net/poplin/schema"
)

const maxRealm = 256 // bytes

// readPassword takes the annotations of basic authentication. Its messages quote no value, which may be a misplaced password.
func (r *optionReader) readPassword() {
	kind, hasKind := r.list.take("auth-type")
	secret, hasSecret := r.list.take("auth-secret")
	format, hasFormat := r.list.take("auth-secret-type")
	realm, _ := r.list.take("auth-realm")

	name := schema.Name{Namespace: r.namespace, Name: secret.value}
	if namespace, rest, found := strings.Cut(secret.value, "/"); found {
		name = schema.Name{Namespace: namespace, Name: rest}
	}

	switch first := cmp.Or(kind, secret, format, realm); {
	case first.key == "":
	case !hasKind:
		r.lack(first, "needs "+nginxPrefix+"auth-type: basic; add that, or remove the annotation")
	case kind.value != "basic":
		r.lack(kind, "has a type that Poplin lacks; write basic, and make the users with `htpasswd -B`")
	case !hasSecret:
		r.lack(kind, "needs users; name their Secret in "+nginxPrefix+"auth-secret")
	case !schema.IsDNSLabel(name.Namespace) || !schema.IsDNSName(name.Name):
		r.lack(secret, "is not the name of a Secret; write NAME or NAMESPACE/NAME")
	case hasFormat && format.value != "auth-file":
		r.lack(format, "has a type that Poplin lacks; write auth-file, and put the lines of `htpasswd -B` into the Secret's key auth")
	case len(realm.value) > maxRealm || schema.Printable(realm.value) != realm.value:
		r.lack(realm, fmt.Sprintf("does not fit into a header; write one line of at most %d bytes", maxRealm))
	default:
		r.out.Password = &schema.RoutePassword{Realm: realm.value, Secret: name}
	}
}

// userHeaderAnnotation has the prefix poplin/ on purpose: a proxy that does not know such an annotation refuses the route.
const userHeaderAnnotation = "poplin/user-header"

// reservedHeader matches the headers that have another meaning for the proxy, or that it does not remove from requests.
var reservedHeader = anyOf(`(?i)^%s$`, `authorization cookie forwarded x-real-ip x-forwarded-(for|host|port|proto|prefix) cdn-loop`)

// readUserHeader reads the header for the user of a password. A mistake closes the routes, because the application trusts that header.
func (r *optionReader) readUserHeader(a annotation) {
	switch {
	case r.out.Password == nil && r.out.lacking != "": // the password has a mistake
	case r.out.Password == nil:
		r.lack(a, "needs a password; add auth-type and auth-secret, or write auth-response-headers for a login server")
	case !headerName().MatchString(a.value) || framingHeader().MatchString(a.value) || reservedHeader().MatchString(a.value):
		r.lack(a, "must be the name of a header for the user, such as X-Remote-User")
	default:
		r.out.Password.UserHeader = canonicalHeader(a.value)
	}
}

// NamedSecrets returns the names of the Secrets with the users of those Ingresses that are served.
func NamedSecrets(settings *schema.IngressSettings, docs []*Document) map[schema.Name]bool {
	names := map[schema.Name]bool{}
	for _, doc := range docs {
		if p := doc.options.Password; p != nil && settings.Class(doc.classIn(settings)) != nil {
			names[p.Secret] = true
		}
	}

	return names
}

// checkPassword warns of an Ingress whose Secret cannot be used. It returns the reason, or "".
func (c *resolver) checkPassword(doc *Document) (refusal string) {
	password := doc.options.Password
	if password == nil {
		return ""
	}

	if refusal = c.unusableSecrets[password.Secret]; refusal != "" {
		c.warn(doc, annotationsAt.Field(nginxPrefix+"auth-secret"), "%s%s", notServed(""), refusal)
	}

	return refusal
}
