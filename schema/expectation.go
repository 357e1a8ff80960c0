package schema

import "net/netip"

// Expectation states who must reach a server, and who must not.
type Expectation struct {
	Meta
	To Destination
	// Each client in Allow must get through by the way that To names. No client in Deny may get through by any way.
	Allow, Deny []Clients
	// Only says that nobody outside of Allow may get through by any way.
	Only bool
}

// Destination is what a client connects to. One of URL, Address, Name and Labels is set.
type Destination struct {
	Text  string // as written
	Place Place

	// URL has the scheme http or https, a host in lower case without a port, and a path that starts with a slash.
	URL     *URL
	Address netip.Addr

	// Kind is "service" or "pod" if the text begins with that word. Otherwise Name is that of a Service, a pod or a node.
	Kind string
	// Namespace is "" if the text names none.
	Namespace string
	Name      string
	// Labels select pods.
	Labels map[string]string

	// Port is zero if the text has none. Protocol is 0 if the text has none.
	Port     PortRef
	Protocol Protocol
}

// URL is the destination of an HTTP request.
type URL struct {
	TLS        bool
	Host, Path string
}

// String formats the URL.
func (u URL) String() string {
	if u.TLS {
		return "https://" + u.Host + u.Path
	}
	return "http://" + u.Host + u.Path
}

// Clients names some clients. One of Group, Range, Name and Labels is set.
type Clients struct {
	Text  string // as written
	Place Place

	Group ClientGroup
	// Range is masked. A single address has its full length.
	Range netip.Prefix

	// Namespace is "" if the text names none. Name is then that of a node, or else of a pod.
	Namespace string
	Name      string
	// Labels select pods. The map is empty, and not nil, for all pods of a namespace.
	Labels map[string]string
}

// ClientGroup is a word for many clients.
type ClientGroup string

// The groups.
const (
	Internet  ClientGroup = "internet" // the public addresses that are not those of nodes
	AllNodes  ClientGroup = "nodes"
	AllPods   ClientGroup = "pods"
	Everybody ClientGroup = "everybody"
)
