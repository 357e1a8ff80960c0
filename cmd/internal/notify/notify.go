// Package notify is the contract between the daemon and the program poplin-notify.
//
// The daemon knows what is wrong in the cluster, and the program decides when to tell whom. Once a second it reports its
// state on its socket, and reads a Feed. The daemon publishes that state by gossip, so the feed has the state of all
// notifiers. No URL of a target passes here.
package notify

import (
	"context"
	"hash/fnv"
	"regexp"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/companion"
	"github.com/poplin-net/poplin/overlay/record"
)

// Program is the name of the program, its user, its group and its socket.
const Program = "poplin-notify"

// ImportCommand is the hidden command that sets the program up with the settings of another host, from standard input.
const ImportCommand = "import"

// Interval is how often the program calls the daemon.
const Interval = time.Second

// The routes of the socket.
const (
	FeedPath   = "/v1/feed"
	ReportPath = "/v1/report"
)

// Codes of alerts that both sides know.
const (
	// CodeDaemonLost is the code of a node whose host answers, but not its daemon.
	CodeDaemonLost record.ProblemCode = "gossip-lost"
	// CodeUndelivered is the code of a target that does not take messages.
	CodeUndelivered record.ProblemCode = "notify-failed"
)

// Alert is a serious problem of the cluster. It is one alert, however many nodes have it.
type Alert struct {
	ID record.AlertID `json:"id"`
	// Topic is the same for alerts that replace each other, such as the rejections of two revisions.
	Topic   string         `json:"topic"`
	Problem record.Problem `json:"problem"`
	// Nodes are those that have the problem. It is empty for a problem of the whole cluster.
	Nodes []string `json:"nodes,omitempty"`
	// Planned says that the problem is expected for a while: its node was shut down in an orderly way, or is being added.
	Planned bool `json:"planned,omitempty"`
	// Notice says that this is good news, which only some targets want, and which has no end.
	Notice bool `json:"notice,omitempty"`
}

// NewAlert returns the alert of a problem. Variant tells it from others of its topic.
func NewAlert(topic, variant string, p record.Problem, nodes ...string) Alert {
	h := fnv.New32a()
	h.Write([]byte(topic + "\x00" + variant))

	return Alert{ID: record.AlertID(h.Sum32()), Topic: topic, Problem: p, Nodes: nodes}
}

// Remark returns the texts of an alert that is in no status, and so has no code.
func Remark(subject, what, remedy string) (p record.Problem) {
	p.Subject, p.What, p.Remedy = subject, what, remedy
	return p
}

// NodeAlert returns the alert of a node that does not answer.
func NodeAlert(node string, p record.Problem) Alert {
	p.Subject = "node " + node
	return NewAlert(p.Subject, string(p.Code), p, node)
}

// Describe says what is wrong, and on which nodes.
func Describe(p record.Problem, nodes []string) string {
	if len(nodes) == 0 || p.Subject == "node "+nodes[0] {
		return p.What
	}
	return "on " + record.JoinNames(nodes) + ": " + p.What
}

// Feed is the cluster as one daemon sees it.
type Feed struct {
	Cluster string `json:"cluster"`
	Node    string `json:"node"`
	// Alerts has the most serious ones first.
	Alerts []Alert `json:"alerts,omitempty"`
	// Unheard are the nodes whose problems are unknown at the moment. Their alerts are missing, but have not ended.
	Unheard []string `json:"unheard,omitempty"`
	// Omitted are the open alerts for which the lists have no room. They have not ended either.
	Omitted []record.AlertID `json:"omitted,omitempty"`
	// Senders are those of the other nodes, by node.
	Senders map[string][]record.Sender `json:"senders,omitempty"`
}

// Report is the state of a notifier.
type Report struct {
	Senders []record.Sender `json:"senders,omitempty"`
	// Failures says why the targets that are Failing do not take messages, by name.
	Failures map[string]string `json:"failures,omitempty"`
	// Incomplete are the targets of which only some recipients take messages.
	Incomplete []string `json:"incomplete,omitempty"`
}

var targetName = regexp.MustCompile(`^[a-z0-9][a-z0-9-]{0,31}$`)

// IsTargetName reports whether a target can have a name.
func IsTargetName(name string) bool { return targetName.MatchString(name) }

// TargetSubject returns the subject of the problems of a target.
func TargetSubject(name string) string { return "target " + name }

// Exchange sends a report to the daemon, and returns its feed.
func Exchange(ctx context.Context, c *companion.Client, r Report) (*Feed, error) {
	if err := companion.Put(ctx, c, ReportPath, r); err != nil {
		return nil, err
	}
	return companion.Get[Feed](ctx, c, FeedPath)
}
