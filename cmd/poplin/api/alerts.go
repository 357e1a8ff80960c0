package api

import (
	"context"
	"net/http"

	"github.com/poplin-net/poplin/overlay/record"
)

// Alerts are the serious problems of the whole cluster, as one node sees them.
type Alerts struct {
	APIVersion string  `json:"apiVersion"`
	Kind       string  `json:"kind"`
	Node       string  `json:"node"`
	Alerts     []Alert `json:"alerts"`
	// Omitted counts further alerts, which only their own nodes list.
	Omitted int `json:"omitted,omitempty"`
	// Others are the problems that are no alerts: all of this node, and the worst of each peer.
	Others []Alert `json:"others,omitempty"`
	// Notifiers lists the nodes whose poplin-notify runs, by the name of a target.
	Notifiers map[string][]string `json:"notifiers,omitempty"`
}

// Alert is a problem that a person must act on.
type Alert struct {
	Problem record.Problem `json:"problem"`
	// Nodes are those that have the problem. It is empty for a Service or a route.
	Nodes []string `json:"nodes,omitempty"`
}

// Alerts returns the serious problems of the whole cluster.
func (c *Client) Alerts(ctx context.Context) (Alerts, error) {
	var alerts Alerts
	err := c.call(ctx, http.MethodGet, "/v1/alerts", nil, &alerts)
	return alerts, err
}
