// Package nodekeys keeps the key of a host and its Node document in step, for spec.gossip.nodeKeys.
//
//	keeper.go   the daemon compares its key with the documents, and changes to the next one
//	enroll.go   the documents that make a host a member
//	rekey.go    whether the commit with a new key can reach all nodes
//
// The node key is the WireGuard key, also with other backends. Package membership seals gossip with it.
package nodekeys

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/rollout"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/wireguard"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/text"
)

// formerLifetime is how long gossip also uses the former key. Peers need it until they have the commit with
// the new one, and it is by gossip that they learn of that commit before their next poll.
const formerLifetime = 10 * time.Minute

// ErrKeyDiffers says that the Node document of this host has a key that the host lacks.
var ErrKeyDiffers = errors.New("its Node document has another key")

// Keeper makes a daemon use the key of its Node document. It is safe for concurrent use.
type Keeper struct {
	Node     string
	StateDir string
	Keys     *wireguard.Keys
	// Revoked returns the keys and nodes that the newest revision revokes, whether or not that runs.
	Revoked func() rollout.Revocations
	// Kick requests a round.
	Kick func()
	Log  *slog.Logger
}

// Expected returns the key that the other nodes expect of this one, or "".
func (k Keeper) Expected(c *schema.Config) string {
	if n := c.Node(k.Node); n != nil {
		return cmp.Or(k.Revoked()[k.Node].PublicKey, n.PublicKey)
	}
	return ""
}

// Follow creates the key if the documents need one, and changes to the next or a former key if they have it.
// It returns ErrKeyDiffers if they need a key that this host does not have.
func (k Keeper) Follow(c *schema.Config) error {
	k.changeTo(k.Expected(c))

	if !c.Cluster.NodeKeys {
		return nil
	}
	if err := k.Keys.Ensure(); err != nil {
		return err
	}
	if k.differs(c) {
		return ErrKeyDiffers
	}
	return nil
}

// changeTo changes to a key that this host has prepared, or has used before. It ignores any other.
func (k Keeper) changeTo(key string) {
	var err error
	keepFormer := time.Now().Add(formerLifetime)

	changed := key != "" && key == k.Keys.Next()
	if changed {
		err = k.Keys.Adopt(keepFormer)
	} else {
		changed, err = k.Keys.Revert(key, keepFormer)
	}

	if err != nil {
		k.Log.Warn("cannot save the change of the node key", "error", err)
	}
	if changed {
		k.Log.Info("node key replaced", "public", key)
		time.AfterFunc(formerLifetime, k.Kick)
	}
}

func (k Keeper) differs(c *schema.Config) bool {
	hasTunnels := c.Cluster.Overlay.Backend == schema.BackendWireGuard && len(c.Nodes) > 1
	if !c.Cluster.NodeKeys && !c.HasClients(k.Node) && !hasTunnels {
		return false
	}

	want, have := k.Expected(c), k.Keys.Public()
	return want != "" && have != "" && want != have && want != k.Keys.Next()
}

// Problems says what to commit if the other nodes or clients expect another key.
func (k Keeper) Problems(c *schema.Config) []record.Problem {
	if owner := k.owner(c); owner != "" && (k.differs(c) || c.Node(k.Node) == nil) {
		return []record.Problem{k.foreignKey(owner)}
	}
	if !k.differs(c) {
		return nil
	}

	effect := "clients cannot connect"
	if c.Cluster.NodeKeys {
		effect = "other nodes ignore this one"
	} else if !c.HasClients(k.Node) {
		effect = "other nodes have no tunnel to this one"
	}

	key := cmp.Or(k.Keys.Next(), k.Keys.Public())
	return []record.Problem{{
		Code: "node-key-differs", Subject: "host",
		What: fmt.Sprintf("%s: Node %s has another key than this host", effect, k.Node),
		Remedy: fmt.Sprintf("commit `publicKey: %s` in the spec of that Node at %s, or correct --node if this host is another one",
			key, c.Node(k.Node).Place),
	}}
}

// owner returns the Node that has the key of this host, or "".
func (k Keeper) owner(c *schema.Config) string {
	key := cmp.Or(k.Keys.Next(), k.Keys.Public())
	for _, n := range c.Nodes {
		if key != "" && n.PublicKey == key {
			return n.Meta.Name.Name
		}
	}
	return ""
}

// foreignKey reports that this host has the key of another Node. That key cannot be committed twice.
func (k Keeper) foreignKey(owner string) record.Problem {
	remove := text.Command("systemctl stop poplin; rm -f -- %s %s %s; systemctl start poplin",
		durable.WireGuardKey.In(k.StateDir), durable.NextKey.In(k.StateDir), durable.FormerKeys.In(k.StateDir))

	return record.Problem{
		Code: "node-key-differs", Subject: "host",
		What:   fmt.Sprintf("this host runs as %s, but has the key of Node %s", k.Node, owner),
		Remedy: fmt.Sprintf("if it is %s, correct --node; if it is a copy, run this, and commit its new key: %s", owner, remove),
	}
}
