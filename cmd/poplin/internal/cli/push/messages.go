package push

import (
	"net/netip"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/author/push"
	"github.com/poplin-net/poplin/schema"
)

// One login carries all of a push, because a login may cost the user a password or the touch of a key.
// Each message is a line of JSON. Programs of other releases read them, so they only gain fields.
//
//	host                        user's machine
//	hello                  →
//	                       ←    offer
//	report with the plan   →
//	                       ←    order, and the contents of the files that the host lacks
//	reports of progress    →
//	report of the end      →

// hostCommand is the subcommand of remote.Command that serves a push.
const hostCommand = "push"

// hello describes a host, so that the user's machine sends nothing to a wrong one.
type hello struct {
	Node       string       `json:"node"`
	Addresses  []netip.Addr `json:"addresses,omitempty"`
	PublicKeys []string     `json:"publicKeys,omitempty"` // the present one and the next one
	// Follows says why the host takes no push, or is "".
	Follows      string `json:"follows,omitempty"`
	HasGossipKey bool   `json:"hasGossipKey,omitempty"`
	// GossipKeySums has a checksum of each key in that file. It is empty if the user cannot read it.
	GossipKeySums []string `json:"gossipKeySums,omitempty"`
}

// offer has the revision. With WantsGossipKey it has nothing else, and the host ends after its report.
type offer struct {
	Tree     api.Tree      `json:"tree,omitzero"`
	Files    push.Manifest `json:"files,omitempty"`
	Patterns []byte        `json:"patterns,omitempty"`

	WantsGossipKey bool `json:"wantsGossipKey,omitempty"`
}

// order has a host apply the offer.
type order struct {
	GossipKey []byte        `json:"gossipKey,omitempty"` // for a host that has none
	Timeout   time.Duration `json:"timeout"`
}

// report is any later message of a host.
type report struct {
	Plan      *api.Plan   `json:"plan,omitempty"`
	Change    push.Change `json:"change,omitzero"`
	GossipKey []byte      `json:"gossipKey,omitempty"`

	// Progress is a line for the user. With IsDone, the node runs the revision.
	Progress string `json:"progress,omitempty"`
	// IsWait says that Progress tells what the host waits for.
	IsWait bool `json:"wait,omitempty"`
	IsDone bool `json:"done,omitempty"`

	// Error ends the push on this host, with an exit code.
	Error       string             `json:"error,omitempty"`
	Code        int                `json:"code,omitempty"`
	Diagnostics schema.Diagnostics `json:"diagnostics,omitempty"`
}
