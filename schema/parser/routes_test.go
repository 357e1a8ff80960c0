package parser_test

import (
	"bytes"
	"cmp"
	"fmt"

	"github.com/poplin-net/poplin/schema"
)

// routesFile is the file of a case with the expected routes and certificates.
const routesFile = "routes"

// routesText has a line for each route and certificate. config may be nil.
func routesText(config *schema.Config) []byte {
	if config == nil {
		return nil
	}

	var b bytes.Buffer
	for _, r := range config.Routes {
		fmt.Fprintf(&b, "%s %s by %s: %s\n", r.Class, r.URL(), r.Document, routeEffect(r))
	}
	for _, c := range config.Certificates {
		fmt.Fprintf(&b, "%s certificate %s, secret %q, at %s\n", c.Class, c.Name, c.Secret, c.Place)
	}

	return b.Bytes()
}

func routeEffect(r *schema.Route) string {
	if r.Refusal != "" {
		return "refused: " + r.Refusal
	}

	text := fmt.Sprintf("%s %s:%s", r.Backend.Protocol, r.Backend.Service, cmp.Or(r.Backend.Port.Name, fmt.Sprint(r.Backend.Port.Number)))
	if r.Redirect {
		text += " redirect"
	}
	if len(r.Allow) > 0 {
		text += fmt.Sprint(" allow ", r.Allow)
	}
	if len(r.Deny) > 0 {
		text += fmt.Sprint(" deny ", r.Deny)
	}
	if r.MaxBody > 0 {
		text += fmt.Sprint(" body ", r.MaxBody)
	}

	return text
}
