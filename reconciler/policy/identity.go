package policy

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/schema"
)

// digest is a hash of the meaning of a selector, an identity or a list.
type digest [16]byte

func digestOf(text []byte) digest {
	sum := sha256.Sum256(text)
	return digest(sum[:16])
}

// numbers gives a number to each digest. Unless two collide, the number depends only on the digest,
// so it is the same after a restart and in a plan, and never stands for anything else.
type numbers map[uint32]digest

func (n numbers) of(d digest) uint32 {
	for number := binary.BigEndian.Uint32(d[:]); ; number++ {
		// nft lists numbers as priorities, of which these two have names.
		if number == 0 || number == 1<<32-1 {
			continue
		}
		if owner, taken := n[number]; !taken || owner == d {
			n[number] = d
			return number
		}
	}
}

// selector is a peer of rules that is looked up by identity. Equal peers of different rules share one.
type selector struct {
	namespace string // of the policy
	peer      schema.PolicyPeer
	digest    digest
}

// identity stands for the pods that match the same selectors and have the same named ports.
type identity struct {
	number    uint32
	selectors []*selector
	pod       *schema.Pod // one of them, for the names of ports
}

// everyPod is the peer that a rule without peers has, as far as its named ports go.
var everyPod = schema.PolicyPeer{Namespaces: &schema.LabelSelector{}}

// identities finds the identity of pods under one set of policies.
type identities struct {
	rules   *Rules
	numbers numbers

	byRule      map[*schema.PolicyRule][]*selector
	selectors   map[digest]*selector
	inNamespace map[string][]*selector // those without a namespaceSelector
	across      []*selector
	blocks      []*selector                // only of egress rules with named ports
	labels      map[string]map[string]bool // the keys that selectors test, with their values
	portNames   map[string]bool            // in egress rules

	byProfile map[string]*identity
	byDigest  map[digest]*identity
}

func newIdentities(c *schema.Config) *identities {
	x := &identities{
		rules: NewRules(c), numbers: numbers{},
		byRule: map[*schema.PolicyRule][]*selector{}, selectors: map[digest]*selector{}, inNamespace: map[string][]*selector{},
		labels: TestedLabels(c), portNames: map[string]bool{},
		byProfile: map[string]*identity{}, byDigest: map[digest]*identity{},
	}

	for _, p := range c.Policies {
		for _, d := range Directions() {
			for i := range d.Of(p).Rules {
				x.addRule(d, p.Namespace, &d.Of(p).Rules[i])
			}
		}
	}
	return x
}

// addRule adds the selectors of a rule. Blocks, all peers and all pods have maps of their own. They
// need selectors only for named ports of the destination.
func (x *identities) addRule(d Direction, namespace string, rule *schema.PolicyRule) {
	named := false
	for _, p := range rule.Ports {
		if d == Egress && p.Name != "" {
			named = true
			x.portNames[p.Name] = true
		}
	}

	peers := rule.Peers
	if len(peers) == 0 {
		peers = []schema.PolicyPeer{everyPod}
	}
	for _, p := range peers {
		if named || p.Block == nil && !selectsAllPods(p) {
			x.byRule[rule] = append(x.byRule[rule], x.selector(namespace, p))
		}
	}
}

func selectsAllPods(p schema.PolicyPeer) bool {
	return p.Namespaces != nil && len(*p.Namespaces) == 0 && (p.Pods == nil || len(*p.Pods) == 0)
}

// selector returns the selector for a peer of a policy in a namespace.
func (x *identities) selector(namespace string, p schema.PolicyPeer) *selector {
	var text []byte
	switch {
	case p.Block != nil:
		text = fmt.Appendf(text, "block %v", *p.Block)
	case p.Namespaces != nil:
		text = fmt.Appendf(text, "namespaces %q", *p.Namespaces)
	default:
		text = fmt.Appendf(text, "namespace %q", namespace)
	}
	if p.Pods != nil {
		text = fmt.Appendf(text, " pods %q", *p.Pods)
	}

	s := &selector{namespace: namespace, peer: p, digest: digestOf(text)}
	if known := x.selectors[s.digest]; known != nil {
		return known
	}

	x.selectors[s.digest] = s
	switch {
	case p.Block != nil:
		x.blocks = append(x.blocks, s)
	case p.Namespaces != nil:
		x.across = append(x.across, s)
	default:
		x.inNamespace[namespace] = append(x.inNamespace[namespace], s)
	}
	return s
}

// of returns the identity of a pod's address.
func (x *identities) of(pod *schema.Pod, address netip.Addr) *identity {
	ports := x.namedPorts(pod)

	var matching []*selector
	for _, s := range x.blocks {
		if ports != "" && s.peer.Block.Contains(address) {
			matching = append(matching, s)
		}
	}

	profile := x.profile(pod) + ports
	for _, s := range matching {
		profile += string(s.digest[:])
	}
	if id := x.byProfile[profile]; id != nil {
		return id
	}

	for _, list := range [][]*selector{x.inNamespace[pod.Namespace], x.across} {
		for _, s := range list {
			if x.rules.matchesPeer(s.namespace, s.peer, End{Pod: pod}) {
				matching = append(matching, s)
			}
		}
	}

	x.byProfile[profile] = x.identity(pod, matching, ports)
	return x.byProfile[profile]
}

// identity returns the identity with some selectors and named ports.
func (x *identities) identity(pod *schema.Pod, selectors []*selector, ports string) *identity {
	slices.SortFunc(selectors, func(a, b *selector) int { return slices.Compare(a.digest[:], b.digest[:]) })

	text := []byte("identity " + ports)
	for _, s := range selectors {
		text = append(text, s.digest[:]...)
	}

	d := digestOf(text)
	if x.byDigest[d] == nil {
		x.byDigest[d] = &identity{number: x.numbers.of(d), selectors: selectors, pod: pod}
	}
	return x.byDigest[d]
}

// profile returns a text that is equal for pods whose labels no selector can tell apart.
func (x *identities) profile(pod *schema.Pod) string {
	var text strings.Builder
	fmt.Fprintln(&text, pod.Namespace, pod.LabelsPartial)

	var tested []string
	for key := range pod.AllLabels() {
		if _, found := x.labels[key]; found {
			tested = append(tested, key)
		}
	}
	slices.Sort(tested)

	for _, key := range tested {
		text.WriteString(key)
		if value, _ := pod.Label(key); x.labels[key][value] || value == schema.UnknownValue {
			text.WriteString("=" + value)
		}
		text.WriteByte('\n')
	}
	return text.String()
}

// namedPorts returns the ports of a pod that egress rules name, as text.
func (x *identities) namedPorts(pod *schema.Pod) string {
	var parts []string
	for _, p := range pod.Ports {
		if x.portNames[p.Name] {
			parts = append(parts, fmt.Sprintf(" %s:%d/%d", p.Name, p.Port, p.Protocol))
		}
	}

	slices.Sort(parts)
	return strings.Join(parts, "")
}

// OtherValue stands for the values of a label that no selector names. No selector can name it.
const OtherValue = "*"

// TestedLabels returns the keys of the pods' labels that policies test, each with the values that they name.
func TestedLabels(c *schema.Config) map[string]map[string]bool {
	tested := map[string]map[string]bool{}
	add := func(selector schema.LabelSelector) {
		for _, r := range selector {
			if tested[r.Key] == nil {
				tested[r.Key] = map[string]bool{}
			}
			for _, value := range r.Values {
				tested[r.Key][value] = true
			}
		}
	}

	for _, p := range c.Policies {
		add(p.Pods)
		for _, rule := range slices.Concat(p.Ingress.Rules, p.Egress.Rules) {
			for _, peer := range rule.Peers {
				if peer.Pods != nil {
					add(*peer.Pods)
				}
			}
		}
	}
	return tested
}
