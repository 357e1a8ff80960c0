package revocation

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"

	"github.com/poplin-net/poplin/schema"
)

// member is a node or a client that the documents admit.
type member struct {
	// Name is that of a node, or NAMESPACE/NAME of a client.
	Name string `json:"name"`
	// Key is "" for a node whose document has none.
	Key string `json:"key,omitempty"`
	// Gateway is the node to which a client connects. It is "" for a node.
	Gateway string `json:"gateway,omitempty"`
}

func (m member) isClient() bool { return m.Gateway != "" }

// members are those of one revision, by name. A revision without Node documents has none, and admits every host.
type members map[string]member

func membersOf(c *schema.Config) members {
	all := members{}
	for _, n := range c.Nodes {
		name := n.Meta.Name.Name
		all[name] = member{Name: name, Key: n.PublicKey}
	}

	for _, p := range c.Pods {
		if p.IsClient() {
			name := p.Meta.Name.String()
			all[name] = member{Name: name, Key: p.ClientKey, Gateway: p.NodeName}
		}
	}
	return all
}

// admits reports whether a member of another revision still has access. A key keeps its access under a new name.
func (all members) admits(m member) bool {
	now, isListed := all[m.Name]
	switch {
	case len(all) == 0:
		return !m.isClient()
	case isListed && (m.Key == "" || now.Key == "" || now.Key == m.Key):
		return true
	case m.Key == "":
		return false
	}

	for _, other := range all {
		if other.Key == m.Key {
			return true
		}
	}
	return false
}

// revokedBy returns the members that another revision does not admit, sorted by name.
func (all members) revokedBy(next members) []member {
	var out []member
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if !next.admits(all[name]) {
			out = append(out, all[name])
		}
	}
	return out
}

// digest is equal for equal members. Nodes of different releases compare it, so its input must not change.
func (all members) digest() string {
	h := sha256.New()
	for _, name := range slices.Sorted(maps.Keys(all)) {
		fmt.Fprintln(h, name, all[name].Key)
	}
	return hex.EncodeToString(h.Sum(nil)[:6])
}
