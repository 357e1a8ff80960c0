//gate:norace The package has no goroutines.

package ingress

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/schema"
)

func convert(t *testing.T, from, to any, edits ...string) {
	t.Helper()
	encoded, err := json.Marshal(from)
	if err == nil {
		err = json.Unmarshal([]byte(strings.NewReplacer(edits...).Replace(string(encoded))), to)
	}
	if err != nil {
		t.Fatal(err)
	}
}

func TestRoutesSurviveTheirEncoding(t *testing.T) {
	password := schema.RouteOptions{Password: &schema.RoutePassword{Secret: schema.Name{Namespace: "a", Name: "b"}}}
	implied := schema.RouteOptions{Location: &schema.RouteLocation{URL: "/app", Status: 302, IsImplied: true}}

	for _, route := range []Route{
		{Match: schema.MatchPrefix, Path: "/", MaxBody: 1},
		{Match: schema.MatchExact, Path: "/a", Options: password},
		{Match: schema.MatchPattern, Path: "/app/.*", StandIn: "/app"},
		{Match: schema.MatchExact, Path: "/", Options: implied},
	} {
		var got Route
		if convert(t, route, &got); !reflect.DeepEqual(got, route) {
			t.Errorf("%+v becomes %+v", route, got)
		}
	}
}

func TestUnknownPartClosesItsRoute(t *testing.T) {
	limited := schema.RouteOptions{RateLimit: &schema.RouteRateLimit{PerSecond: 1}}
	table := Table{Routes: []Route{{Match: schema.MatchPattern, Path: "/a.*", StandIn: "/", Options: limited}, {Match: schema.MatchPrefix, Path: "/b"}}}

	for _, edit := range [][]string{
		{`"options"`, `"country":"x","options"`}, {`"rateLimit"`, `"captcha"`}, {`"perSecond"`, `"perDay"`},
		{`"perSecond":1`, `"perSecond":"1"`}, {`"pattern"`, `"glob"`},
	} {
		var got, saved Table
		convert(t, table, &got, edit...)
		convert(t, got, &saved)

		if r := got.Routes[0]; !r.Refused || !r.IsUnknown || r.Path == "" || !saved.Routes[0].Refused || got.Routes[1].Refused {
			t.Errorf("%s: %+v", edit[1], got.Routes)
		}
	}
}

// A daemon of 0.3.0 sends these keys, and its proxy has saved them.
func TestRouteOfRelease030OpensWhole(t *testing.T) {
	const saved = `{"document":"default/a","host":"a.test","match":"prefix","path":"/a","backend":"default/a:http","protocol":"h2c",` +
		`"redirect":true,"allow":["10.0.0.0/8"],"deny":["10.1.0.0/16"],"maxBody":1,"refused":true}`

	var route Route
	var again json.RawMessage
	convert(t, json.RawMessage(saved), &route)
	convert(t, route, &again)

	if route.IsUnknown || string(again) != saved {
		t.Errorf("got %s", again)
	}
}

func TestRouteOfRelease040OpensWhole(t *testing.T) {
	const saved = `{"document":"default/a","host":"a.test","match":"prefix","path":"/a","backend":"default/a:http","refused":true,` +
		`"inner":{"document":"default/a","host":"a.test","match":"pattern","path":"/a/(.*)","standIn":"/a","backend":"default/a:http",` +
		`"options":{"rateLimit":{"perSecond":5},"password":{"realm":"Staff","secret":"default/users"},"rewrite":"/${1}"},"guarded":true}}`

	var route Route
	var again json.RawMessage
	convert(t, json.RawMessage(saved), &route)
	convert(t, route, &again)

	if route.Refused || route.Options.Password == nil || string(again) != saved {
		t.Errorf("got %s", again)
	}
}

func TestUnknownExtrasCloseNoRoute(t *testing.T) {
	extras := schema.RouteExtras{CORS: &schema.RouteCORS{Methods: "GET"}}
	limited := schema.RouteOptions{RateLimit: &schema.RouteRateLimit{PerSecond: 1}}

	for _, options := range []schema.RouteOptions{{}, limited} {
		route := Route{Match: schema.MatchPrefix, Path: "/", Extras: extras, Options: options}

		var without, with Route
		convert(t, route, &without, `"extras"`, `"unknown"`)
		convert(t, route, &with)

		if without.Refused || !reflect.DeepEqual(with, route) {
			t.Errorf("%+v becomes %+v, and %+v with unknown extras", route, with, without)
		}
	}
}
