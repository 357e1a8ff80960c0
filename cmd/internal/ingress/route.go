package ingress

import (
	"bytes"
	"cmp"
	"encoding/json"
	"net/netip"
	"reflect"
	"strconv"
	"time"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/router"
)

// Route is a schema.Route as a proxy needs it; the fields are described there.
//
// No proxy serves a route of which it misses a part. A route with more than the basic fields is encoded as a refused one,
// with the real one inside, and a proxy takes that only if it knows all its keys. The Extras and Closed stand beside it,
// where unknown keys are skipped: without them, a proxy serves what the route's document says.
// Saved tables and the previous release have this form.
type Route struct {
	// Document is NAMESPACE/NAME. Counters and the access log name it.
	Document string           `json:"document"`
	Host     string           `json:"host,omitempty"`
	Match    schema.PathMatch `json:"match"`
	Path     string           `json:"path,omitempty"`
	StandIn  string           `json:"standIn,omitempty"`

	// Backend is a key of Table.Backends.
	Backend  string                 `json:"backend,omitempty"`
	Protocol schema.BackendProtocol `json:"protocol,omitempty"`
	Timeouts Timeouts               `json:"timeouts,omitzero"`

	Redirect bool                `json:"redirect,omitempty"`
	Allow    []netip.Prefix      `json:"allow,omitempty"`
	Deny     []netip.Prefix      `json:"deny,omitempty"`
	MaxBody  int64               `json:"maxBody,omitempty"`
	Options  schema.RouteOptions `json:"options,omitzero"`
	Extras   schema.RouteExtras  `json:"-"`
	Closed   *Closed             `json:"-"` // or nil

	// Refused says that the route answers all its requests with an error.
	Refused bool `json:"refused,omitempty"`
	Guarded bool `json:"guarded,omitempty"`
	// IsUnknown says that the route is refused because this program does not know a part of it.
	IsUnknown bool `json:"-"`
}

// NewRoute converts a route of the documents.
func NewRoute(route *schema.Route) Route {
	out := Route{
		Document: route.Document.String(), Host: route.Host, Match: route.Match, Path: route.Path, StandIn: route.StandIn,
		Backend: route.Application, Protocol: route.Backend.Protocol, Timeouts: Timeouts(route.Timeouts),
		Redirect: route.Redirect, Allow: route.Allow, Deny: route.Deny, MaxBody: route.MaxBody, Options: route.Options,
		Extras: route.Extras,
	}

	// The logins of a refused route may be incomplete. It still protects the paths that it would lead to.
	if route.Refusal != "" {
		out.Refused = true
		out.Guarded = route.Guarded || route.Options.HasLogin()
		out.Options = schema.RouteOptions{Rewrite: route.Options.Rewrite}
		out.Extras = schema.RouteExtras{}
		return out
	}

	if closesLogin := route.ClosesOpenLogin(); closesLogin || len(route.Closed) > 0 {
		out.Closed = &Closed{Paths: route.Closed, OpenLogin: closesLogin}
	}
	return out
}

// Closed is what a proxy closes of a route because it would be open by mistake.
type Closed struct {
	Paths []schema.ClosedPaths `json:"paths,omitempty"`
	// OpenLogin closes the whole route while its login server admits everybody.
	OpenLogin bool `json:"openLogin,omitempty"`
}

// ClosesOpenLogin reports whether the route is closed while its login server admits everybody.
func (r *Route) ClosesOpenLogin() bool { return r.Closed != nil && r.Closed.OpenLogin }

// Compile converts the route for the router.
func (r *Route) Compile() (*router.Route, error) {
	listed := &schema.Route{
		Host: r.Host, Match: r.Match, Path: r.Path, Application: r.Backend,
		Allow: r.Allow, Deny: r.Deny, Options: r.Options, Guarded: r.Guarded,
	}
	if r.Refused {
		listed.Refusal = "refused"
	}
	return router.Compile(listed)
}

// Root returns the shortest path of the route.
func (r *Route) Root() string { return cmp.Or(r.StandIn, r.Path, "/") }

// IsRestricted reports whether the route is not meant for all clients.
func (r *Route) IsRestricted() bool {
	return r.Guarded || len(r.Allow)+len(r.Deny) > 0 || r.Options.HasLogin()
}

// IsImplied reports whether the route is a redirect that an annotation has added to a site.
func (r *Route) IsImplied() bool { return r.Options.Location != nil && r.Options.Location.IsImplied }

// basic returns the fields that are encoded without an inner route. The list must not grow.
func (r *Route) basic() Route {
	return Route{
		Document: r.Document, Host: r.Host, Match: r.Match, Path: r.Path, Backend: r.Backend, Protocol: r.Protocol, Timeouts: r.Timeouts,
		Redirect: r.Redirect, Allow: r.Allow, Deny: r.Deny, MaxBody: r.MaxBody, Refused: r.Refused, Extras: r.Extras, Closed: r.Closed,
	}
}

// isBasic reports whether the route has only those fields.
func (r *Route) isBasic() bool { return r.hasBasicMatch() && reflect.DeepEqual(*r, r.basic()) }

func (r *Route) hasBasicMatch() bool {
	return r.Match == schema.MatchExact || r.Match == schema.MatchPrefix || r.Match == schema.MatchDefault
}

// plainRoute is a Route without its methods for JSON.
type plainRoute Route

// envelope is the JSON of a Route.
type envelope struct {
	plainRoute
	Inner  json.RawMessage    `json:"inner,omitempty"`
	Extras schema.RouteExtras `json:"extras,omitzero"`
	Closed *Closed            `json:"closed,omitempty"`
}

// MarshalJSON implements json.Marshaler.
func (r Route) MarshalJSON() ([]byte, error) {
	inner, err := json.Marshal(plainRoute(r))
	if err != nil || (r.isBasic() && r.Extras == schema.RouteExtras{} && r.Closed == nil) {
		return inner, err
	}

	outer := plainRoute{Document: r.Document, Host: r.Host, Match: r.Match, Path: r.Path, Backend: r.Backend, Refused: true}
	switch {
	case r.isBasic():
		outer = plainRoute(r)
	case r.IsImplied():
		outer.Match = "" // takes no request, so the site works without the redirect
	case !r.hasBasicMatch():
		outer.Match = schema.MatchPrefix
		outer.Path = cmp.Or(r.StandIn, "/")
	}
	return json.Marshal(envelope{outer, inner, r.Extras, r.Closed})
}

// UnmarshalJSON implements json.Unmarshaler.
func (r *Route) UnmarshalJSON(data []byte) error {
	var outer envelope
	if err := json.Unmarshal(data, &outer); err != nil {
		return err
	}
	if outer.Inner != nil {
		data = outer.Inner
	}

	decoder := json.NewDecoder(bytes.NewReader(data))
	decoder.DisallowUnknownFields()

	*r = Route{}
	err := decoder.Decode((*plainRoute)(r)) // it sets the known fields even if it fails

	hasKnownMatch := r.hasBasicMatch() || r.Match == schema.MatchPattern
	if !hasKnownMatch {
		*r = Route(outer.plainRoute)
	}
	if err != nil || !hasKnownMatch {
		r.CloseAsUnknown()
	}

	r.Extras = outer.Extras
	r.Closed = outer.Closed
	return nil
}

// CloseAsUnknown refuses a route with a part that this program does not know. That part may be a restriction.
func (r *Route) CloseAsUnknown() {
	r.Refused = true
	r.Guarded = true
	r.IsUnknown = true
}

// BackendName formats a backend as NAMESPACE/NAME:PORT. It is "" for a route without one.
func BackendName(b schema.RouteBackend) string {
	if b.Service.Name == "" {
		return ""
	}
	return b.Service.String() + ":" + cmp.Or(b.Port.Name, strconv.Itoa(int(b.Port.Number)))
}

// Timeouts are schema.RouteTimeouts.
type Timeouts struct {
	Connect time.Duration `json:"connect,omitempty"`
	Send    time.Duration `json:"send,omitempty"`
	Read    time.Duration `json:"read,omitempty"`
}
