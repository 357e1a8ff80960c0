package reach

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strconv"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/schema"
)

// Client is who connects. One field is set.
type Client struct {
	Pod  schema.Name
	Node string
	// Address may also be that of a pod or a node.
	Address netip.Addr
	// Future is a pod that does not exist yet. It may run on any node, and no policy limits its egress.
	Future *schema.Pod
}

// String names the client.
func (c Client) String() string {
	switch {
	case c.Future != nil:
		return "a new pod " + c.Future.Meta.Name.String()
	case c.Node != "":
		return "node " + c.Node
	case c.Address.IsValid():
		return c.Address.String()
	}
	return c.Pod.String()
}

// Target is what a client dials. One of Pod, Service, Node and Address is set, or only URL.
type Target struct {
	// Pod stands for its own address, and Service for its cluster IP or, if it is headless, for those of its endpoints.
	Pod, Service schema.Name
	// Node stands for its address on the underlay. With IsInner, and in a mesh, it is the gateway of its pods.
	Node    string
	IsInner bool
	// IsOther stands for a further address of Node that is in nodePortAddresses, such as that of a VPN.
	IsOther bool
	// Address may be that of anything.
	Address netip.Addr

	Protocol schema.Protocol
	Port     uint16
	// Family is 0 for the first one that the client and the target have.
	Family schema.Family
	// Via is the node that gets the packets of outside clients. It is "" for the node that announces Address now, or else for any.
	Via string

	// URL is a request for the proxy that the other fields lead to. Without them, it goes to each public address of its
	// proxies. The request has no login.
	URL schema.URL
}

// String names the target as `poplin explain packet --to` takes it.
func (t Target) String() string {
	name := t.Node
	switch {
	case t.Pod.Name != "":
		name = "pod/" + t.Pod.String()
	case t.Service.Name != "":
		name = t.Service.String()
	case t.Address.Is6():
		name = "[" + t.Address.String() + "]"
	case t.Address.IsValid():
		name = t.Address.String()
	case t.Node == "":
		return t.URL.String()
	}

	name += portText(t.Protocol, t.Port)
	if t.IsInner {
		name += " at its address in the pod network"
	}
	if t.IsOther {
		name += " at an address in nodePortAddresses"
	}
	if t.Via != "" {
		name += " through " + t.Via
	}
	if t.URL.Path != "" {
		return t.URL.String() + " at " + name
	}
	return name
}

func portText(protocol schema.Protocol, number uint16) string {
	switch {
	case !protocol.HasPorts():
		return ""
	case protocol == schema.TCP:
		return ":" + strconv.Itoa(int(number))
	}
	return fmt.Sprintf(":%d/%s", number, protocol.NFT())
}

// Server is a port of a pod, of a host, or of a machine outside of the cluster. One of Pod, Node and Address is set.
// A pod in the host's network counts as its node.
type Server struct {
	Pod      schema.Name
	Node     string
	Address  netip.Addr
	Protocol schema.Protocol
	Port     uint16
}

// String names the server. It is "" for the zero value.
func (s Server) String() string {
	switch {
	case s.Pod.Name != "":
		return s.Pod.String() + portText(s.Protocol, s.Port)
	case s.Node == "" && !s.Address.IsValid():
		return ""
	}
	return Target{Node: s.Node, Address: s.Address, Protocol: s.Protocol, Port: s.Port}.String()
}

// Cause says what stops a connection, or leaves its result unknown.
type Cause int

// The causes.
const (
	NoCause Cause = iota
	// Missing is a Service, port, pod, node or route that does not exist, or is down.
	Missing
	NoEndpoints
	// NoLocalEndpoint is a traffic policy Local on a node without an endpoint.
	NoLocalEndpoint
	// NotListening is a port that the pod does not declare.
	NotListening
	// DoubtfulProbe is an endpoint whose probe asks a port that the pod does not declare.
	DoubtfulProbe
	// Guard is a limit of the Cluster, such as clientCIDRs.
	Guard
	SourceRanges
	Policy
	Firewall
	// Route is a restriction of a route, or a route that is not served.
	Route
	// Elsewhere is a server or a placement that the documents do not describe.
	Elsewhere
)

// Way is the way of a connection to one endpoint.
type Way struct {
	// Verdict is never api.Partly.
	Verdict api.Verdict
	Cause   Cause
	// Server is zero if the connection ends before it gets one. Path is what the server gets from a proxy, or "".
	Server Server
	Path   string
	// IsUnstoppable says that no rule could stop the client, such as a host that connects to its own pod.
	IsUnstoppable bool
	// Depends is set if this way passes, but the connection may take another. It completes "that depends on".
	Depends string
	// Trail is set only by Trace, and only if the packet has one.
	Trail *Trail

	// obstacle is the check that has set Verdict, and passed has those that name a rule which allows the connection.
	obstacle check
	passed   []check
	// entry is the node that gets the packets of an outside client on this way. It is set only if other nodes give other verdicts.
	entry string
	// mayBeUnready says that the endpoint has a doubtful probe, so that it may get no connection.
	mayBeUnready bool
	// seen is the client as the server sees it.
	seen sender
}

// check is the result of one rule. Most answers are only counted, so its words are computed on demand.
type check struct {
	verdict api.Verdict
	cause   Cause
	// words may be nil if the check passes.
	words func() (reason, remedy string)
	// stopsIn reports whether the same packet would not pass this rule in another revision either. It may be nil.
	stopsIn func(*Network) bool
}

var pass = check{verdict: api.Passes}

// result returns a check with fixed words.
func result(verdict api.Verdict, cause Cause, format string, args ...any) check {
	return check{verdict: verdict, cause: cause, words: func() (string, string) { return fmt.Sprintf(format, args...), "" }}
}

// withRemedy returns the check with a remedy.
func (c check) withRemedy(remedy string) check {
	words := c.words
	c.words = func() (string, string) {
		reason, _ := words()
		return reason, remedy
	}
	return c
}

// after returns the way with one more check. The first failure stays, and so does the first doubt unless a failure follows.
func (w Way) after(c check) Way {
	w.mayBeUnready = w.mayBeUnready || c.cause == DoubtfulProbe

	switch {
	case w.Verdict == api.Fails:
	case c.verdict == api.Fails, c.verdict == api.Unknown && w.Verdict == api.Passes:
		w.Verdict, w.Cause, w.obstacle = c.verdict, c.cause, c
	case c.verdict == api.Passes && c.words != nil:
		w.passed = append(slices.Clip(w.passed), c)
	}
	return w
}

// Reason says what stops the connection or leaves it in doubt, and how to change that. If it passes, it is Allowance.
func (w Way) Reason() (reason, remedy string) {
	if w.Verdict == api.Passes {
		return w.Allowance(), ""
	}
	return w.obstacle.words()
}

// Allowance names the rules that let the connection through.
func (w Way) Allowance() string {
	text := ""
	for _, c := range w.passed {
		reason, _ := c.words()
		if text != "" {
			text += "; "
		}
		text += reason
	}
	return cmp.Or(text, "no rule restricts it")
}

// Answer has a way for each endpoint that a connection may get. It is never empty.
type Answer []Way

// Verdict sums the ways up. An endpoint with a doubtful probe gets connections only if it works, so it counts as working
// beside one that does. If a rule stops the way to such an endpoint, it is not known whether any connection fails there.
func (a Answer) Verdict() api.Verdict {
	var passes, fails, mayFail, unknown, doubtful bool
	for _, w := range a {
		passes = passes || w.Verdict == api.Passes
		fails = fails || w.Verdict == api.Fails && !w.mayBeUnready
		mayFail = mayFail || w.Verdict == api.Fails && w.mayBeUnready
		doubtful = doubtful || w.Cause == DoubtfulProbe
		unknown = unknown || w.Verdict == api.Unknown && w.Cause != DoubtfulProbe
	}

	switch {
	case passes && fails:
		return api.Partly
	case unknown, doubtful && !passes, mayFail && passes:
		return api.Unknown
	case passes:
		return api.Passes
	}
	return api.Fails
}

// rank orders answers from the worst to the best. One in doubt is better if some of its ways pass for certain, and worse
// if some fail for certain.
func (a Answer) rank() int {
	const (
		fails = iota
		doubtWithFailures
		doubt
		partly
		doubtWithPasses
		passes
	)
	has := func(v api.Verdict) bool { return slices.ContainsFunc(a, func(w Way) bool { return w.Verdict == v }) }

	switch verdict := a.Verdict(); {
	case verdict == api.Fails:
		return fails
	case verdict == api.Partly:
		return partly
	case verdict == api.Passes:
		return passes
	case has(api.Passes):
		return doubtWithPasses
	case has(api.Fails):
		return doubtWithFailures
	}
	return doubt
}

// Worst returns the first way that fails, or else the first one in doubt, or else the first one.
func (a Answer) Worst() Way {
	for _, verdict := range [...]api.Verdict{api.Fails, api.Unknown} {
		if i := slices.IndexFunc(a, func(w Way) bool { return w.Verdict == verdict }); i >= 0 {
			return a[i]
		}
	}
	return a[0]
}

// API returns the answer in words.
func (a Answer) API() api.Reach {
	out := api.Reach{Verdict: a.Verdict()}
	out.Reason, _ = a.Worst().Reason()

	for _, w := range a {
		way := api.ReachWay{Verdict: w.Verdict, Server: w.Server.String()}
		way.Reason, way.Remedy = w.Reason()
		out.Ways = append(out.Ways, way)
	}

	out.Ways = distinct(out.Ways)
	slices.SortStableFunc(out.Ways, func(a, b api.ReachWay) int { return cmp.Compare(a.Server, b.Server) })
	return out
}

// agree reports whether some answers have the same verdict, and the same kind of doubt.
func agree(cases []Answer) bool {
	return !slices.ContainsFunc(cases, func(a Answer) bool { return a.rank() != cases[0].rank() })
}

// either joins the answers for cases of which it is not known which one holds. If they differ, what passes is in doubt.
// circumstance completes "that depends on".
func either(circumstance string, cases ...Answer) Answer {
	all := slices.Concat(cases...)
	if agree(cases) {
		return all
	}

	worst := all.Worst()
	doubt := check{verdict: api.Unknown, cause: worst.Cause, stopsIn: worst.obstacle.stopsIn, words: func() (string, string) {
		reason, remedy := worst.Reason()
		return fmt.Sprintf("that depends on %s; at worst, %s", circumstance, reason), remedy
	}}
	for i, w := range all {
		switch w.Verdict {
		case api.Fails:
			all[i].obstacle = doubt
		case api.Passes:
			all[i].Depends = circumstance
		}
		all[i] = all[i].after(doubt)
	}
	return all
}
