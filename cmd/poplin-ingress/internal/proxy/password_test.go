package proxy

import (
	"encoding/base64"
	"fmt"
	"testing"

	"golang.org/x/crypto/bcrypt"

	"github.com/poplin-net/poplin/schema"
)

func TestPassword(t *testing.T) {
	t.Parallel()
	hash, err := bcrypt.GenerateFromPassword([]byte("a:b"), bcrypt.MinCost)
	must(t, err)

	table := everything(startEndpoint(t, echo("a")).Endpoint)
	secret := schema.Name{Namespace: "default", Name: "users"}
	table.Routes[0].Options.Password = &schema.RoutePassword{Realm: `the "A" team`, Secret: secret}
	p := startProxy(t, table)

	equal(t, "closures without users", len(p.Closures()), 1)
	equal(t, "status without users", p.ask("GET /", "a.test").StatusCode, 503)

	next := *table
	next.Passwords = map[string]map[string]string{"default/users": {"alice": "$2y" + string(hash[3:])}}
	p.SetTable(&next)

	equal(t, "closures", len(p.Closures()), 0)
	equal(t, "challenge", p.ask("GET /", "a.test").Header.Get("WWW-Authenticate"), `Basic realm="the \"A\" team"`)
	equal(t, "ACME", p.ask("GET "+challengePath, "a.test").body, "proof")

	for login, want := range map[string]int{"alice:a:b": 200, "alice:a": 401, "bob:a:b": 401, "alice": 401, ":": 401} {
		equal(t, login, p.ask("GET /", "a.test", "Authorization: Basic "+base64.StdEncoding.EncodeToString([]byte(login))).StatusCode, want)
	}

	admitted := p.ask("GET /", "a.test", "Authorization: Basic "+base64.StdEncoding.EncodeToString([]byte("alice:a:b")))
	equal(t, "password that the application sees", admitted.seen.Header.Get("Authorization"), "")
}

// The proxy has no time to check most of these guesses.
func TestUncheckedPasswordIsRefused(t *testing.T) {
	t.Parallel()
	hash, err := bcrypt.GenerateFromPassword([]byte("right"), bcrypt.DefaultCost)
	must(t, err)

	table := everything(startEndpoint(t, echo("a")).Endpoint)
	table.Routes[0].Options.Password = &schema.RoutePassword{Secret: schema.Name{Namespace: "default", Name: "users"}}
	table.Passwords = map[string]map[string]string{"default/users": {"alice": string(hash)}}
	p := startProxy(t, table)

	var guesses []*rawConn
	for i := range 20 {
		c := p.dial()
		c.send("GET /", "a.test", "Authorization: Basic "+base64.StdEncoding.EncodeToString(fmt.Append(nil, "alice:", i)))
		guesses = append(guesses, c)
	}

	for i, c := range guesses {
		if status := c.reply().StatusCode; status != 401 && status != 429 {
			t.Errorf("guess %d gets the status %d", i, status)
		}
	}
}
