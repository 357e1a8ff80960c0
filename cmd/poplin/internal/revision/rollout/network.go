package rollout

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"maps"
	"reflect"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/guard"
	"github.com/poplin-net/poplin/schema"
)

// Enabled reports whether either revision has spec.rollout, so that a push cannot switch off its
// own probation. confirmed is nil at the first start, which has no way back.
func Enabled(confirmed, next *schema.Config) bool {
	return confirmed != nil && (confirmed.Cluster.Rollout.Probation || next.Cluster.Rollout.Probation)
}

// Needed reports whether a node must put the next revision on probation. It must not if the
// revision changes nothing in the network that could be undone, if its changes are Harmless, or if
// the node is no member before or after it.
func Needed(confirmed, next *schema.Config, node string) bool {
	if !Enabled(confirmed, next) || !IsMember(confirmed, node) || !IsMember(next, node) {
		return false
	}

	before := Revoked(confirmed, next).ApplyTo(nil, confirmed) // no subject has a part in the network
	return !SameNetwork(before, next) && !Harmless(before, next)
}

// Forced reports whether the next revision asks to skip its probation.
func Forced(confirmed, next *schema.Config) bool {
	force := next.Cluster.Rollout.Force
	return force != "" && force != confirmed.Cluster.Rollout.Force
}

// Together reports whether all nodes must apply the next revision at the same time. A mesh has its gossip inside the tunnels,
// at addresses and ports that only the documents tell. A node that is minutes late would be cut off, and fail the probation.
func Together(confirmed, next *schema.Config) bool {
	a, b := confirmed.Cluster, next.Cluster
	movesGossip := func(n *schema.Node) bool { return a.InnerGossip(n.Meta.Name.Name) != b.InnerGossip(n.Meta.Name.Name) }
	return a.Overlay.RelayPort() != b.Overlay.RelayPort() || slices.ContainsFunc(next.Nodes, movesGossip)
}

// IsMember reports whether the documents allow a node to be a member.
func IsMember(c *schema.Config, node string) bool {
	return len(c.Nodes) == 0 || c.Node(node) != nil
}

// SameNetwork reports whether two revisions have the same Digest. The parser keeps the pointers of
// unchanged documents, so that an edit of a workload needs no digest.
func SameNetwork(a, b *schema.Config) bool {
	return a.Cluster == b.Cluster && slices.Equal(a.Nodes, b.Nodes) && slices.Equal(a.Subnets, b.Subnets) || Digest(a) == Digest(b)
}

// Digest returns the network digest of a revision. It covers the parsed Cluster, Node and Subnet
// documents, without their metadata, drain, spec.ingress, spec.alerts, spec.metrics, and the settings that only guard
// changes. It also covers poplin/force, so that the verdicts on a change do not apply to the commit that forces it.
func Digest(c *schema.Config) string { return digest(c, c.Cluster.Rollout.Force) }

func digest(c *schema.Config, force string) string {
	h := sha256.New()

	cluster := *c.Cluster
	cluster.Meta = schema.Meta{}
	cluster.Rollout = schema.Rollout{Force: force}
	cluster.Ingress = schema.IngressSettings{}
	cluster.Alerts = schema.Alerts{}
	cluster.AllowRemoval = 0
	cluster.Metrics = schema.Metrics{}
	cluster.RemovalLimit.Count, cluster.RemovalLimit.Percent = 0, 0
	writeFields(h, "Cluster", reflect.ValueOf(cluster))

	for _, n := range c.Nodes {
		node := *n
		node.Meta = schema.Meta{Name: n.Meta.Name}
		node.Drain = false
		writeFields(h, "Node", reflect.ValueOf(node))
	}

	for _, s := range c.Subnets {
		subnet := *s
		subnet.Meta = schema.Meta{Name: s.Meta.Name}
		writeFields(h, "Subnet", reflect.ValueOf(subnet))
	}
	return hex.EncodeToString(h.Sum(nil)[:8])
}

// writeFields writes the values that are not zero with their paths, except for places. Nodes of different releases
// compare digests, so a new field must not change them until a document sets it.
func writeFields(w io.Writer, path string, v reflect.Value) {
	switch {
	case v.IsZero(), v.Type() == reflect.TypeFor[schema.Place]():
	case v.Kind() == reflect.Struct && v.Type().PkgPath() != "net/netip":
		for field, value := range v.Fields() {
			writeFields(w, path+"."+field.Name, value)
		}
	case v.Kind() == reflect.Slice:
		for i := range v.Len() {
			writeFields(w, fmt.Sprintf("%s[%d]", path, i), v.Index(i))
		}
	case v.Type() == reflect.TypeFor[schema.Protocol]() && !v.Interface().(schema.Protocol).HasPorts(): // its String is "TCP"
		fmt.Fprintf(w, "%s=%d\n", path, v.Interface())
	default:
		fmt.Fprintf(w, "%s=%v\n", path, v.Interface())
	}
}

// Revocation withdraws the trust in a node, a WireGuard client or the user of a site. No rollback undoes it.
type Revocation struct {
	Removed   bool   `json:"removed,omitempty"`
	PublicKey string `json:"publicKey,omitempty"` // the only one that is accepted from now on
}

// Excludes reports whether a node that publishes a key, or "", has no say in a rollout. Pinning the key
// that it has anyway takes nothing from it.
func (r Revocation) Excludes(publicKey string) bool {
	return r.Removed || r.PublicKey != "" && publicKey != "" && r.PublicKey != publicKey
}

// Revocations are by the names of nodes, by NAMESPACE/NAME of clients, and by NAMESPACE/SECRET:NAME of users.
type Revocations map[string]Revocation

// Revoked returns the nodes that the next revision revokes. One without Node documents admits every host.
func Revoked(confirmed, next *schema.Config) Revocations {
	if len(next.Nodes) == 0 || slices.Equal(confirmed.Nodes, next.Nodes) {
		return nil
	}

	out := Revocations{}
	for _, before := range confirmed.Nodes {
		name := before.Meta.Name.Name
		switch after := next.Node(name); {
		case after == nil:
			out[name] = Revocation{Removed: true}
		case after.PublicKey != "" && after.PublicKey != before.PublicKey:
			out[name] = Revocation{PublicKey: after.PublicKey}
		}
	}
	return out
}

// WithClients returns the revocations of nodes in r, and those of the clients whose keys the next revision lacks.
// A client's new key waits for its revision, because the confirmed one may give that client more access.
func (r Revocations) WithClients(confirmed, next *schema.Config) Revocations {
	keys := map[schema.Name]string{}
	for _, p := range next.Pods {
		if p.IsClient() {
			keys[p.Meta.Name] = p.ClientKey
		}
	}

	out := Revocations{}
	maps.Copy(out, r)

	for _, p := range confirmed.Pods {
		switch {
		case !p.IsClient():
		case p.ClientKey == keys[p.Meta.Name]:
			delete(out, p.Meta.Name.String())
		default:
			out[p.Meta.Name.String()] = Revocation{Removed: true}
		}
	}
	return out
}

// Clients returns the names of the clients of a revision that are revoked.
func (r Revocations) Clients(c *schema.Config) []string {
	if len(r) == 0 {
		return nil
	}

	var out []string
	for _, p := range c.Pods {
		if p.IsClient() && r[p.Meta.Name.String()].Removed {
			out = append(out, p.Meta.Name.String())
		}
	}
	return out
}

// For returns the revocations that a node applies to its confirmed revision: those of the others.
// A node that is no member applies only those of users, because without Node documents it would admit every host.
func (r Revocations) For(confirmed *schema.Config, node string) Revocations {
	if confirmed.Node(node) == nil {
		return r.ofUsers()
	}

	out := maps.Clone(r)
	delete(out, node)
	return out
}

// ApplyTo returns a revision with the new keys, and without the removed users, clients and nodes, their subnets and their pods.
func (r Revocations) ApplyTo(subjects guard.Subjects, c *schema.Config) *schema.Config {
	if len(r) == 0 {
		return c
	}

	out := *c
	out.Nodes = nil
	for _, n := range c.Nodes {
		revocation := r[n.Meta.Name.Name]
		if revocation.PublicKey != "" {
			pinned := *n
			pinned.PublicKey = revocation.PublicKey
			n = &pinned
		}
		if !revocation.Removed {
			out.Nodes = append(out.Nodes, n)
		}
	}

	out.Subnets = slices.DeleteFunc(slices.Clone(c.Subnets), func(s *schema.Subnet) bool { return r[s.Node].Removed })
	out.Pods = slices.DeleteFunc(slices.Clone(c.Pods), func(p *schema.Pod) bool {
		return r[p.NodeName].Removed || p.IsClient() && r[p.Meta.Name.String()].Removed
	})
	out.PodsByNode = PodsByNode(out.Pods)
	r.withdrawUsers(subjects, &out)
	return &out
}

// PodsByNode groups pods as schema.Config does.
func PodsByNode(pods []*schema.Pod) map[string][]*schema.Pod {
	out := map[string][]*schema.Pod{}
	for _, p := range pods {
		out[p.NodeName] = append(out[p.NodeName], p)
	}
	return out
}
