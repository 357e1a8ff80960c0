package api

import (
	"context"
	"errors"
	"net/url"
)

// ReadReport returns the report of a part of the daemon.
// A missing report is no *UnknownError, because the program has named it, and not its user.
func ReadReport[Report any](ctx context.Context, c *Client, name string) (Report, error) {
	report, err := get[Report](ctx, c, "/v1/reports/"+url.PathEscape(name))
	if unknown, ok := errors.AsType[*UnknownError](err); ok {
		return report, errors.New(unknown.Message)
	}
	return report, err
}
