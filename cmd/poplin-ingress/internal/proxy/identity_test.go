package proxy

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"strings"
	"testing"
)

func TestForgedIdentityNeverArrives(t *testing.T) {
	t.Parallel()
	p := startProxy(t, parsedTable(t, usualServices(t),
		toApp("a", "/", withLogin, "auth-response-headers: Set-Cookie, x-user,X-Role, Authorization"),
		toApp("a", "/api"), toApp("b", "/", openPaths+"/"), rule{"c", "/", "other", nil}))

	headers := []string{
		"Cookie: session=ann", "Authorization: Bearer own", "Connection: X-User",
		"X-User: forged", "x_user: forged", "X.User: forged", "X-Role: forged", "Remote-Groups: forged",
	}

	for url, want := range map[string]string{"a/": "ann,", "a/api": ",Bearer own", "b/": ",Bearer own"} {
		got := p.ask("GET "+url[1:], url[:1], headers...).seen.Header
		equal(t, url, got.Get("X-User")+","+got.Get("Authorization"), want)
		if strings.Contains(fmt.Sprint(got), "forged") {
			t.Errorf("%s gets %v", url, got)
		}
	}
	equal(t, "header for another application", p.ask("GET /", "c", headers...).seen.Header.Get("X-Role"), "forged")
}

func TestIdentityIsNoTrailer(t *testing.T) {
	t.Parallel()
	trailers := make(chan http.Header, 1)
	services := usualServices(t)
	services["app"] = startEndpoint(t, func(_ http.ResponseWriter, r *http.Request) {
		io.Copy(io.Discard, r.Body)
		trailers <- r.Trailer
	})

	c := startProxy(t, parsedTable(t, services, toApp("a", "/", withLogin))).dial()
	c.send("POST /", "a", "Cookie: session=ann", "Transfer-Encoding: chunked", "Trailer: Remote-User")
	c.write("4\r\nbody\r\n0\r\nRemote-User: forged\r\n\r\n")

	equal(t, "status", c.reply().StatusCode, 200)
	equal(t, "trailers", fmt.Sprint(receive(t, trailers)), "map[]")
}

func TestPasswordNamesItsUser(t *testing.T) {
	t.Parallel()
	services := usualServices(t)
	services["login"] = startEndpoint(t, func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("Remote-User", "eve") })

	table := parsedTable(t, services, toApp("a", "/", withPassword, "poplin/user-header: x-user"), toApp("a", "/api"),
		rule{"b", "/", "other", []string{withPassword}}, toApp("c", "/", withLogin))
	table.AccessLog = true
	p := startProxy(t, table)

	for url, want := range map[string]string{"a/": "ann", "a/api": "", "b/": ""} {
		headers := []string{asAnn, "Connection: X-User", "X-Remote-User: forged", "remote_user: forged"}
		if url != "b/" {
			headers = append(headers, "X-User: forged", "X_User: forged")
		}

		got := p.ask("GET "+url[1:], url[:1], headers...).seen.Header
		equal(t, url, strings.Join(got.Values("X-User"), ","), want)
		if strings.Contains(fmt.Sprint(got), "forged") {
			t.Errorf("%s gets %v", url, got)
		}
	}

	p.ask("GET /", "c")
	p.ask("GET /", "a", "Authorization: Basic Ym9iOndyb25n") // bob:wrong
	eventually(t, "all requests are logged", func() bool { return strings.Count(p.logs.String(), "\n") == 5 })

	for text, want := range map[string]int{`"user":"ann"`: 2, `"user":"eve"`: 1, `"user"`: 3} {
		equal(t, text, strings.Count(p.logs.String(), text), want)
	}
}

func TestAccessLogNamesUserOfLoginServer(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		header, want string
		isRefused    bool
	}{
		"oauth2-proxy without --set-xauthrequest": {header: "Gap-Auth", want: "eve"},
		"listed user":    {header: "X-Vouch-User", want: "eve"},
		"listed address": {header: "X-Mail-Email", want: "eve"},
		"usual address":  {header: "Remote-Email", want: "eve"},
		"token":          {header: "X-User-Token"},
		"not listed":     {header: "X-Other-User"},
		"refused":        {header: "Gap-Auth", isRefused: true},
		"only claimed":   {header: "X-Nothing"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			services := usualServices(t)
			services["login"] = startEndpoint(t, func(w http.ResponseWriter, r *http.Request) {
				maps.Copy(w.Header(), r.Header) // some servers return the headers that they get
				w.Header().Set(c.header, "eve")
				if c.isRefused {
					w.WriteHeader(http.StatusUnauthorized)
				}
			})

			const listed = "auth-response-headers: X-Mail-Email, X-User-Token, X-Vouch-User"
			table := parsedTable(t, services, toApp("a", "/", withLogin, listed))
			table.AccessLog = true
			p := startProxy(t, table)

			p.ask("GET /", "a", "Gap-Auth: forged", "X-Vouch-User: forged", "Remote-User: forged", "Remote-Email: forged", asAnn)
			eventually(t, "the request is logged", func() bool { return strings.HasSuffix(p.logs.String(), "\n") })

			var line accessLine
			must(t, json.Unmarshal([]byte(p.logs.String()), &line))
			equal(t, "user", line.User, c.want)
		})
	}
}
