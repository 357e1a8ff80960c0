package api

import (
	"context"
	"errors"
	"net/url"
)

// Reporter is a Backend whose parts have reports by name. A new report needs no new type or route in this package.
type Reporter interface {
	// Report returns a value that is encoded as JSON. The error is an *UnknownError if there is no report with the name.
	Report(ctx context.Context, name string) (any, error)
}

// ReadReport asks a Reporter. A missing report is no *UnknownError, because the program has named it, and not its user.
func ReadReport[Report any](ctx context.Context, c *Client, name string) (Report, error) {
	report, err := get[Report](ctx, c, "/v1/reports/"+url.PathEscape(name))
	if unknown, ok := errors.AsType[*UnknownError](err); ok {
		return report, errors.New(unknown.Message)
	}
	return report, err
}
