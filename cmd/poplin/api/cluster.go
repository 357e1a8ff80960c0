package api

import (
	"context"
	"net/netip"
	"net/url"
	"strconv"
)

// ListQuery selects pods or services. Its zero value selects all.
type ListQuery struct {
	Namespace string
	// Node and Selector apply only to pods. Selector has the syntax of `kubectl get -l`.
	Node     string
	Selector string
	// Search has words that must all occur in NAMESPACE/NAME, the node, an address, a port, a type or a
	// label as KEY=VALUE, in any case. The labels of a service are its own and those of its selector.
	Search string
	// Offset is the number of matches to skip, and Limit the most to return, or 0 for all.
	Offset int
	Limit  int
}

// Encode returns the query of a URL.
func (q ListQuery) Encode() string {
	values := url.Values{}
	for key, value := range map[string]string{"namespace": q.Namespace, "node": q.Node, "labelSelector": q.Selector, "search": q.Search} {
		if value != "" {
			values.Set(key, value)
		}
	}
	for key, value := range map[string]int{"offset": q.Offset, "limit": q.Limit} {
		if value != 0 {
			values.Set(key, strconv.Itoa(value))
		}
	}
	return values.Encode()
}

// ParseListQuery is the inverse of Encode.
func ParseListQuery(values url.Values) (ListQuery, error) {
	q := ListQuery{
		Namespace: values.Get("namespace"), Node: values.Get("node"), Selector: values.Get("labelSelector"), Search: values.Get("search"),
	}

	for key, field := range map[string]*int{"offset": &q.Offset, "limit": &q.Limit} {
		if !values.Has(key) {
			continue
		}
		n, err := strconv.ParseUint(values.Get(key), 10, 30)
		if err != nil {
			return q, &QueryError{key + " must be a number from 0"}
		}
		*field = int(n)
	}
	return q, nil
}

// QueryError reports a request that is not valid.
type QueryError struct{ Message string }

func (e *QueryError) Error() string { return e.Message }

// Pods lists pods of the whole cluster, as one node knows them, sorted by namespace, name and node.
type Pods struct {
	APIVersion string `json:"apiVersion"`
	Kind       string `json:"kind"` // Pods
	Node       string `json:"node"`
	// Total counts all pods that match, before Offset and Limit.
	Total int          `json:"total"`
	Pods  []ClusterPod `json:"pods"`
	// Incomplete has the reasons why pods may be missing.
	Incomplete []string `json:"incomplete,omitempty"`
}

// ClusterPod is a pod or a container of any node.
type ClusterPod struct {
	Namespace   string       `json:"namespace"`
	Name        string       `json:"name"`
	Node        string       `json:"node"`
	Addresses   []netip.Addr `json:"addresses"`
	HostNetwork bool         `json:"hostNetwork,omitempty"`
	// Ready is false if the pod's node has failed.
	Ready bool `json:"ready"`
	// Reason says why the pod is not ready.
	Reason string `json:"reason,omitempty"`
	// Engine is the container engine, or "" for a pod that a document describes.
	Engine string `json:"engine,omitempty"`
	// Origin is FILE:LINE, or ENGINE:CONTAINER for a container of this node, or "".
	Origin string `json:"origin,omitempty"`
	// Labels of a container are only those that Services and policies name.
	Labels map[string]string `json:"labels,omitempty"`
	// IsClient says that the pod is a WireGuard client. The status of its node has its session.
	IsClient bool `json:"isClient,omitempty"`
}

// Services lists services with their frontends and this node's counters. Those that lack a ready
// endpoint come first; the rest of the order is by namespace and name.
type Services struct {
	APIVersion string `json:"apiVersion"`
	Kind       string `json:"kind"` // Services
	Node       string `json:"node"`
	// Total counts all services that match, before Offset and Limit.
	Total int `json:"total"`
	// Unavailable counts those of them that lack a ready endpoint. An ExternalName needs none.
	Unavailable int       `json:"unavailable"`
	Services    []Service `json:"services"`
}

// BriefStatus returns the status without ServiceList, which is long if there are many services.
func (c *Client) BriefStatus(ctx context.Context) (Status, error) {
	return get[Status](ctx, c, "/v1/status?brief")
}

// Pods returns pods of all nodes.
func (c *Client) Pods(ctx context.Context, q ListQuery) (Pods, error) {
	return get[Pods](ctx, c, "/v1/pods?"+q.Encode())
}

// Services returns services with their counters.
func (c *Client) Services(ctx context.Context, q ListQuery) (Services, error) {
	return get[Services](ctx, c, "/v1/services?"+q.Encode())
}

// BriefExplainService is ExplainService without Elements, for which the daemon has to wait for the end of a round.
func (c *Client) BriefExplainService(ctx context.Context, namespace, name string) (ServiceExplanation, error) {
	return get[ServiceExplanation](ctx, c, "/v1/explain/service/"+url.PathEscape(namespace)+"/"+url.PathEscape(name)+"?brief")
}
