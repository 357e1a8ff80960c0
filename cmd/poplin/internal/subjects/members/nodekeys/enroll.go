package nodekeys

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/poplin-net/poplin/overlay/ledger"
	"github.com/poplin-net/poplin/overlay/membership"
	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/wireguard"
	"github.com/poplin-net/poplin/schema"
)

// Host is a host to enroll.
type Host struct {
	Node     string
	StateDir string
	// Config is nil if the host has no documents yet.
	Config *schema.Config
	// Subnets replace the choice of a subnet if there are any.
	Subnets []netip.Prefix
	// Addresses returns the host's underlay addresses. It may be nil if there is a Node document.
	Addresses func() ([]netip.Addr, error)
	// IsChosen says that the user has chosen these addresses, so a new Node lists them in any case.
	IsChosen bool
}

// Enrollment has the documents that a host needs for node keys. Those with a Place replace the document there.
type Enrollment struct {
	Node schema.Node
	// Firewall is spec.firewall of a new Node as YAML, with its comments. It may be "".
	Firewall string
	// Subnets are all that are pinned to the node from now on.
	Subnets  []schema.Subnet
	Warnings []string
}

// ErrNoDocuments is the error of Enroll for a host that cannot know the pod ranges.
var ErrNoDocuments = errors.New("this host has no documents, so it knows no free subnet; run `poplin sync setup` first, or use --subnet")

// Enroll creates the key of a host if it has none, and returns its documents. It may run beside the daemon.
func Enroll(h Host) (Enrollment, error) {
	if !ledger.ValidName(h.Node) || h.Node != strings.ToLower(h.Node) || strings.Contains(h.Node, "_") {
		return Enrollment{}, fmt.Errorf("node name %q: lower-case letters, digits, dots and dashes are allowed", h.Node)
	}
	if h.Config == nil && len(h.Subnets) == 0 {
		return Enrollment{}, ErrNoDocuments
	}
	if h.Config == nil {
		h.Config = &schema.Config{Cluster: &schema.Cluster{PodCIDRs: h.Subnets}}
	}

	var e Enrollment
	if err := e.addNode(h); err != nil {
		return Enrollment{}, err
	}
	if err := e.addSubnets(h); err != nil {
		return Enrollment{}, err
	}

	key, err := ensureKey(h.StateDir, e.Node.PublicKey)
	if err != nil {
		return Enrollment{}, err
	}

	if err := e.checkOtherHost(h, key); err != nil {
		return Enrollment{}, err
	}

	e.Node.PublicKey = key
	return e, nil
}

// Join returns the documents of a new host. Without node keys that is only its Node: the host then claims its subnet,
// since it cannot know yet which ones the others have claimed.
func Join(h Host) (e Enrollment, err error) {
	if h.Config.Cluster.NodeKeys || len(h.Subnets) > 0 {
		e, err = Enroll(h)
	} else {
		err = e.addNode(h)
	}
	if err != nil || len(h.Config.Relays()) > 0 || len(e.Node.Addresses) == 0 {
		return e, err
	}

	own := e.Node.Addresses[0]
	isOnOtherSide := func(n *schema.Node) bool { return schema.IsBehindNAT(n.Advertise.Addr()) != schema.IsBehindNAT(own) }
	if slices.ContainsFunc(h.Config.Nodes, isOnOtherSide) {
		e.Warnings = append(e.Warnings, fmt.Sprintf("with %s, the cluster has public and private addresses; "+
			"if NAT is between them, it must be a mesh: see docs/guides/mesh.md", own))
	}
	if schema.IsPublic(own) && h.Config.Cluster.Overlay.Backend != schema.BackendWireGuard {
		e.Warnings = append(e.Warnings,
			fmt.Sprintf("%s is public, and traffic between pods is not encrypted: see docs/guides/overlay.md", own))
	}
	return e, nil
}

// checkOtherHost refuses to give a key to a Node that has another key and none of the host's addresses.
// One difference alone is a warning: a host that was installed again has a new key, and a Node may list a second link.
// A Node of a mesh may have no addresses. Then only its key identifies the host, so another key is enough for the refusal.
func (e *Enrollment) checkOtherHost(h Host, key string) error {
	n := h.Config.Node(h.Node)
	if n == nil || n.PublicKey == key {
		return nil
	}

	hasOtherAddress := false
	if h.Addresses != nil {
		own, err := h.Addresses()
		hasOtherAddress = err == nil && !slices.ContainsFunc(n.Addresses, func(a netip.Addr) bool { return slices.Contains(own, a) })
	}

	difference := "another key"
	switch {
	case n.PublicKey != "" && hasOtherAddress:
		return fmt.Errorf("the Node %s at %s has the key of another host; choose another name with --node, or if this host replaces "+
			"that one, commit `publicKey: %s` there; restore that file if your shell has emptied it", h.Node, n.Place, key)
	case hasOtherAddress:
		difference = "another address"
	case n.PublicKey == "":
		return nil
	}

	e.Warnings = append(e.Warnings, fmt.Sprintf("Node %s at %s already exists, with %s than this host: committing this output revokes "+
		"the host that runs as %[1]s now; unless this host replaces it, choose another name with --node", h.Node, n.Place, difference))
	return nil
}

// ensureKey returns the key to commit: the current one, unless the Node has the next one already.
func ensureKey(stateDir, pinned string) (string, error) {
	if err := os.MkdirAll(stateDir, 0o700); err != nil {
		return "", fmt.Errorf("state directory: %w", err)
	}

	keys, err := wireguard.OpenKeys(stateDir)
	if err != nil {
		return "", err
	}
	if pinned != "" && pinned == keys.Next() {
		return pinned, nil
	}

	err = keys.Ensure()
	return keys.Public(), err
}

func (e *Enrollment) addNode(h Host) (err error) {
	if n := h.Config.Node(h.Node); n != nil {
		if e.Node = *n; n.External {
			return fmt.Errorf("%s: Node %s is external, so it runs no daemon; correct --node if this host is another one", n.Place, h.Node)
		}
		return nil
	}

	if len(h.Config.Nodes) == 0 && h.Config.Documents > 0 {
		e.Warnings = append(e.Warnings, "the first Node document makes all hosts without one leave: commit those of all hosts together")
	}

	e.Node.Meta.Name.Name = h.Node
	e.Node.Addresses, err = h.Addresses()

	// Relays find a host wherever it is. A public one keeps its addresses, so that it can become a relay.
	if len(h.Config.Relays()) > 0 && !h.IsChosen && (len(e.Node.Addresses) == 0 || schema.IsBehindNAT(e.Node.Addresses[0])) {
		e.Node.Addresses = nil
		return nil
	}
	return err
}

// addSubnets pins the subnets that the host has claimed, so that its pods keep their addresses, or else a free one.
func (e *Enrollment) addSubnets(h Host) error {
	policy := policyOf(h.Config, h.Node)
	known, err := membership.ReadState(h.StateDir, membership.Settings{
		Policy: policy, NodeKeys: h.Config.Cluster.NodeKeys, PinnedOnly: true,
	})
	if err != nil {
		return err
	}

	var own []netip.Prefix
	for _, o := range known.Owners {
		switch {
		case o.Node != h.Node:
			policy.Pinned = append(policy.Pinned, o.Prefix)
		case !policy.InPodRanges(o.Prefix):
			e.Warnings = append(e.Warnings,
				fmt.Sprintf("%s is outside of the pod ranges: its pods get new addresses with node keys", o.Prefix))
		default:
			own = append(own, o.Prefix)
		}
	}

	switch {
	case len(h.Subnets) > 0:
		if err := checkFree(h, policy); err != nil {
			return err
		}
		own = h.Subnets
	case len(own) == 0 && policy.NeedsClaim:
		if own = chooseFree(policy, h.Node); len(own) == 0 {
			return errors.New("the pod ranges have no free subnet; add a range to spec.podCIDRs of the Cluster, or use --subnet")
		}
		e.warnOfUnknownClaims(h, known)
	}

	// The output often replaces the file that has the pinned Subnets.
	for _, s := range h.Config.Subnets {
		if s.Node == h.Node {
			e.Subnets = append(e.Subnets, *s)
		}
	}
	if len(e.Subnets) > 0 && len(h.Subnets) > 0 {
		e.Warnings = append(e.Warnings, "the node has a pinned Subnet already, so --subnet adds another one")
	}

	e.Subnets = append(e.Subnets, subnetDocuments(h.Config, h.Node, own)...)
	return nil
}

// warnOfUnknownClaims names the nodes whose subnets this host may have chosen, because it has never heard of them.
func (e *Enrollment) warnOfUnknownClaims(h Host, known peerlist.Snapshot) {
	var unknown []string
	for _, n := range h.Config.Nodes {
		name := n.Meta.Name.Name
		isKnown := slices.ContainsFunc(known.Owners, func(o ledger.Owner) bool { return o.Node == name })
		if name != h.Node && !n.External && !isKnown && policyOf(h.Config, name).NeedsClaim {
			unknown = append(unknown, name)
		}
	}

	if len(unknown) > 0 {
		e.Warnings = append(e.Warnings, fmt.Sprintf("this host does not know which subnets %s may have claimed: "+
			"if they run already, enroll them first, or check the commit with `poplin plan` on one of them", record.JoinNames(unknown)))
	}
}

// policyOf returns the rules by which a node would claim a subnet.
func policyOf(c *schema.Config, node string) ledger.Policy {
	p := ledger.Policy{
		PodCIDRs: c.Cluster.PodCIDRs, SubnetLengthIPv4: c.Cluster.SubnetLength.IPv4, SubnetLengthIPv6: c.Cluster.SubnetLength.IPv6,
		NeedsClaim: true,
	}

	for _, s := range c.Subnets {
		if s.Node == "" {
			p.Free = append(p.Free, s.CIDRs)
			continue
		}

		p.Pinned = append(p.Pinned, s.CIDRs...)
		if s.Node == node && !c.Cluster.DockerHas(s.Bridge) {
			p.NeedsClaim = false
		}
	}
	return p
}

func checkFree(h Host, p ledger.Policy) error {
	for _, s := range h.Subnets {
		for _, other := range h.Config.Subnets {
			if other.Node != "" && slices.ContainsFunc(other.CIDRs, s.Overlaps) {
				return fmt.Errorf("subnet %s overlaps the Subnet of %s at %s", s, other.Node, other.Place)
			}
		}

		if !p.InPodRanges(s) {
			return fmt.Errorf("subnet %s is not inside the pod ranges %v", s, p.PodCIDRs)
		}
		if i := slices.IndexFunc(p.Pinned, s.Overlaps); i >= 0 {
			return fmt.Errorf("subnet %s overlaps %s, which a node has claimed", s, p.Pinned[i])
		}
	}
	return nil
}

// chooseFree chooses as a claim would, but by the name of the node: the result is the same each time,
// and hosts that enroll before each other's commit rarely choose the same.
func chooseFree(p ledger.Policy, node string) []netip.Prefix {
	claimer, _ := ledger.Claimer{Node: node, ID: node}.Step(
		ledger.Inputs{Now: time.Now(), Policy: p, Ledger: ledger.New(), MayPropose: true}, new(ledger.Clock))

	var out []netip.Prefix
	for _, c := range claimer.Claims {
		out = append(out, c.Prefix)
	}
	return out
}

// subnetDocuments pins prefixes to a node. A Subnet without a node keeps its settings. The other prefixes form
// pairs of one IPv4 and one IPv6 prefix, as claims do.
func subnetDocuments(c *schema.Config, node string, prefixes []netip.Prefix) []schema.Subnet {
	var out []schema.Subnet
	isTaken := map[string]bool{}

	for _, s := range c.Subnets {
		isTaken[s.Meta.Name.Name] = true

		inDocument := func(p netip.Prefix) bool { return slices.Contains(s.CIDRs, p) }
		if s.Node == "" && slices.ContainsFunc(prefixes, inDocument) {
			pinned := *s
			pinned.Node = node
			out = append(out, pinned)
			prefixes = slices.DeleteFunc(slices.Clone(prefixes), inDocument)
		}
	}

	v4 := slices.DeleteFunc(slices.Clone(prefixes), func(p netip.Prefix) bool { return !p.Addr().Is4() })
	v6 := slices.DeleteFunc(slices.Clone(prefixes), func(p netip.Prefix) bool { return p.Addr().Is4() })

	for i := range max(len(v4), len(v6)) {
		s := schema.Subnet{Node: node, Masquerade: c.Cluster.Masquerade.Enabled}
		for _, family := range [][]netip.Prefix{v4, v6} {
			if i < len(family) {
				s.CIDRs = append(s.CIDRs, family[i])
			}
		}

		name := ""
		for n := 2; isTaken[cmp.Or(name, node)]; n++ {
			name = fmt.Sprintf("%s-%d", node, n)
		}
		s.Meta.Name.Name = cmp.Or(name, node)
		isTaken[s.Meta.Name.Name] = true
		out = append(out, s)
	}
	return out
}
