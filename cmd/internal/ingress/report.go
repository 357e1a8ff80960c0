package ingress

import (
	"context"
	"net/url"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/companion"
)

// Program is the name of the proxy's program, user and group. It also names the daemon's socket for it.
const Program = "poplin-ingress"

// ReportInterval is the longest time between two reports of a running proxy.
const ReportInterval = 5 * time.Second

// Report is the state of a proxy.
type Report struct {
	// Version is that of the table that it serves.
	Version string `json:"version"`
	// Fingerprint is the SHA-256 digest of its public key for other proxies, in unpadded base64.
	Fingerprint  string             `json:"fingerprint"`
	Certificates []CertificateState `json:"certificates,omitempty"`
	Traffic      []Traffic          `json:"traffic,omitempty"`
	// PeerFailure says with which peers the proxy cannot share certificates, and why.
	PeerFailure string `json:"peerFailure,omitempty"`

	// Routes has the routes with recent requests or any error. HasRoutes is false until the proxy counts requests.
	Routes    []RouteState `json:"routes,omitempty"`
	HasRoutes bool         `json:"hasRoutes,omitempty"`

	// Closures has at most one entry for each document.
	Closures []Closure `json:"closures,omitempty"`
}

// Closure says why a proxy cannot serve a route that the daemon takes for good, such as a missing file of the host.
type Closure struct {
	RouteKey
	Reason string `json:"reason"` // continues "URL answers 503: "
	Remedy string `json:"remedy"`
}

// The texts of a Closure for a route that the proxy's release does not know.
const (
	OutdatedReason = "the proxy is older than the daemon, and lacks a feature of the route"
	OutdatedRemedy = "install the same release of both, then run `systemctl restart 'poplin-ingress@*'`"
)

// CertificateState is what a proxy has for one Certificate of its table.
type CertificateState struct {
	Name string `json:"name"`
	// Origin is "" while the proxy has no certificate. Issuer, NotBefore and NotAfter are then empty, too.
	Origin    Origin    `json:"origin,omitempty"`
	Issuer    string    `json:"issuer,omitempty"`
	NotBefore time.Time `json:"notBefore,omitzero"`
	NotAfter  time.Time `json:"notAfter,omitzero"`
	// CoveredBy is the wildcard whose certificate serves the name, or "".
	CoveredBy string `json:"coveredBy,omitempty"`

	// Failure says why the certificate cannot be had or renewed, and Remedy what a person can do. Both are "" while
	// the first attempt runs.
	Failure string `json:"failure,omitempty"`
	Remedy  string `json:"remedy,omitempty"`
	// Retry is the time of the next order after a failure.
	Retry time.Time `json:"retry,omitzero"`
}

// Origin is where a proxy has a certificate from.
type Origin string

// The origins.
const (
	FromFiles Origin = "files"
	Ordered   Origin = "ordered"
	Copied    Origin = "copied"
)

// LatencyBounds are the upper bounds of the buckets in Traffic.Latency, in seconds.
var LatencyBounds = [...]float64{0.005, 0.025, 0.1, 0.5, 2.5, 10}

// Traffic counts the requests for the routes of one document since the proxy started.
type Traffic struct {
	// Document is "" for the requests that matched no route.
	Document string `json:"document"`
	// Responses counts by the first digit of the status, from 1xx to 5xx.
	Responses [5]uint64 `json:"responses"`
	// Latency counts the responses whose header took at most each of the LatencyBounds, and Seconds is the sum of all.
	Latency [len(LatencyBounds)]uint64 `json:"latency"`
	Seconds float64                    `json:"seconds"`
	// Retries counts the attempts that went to another endpoint after a failure.
	Retries uint64 `json:"retries,omitempty"`
}

// Client is a proxy's connection to its daemon.
type Client struct {
	socket *companion.Client
	path   string
}

// NewClient returns the client of the proxy in a pod, which is named like its network namespace: NAMESPACE_NAME.
func NewClient(runDir, pod string) *Client {
	return &Client{socket: companion.NewClient(runDir, Program), path: "/v1/proxies/" + url.PathEscape(pod)}
}

// NextTable waits until the daemon has a table of another version, and returns it.
func (c *Client) NextTable(ctx context.Context, version string) (*Table, error) {
	return companion.Get[Table](ctx, c.socket, c.path+"/table?after="+url.QueryEscape(version))
}

// Report sends the state of the proxy.
func (c *Client) Report(ctx context.Context, r Report) error {
	return companion.Put(ctx, c.socket, c.path+"/report", r)
}
