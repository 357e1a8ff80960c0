package api

import (
	"context"
	"net/http"
	"net/url"
)

// The actions, by which the commands that systemd runs talk to the daemon. Each returns at once, and may be repeated.
const (
	// DrainUnit drains the pod of the unit in its argument, if systemd is stopping that.
	DrainUnit = "drain-unit"
	// CheckUnit asks whether the unit in its argument runs, and all nodes send connections to its pod.
	CheckUnit = "check-unit"
	// FollowUnits has the daemon read the units of all pods again.
	FollowUnits = "follow-units"
)

// Progress is the answer to an action.
type Progress struct {
	// Missing says why the action has not reached its aim yet, or is "".
	Missing string `json:"missing,omitempty"`
}

// Act calls an action of a part of the daemon. The error is an *UnknownError if a repetition is of no use.
func (c *Client) Act(ctx context.Context, name, argument string) (p Progress, err error) {
	err = c.call(ctx, http.MethodPost, "/v1/actions/"+url.PathEscape(name)+"?argument="+url.QueryEscape(argument), nil, &p)
	return p, err
}
