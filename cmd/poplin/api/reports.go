package api

import (
	"context"
	"net/url"
)

// Reporter is a Backend whose parts have reports by name. A new report needs no new type or route in this package.
type Reporter interface {
	// Report returns a value that is encoded as JSON. The error is an *UnknownError if there is no report with the name.
	Report(ctx context.Context, name string) (any, error)
}

// ReadReport asks a Reporter.
func ReadReport[Report any](ctx context.Context, c *Client, name string) (Report, error) {
	return get[Report](ctx, c, "/v1/reports/"+url.PathEscape(name))
}
