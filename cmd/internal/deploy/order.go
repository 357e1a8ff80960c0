package deploy

import (
	"encoding/json"
	"fmt"
	"strings"
	"time"
	"unicode"

	"github.com/poplin-net/poplin/cmd/internal/places"
	"github.com/poplin-net/poplin/schema"
)

// OrderCommand is the hidden command of the program that takes an Order as its argument, and the request of `poplin remote` that runs it.
const OrderCommand = "order"

// Order is one host's part of a command of `poplin project`. It passes between releases, so it only gains fields.
type Order struct {
	Verb Verb `json:"verb"`
	// Cluster and Node name the host that is meant. The user's settings of ssh may lead to another one.
	Cluster string `json:"cluster"`
	Node    string `json:"node"`

	Project     schema.Name `json:"project"`
	ComposeName string      `json:"composeName"`
	// IsSelected says that the documents want the project on this host.
	IsSelected bool `json:"selected,omitempty"`
	// IsUnlisted says that the cluster does not know the project, so that ComposeName is only the default.
	IsUnlisted bool `json:"unlisted,omitempty"`

	Service string `json:"service,omitempty"`

	Logs    LogOptions  `json:"logs,omitzero"`
	Process ExecOptions `json:"process,omitzero"`
	Pull    bool        `json:"pull,omitempty"`
	Keep    bool        `json:"keep,omitempty"`

	// Peer is the other host of a move.
	Peer  string `json:"peer,omitempty"`
	Force bool   `json:"force,omitempty"`

	// Without has the places that an Export may lack.
	Without places.List `json:"without,omitempty"`
	// DryRun has a Purge print what it would delete, as a JSON list. With Confirmed, it deletes nothing but that list.
	DryRun    bool     `json:"dryRun,omitempty"`
	Confirmed []string `json:"confirmed,omitzero"`
}

// Verb says what an Order does.
type Verb string

// The verbs of users.
const (
	Logs    Verb = "logs"
	Exec    Verb = "exec"
	Restart Verb = "restart"
	Apply   Verb = "apply"
	Adopt   Verb = "adopt"
	Stop    Verb = "stop"
	Start   Verb = "start"
	Export  Verb = "export"
	Import  Verb = "import"
	Purge   Verb = "purge"
	Move    Verb = "move" // on the source. Its input is the output of Receive, and the reverse
)

// The verbs for the target of a move.
const (
	Receive Verb = "receive"
	CallOff Verb = "call-off" // keeps the copy from starting, before the source starts again
)

// LogOptions choose the lines of Logs.
type LogOptions struct {
	Follow bool `json:"follow,omitempty"`
	// Since is a time, and Age a time before that of the host's clock.
	Since time.Time     `json:"since,omitzero"`
	Age   time.Duration `json:"age,omitempty"`
	// Tail limits the past lines of each container, unless it is nil.
	Tail *uint `json:"tail,omitempty"`
}

// ExecOptions describe the process of Exec. Without a command, that is a shell.
type ExecOptions struct {
	Command  []string `json:"command,omitempty"`
	User     string   `json:"user,omitempty"`
	Terminal bool     `json:"terminal,omitempty"`
}

// The exit codes of an order that has failed. They are those of poplin.
const (
	ExitFailed     = 4
	ExitExecFailed = 125
)

// Encode returns an argument without control characters, which not every login shell can quote.
func (o Order) Encode() string {
	plain, _ := json.Marshal(o) // it has only plain values

	var out strings.Builder
	for _, r := range string(plain) {
		if unicode.IsControl(r) {
			fmt.Fprintf(&out, `\u%04x`, r)
		} else {
			out.WriteRune(r)
		}
	}
	return out.String()
}

// DecodeOrder refuses an order of which this release would ignore a part.
func DecodeOrder(argument string) (o Order, err error) {
	decoder := json.NewDecoder(strings.NewReader(argument))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&o); err != nil {
		return o, fmt.Errorf("the host does not understand the request (%w); use the same release of Poplin on both sides", err)
	}

	if !IsPlainName(o.ComposeName) {
		return o, fmt.Errorf("%q is no name of a compose project", o.ComposeName)
	}
	return o, nil
}

// IsPlainName reports whether Docker accepts a name for a volume. Such a name is also safe as that of a file, and as an argument.
func IsPlainName(name string) bool {
	const letters = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789"
	return name != "" && strings.Contains(letters, name[:1]) && strings.Trim(name, letters+"_.-") == ""
}
