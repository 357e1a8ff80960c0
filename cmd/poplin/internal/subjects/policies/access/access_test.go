//gate:norace The package has no goroutines.

package access

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/reconciler/policy"
	"github.com/poplin-net/poplin/schema"
)

// shape is the size of a random cluster.
type shape struct{ namespaces, apps, pods, policies int }

type generator struct {
	*rand.Rand
	shape
}

func (g generator) selector(key string) schema.LabelSelector {
	operator := []schema.LabelOperator{schema.LabelIn, schema.LabelIn, schema.LabelIn, schema.LabelNotIn}[g.IntN(4)]
	return schema.LabelSelector{{Key: key, Operator: operator, Values: []string{fmt.Sprint("v", g.IntN(g.apps))}}}
}

func (g generator) rule() schema.PolicyRule {
	var r schema.PolicyRule
	switch g.IntN(8) {
	case 0:
	case 1:
		r.Peers = []schema.PolicyPeer{{Namespaces: &schema.LabelSelector{}, Pods: new(g.selector("app"))}}
	case 2:
		except := []netip.Prefix{netip.MustParsePrefix(fmt.Sprintf("10.244.%d.0/24", g.IntN(3))), netip.MustParsePrefix("192.0.2.0/24")}
		r.Peers = []schema.PolicyPeer{{Block: &schema.IPBlock{CIDR: netip.MustParsePrefix("0.0.0.0/0"), Except: except}}}
	case 3:
		r.Peers = []schema.PolicyPeer{{Block: &schema.IPBlock{CIDR: netip.MustParsePrefix(fmt.Sprintf("192.0.2.%d/26", g.IntN(4)*64))}}}
	default:
		r.Peers = []schema.PolicyPeer{{Pods: new(g.selector("app"))}}
	}

	switch first := uint16(80 + g.IntN(4)); g.IntN(6) {
	case 0:
	case 1:
		r.Ports = []schema.PolicyPort{{Protocol: schema.TCP, Name: "http"}}
	default:
		r.Ports = []schema.PolicyPort{{Protocol: schema.TCP, Range: schema.PortRange{First: first, Last: first + uint16(g.IntN(2))}}}
	}
	return r
}

// revision returns random policies for pods that depend only on the shape.
func (g generator) revision() Revision {
	c := &schema.Config{Cluster: &schema.Cluster{
		NetworkPolicy: schema.PolicyEnforce, PodCIDRs: []netip.Prefix{netip.MustParsePrefix("10.244.0.0/16")},
	}}
	r := Revision{Config: c, Addresses: map[schema.Name][]netip.Addr{}}

	for i := range g.pods {
		set := i % (g.apps * g.namespaces)
		p := &schema.Pod{Ports: []schema.ContainerPort{{Name: "http", Port: uint16(80 + set%3), Protocol: schema.TCP}}}
		p.Meta.Name = schema.Name{Namespace: fmt.Sprint("n", set%g.namespaces), Name: fmt.Sprint("p", i)}
		p.Labels = map[string]string{"app": fmt.Sprint("v", set/g.namespaces), "pod": p.Meta.Name.Name}
		c.Pods = append(c.Pods, p)
		r.Addresses[p.Meta.Name] = []netip.Addr{netip.AddrFrom4([4]byte{10, 244, byte(i / 100), byte(2 + i%100)})}
	}

	for i := range g.policies {
		p := &schema.NetworkPolicy{Pods: g.selector("app")}
		p.Meta.Name = schema.Name{Namespace: fmt.Sprint("n", g.IntN(g.namespaces)), Name: fmt.Sprint("policy", i)}
		p.Ingress = schema.PolicyRules{Isolates: true, Rules: []schema.PolicyRule{g.rule(), g.rule()}}
		if g.IntN(3) > 0 {
			p.Egress = schema.PolicyRules{Isolates: true, Rules: []schema.PolicyRule{g.rule(), g.rule()}}
		}
		c.Policies = append(c.Policies, p)
	}
	return r
}

// TestDifferences compares the differences between groups with those that policy.Rules finds between single pods
// and addresses.
func TestDifferences(t *testing.T) {
	changed := 0
	for seed := range uint64(100) {
		g := generator{rand.New(rand.NewPCG(seed, 0)), shape{namespaces: 2, apps: 3, pods: 16, policies: 4}}
		before, after := g.revision(), g.revision()
		after.Config.Pods[g.IntN(g.pods)].Labels["app"] = "v0"
		before.Config.Pods[g.IntN(g.pods)].LabelsPending = true
		after.Addresses[after.Config.Pods[g.IntN(g.pods)].Meta.Name] = []netip.Addr{netip.MustParseAddr("10.244.1.200")}

		c := newComparison(before, after)
		lost, gained := c.comparePairs()
		was, is := policy.NewRules(before.Config), policy.NewRules(after.Config)
		members := membersOf(c, before, after)
		for i, from := range members {
			for j, to := range members {
				if i == j {
					continue
				}

				a, b := was.Allowed(from.before, to.before), is.Allowed(from.after, to.after)
				for kind, want := range map[Kind]policy.Ports{Lost: a.Without(b), Gained: b.Without(a)} {
					got := portsBetween(c, map[Kind][]*difference{Lost: lost, Gained: gained}[kind], from.end, to.end)
					if changed += len(want); !slices.Equal(got, want) {
						t.Fatalf("seed %d: %s to %s: %s %s, want %s", seed, from.after.Address, to.after.Address, kind, got, want)
					}
				}
			}
		}
	}

	if changed < 1000 {
		t.Errorf("only %d differences were compared", changed)
	}
}

// member is a pod or an address, and the end that stands for it.
type member struct {
	before, after policy.End
	end           int
}

func membersOf(c *comparison, before, after Revision) []member {
	var out []member
	for i, p := range after.Config.Pods {
		out = append(out, member{
			policy.End{Pod: before.Config.Pods[i], Address: before.Addresses[p.Meta.Name][0]},
			policy.End{Pod: p, Address: after.Addresses[p.Meta.Name][0]},
			slices.IndexFunc(c.list, func(e *end) bool { return slices.Contains(e.pods, p) }),
		})
	}

	for _, text := range []string{"8.8.8.8", "192.0.2.9", "192.0.2.70", "192.0.2.130", "192.0.2.255"} {
		m := member{before: policy.End{Address: netip.MustParseAddr(text)}}
		m.after = m.before
		for i, e := range c.list {
			if e.prefix.Contains(m.after.Address) {
				m.end = i // the longest prefix is the last
			}
		}
		out = append(out, m)
	}
	return out
}

func portsBetween(c *comparison, list []*difference, from, to int) (out policy.Ports) {
	for _, d := range list {
		if slices.Contains(d.from, from) && slices.Contains(d.to, to) {
			out = out.Union(c.ports.sets[d.ports])
		}
	}
	return out
}

// TestPartialLabels checks that a container does not seem to lose access because its node lacks the new revision.
func TestPartialLabels(t *testing.T) {
	g := generator{rand.New(rand.NewPCG(1, 0)), shape{namespaces: 1, apps: 2, pods: 2}}
	before, after := g.revision(), g.revision()

	untrusted := schema.LabelSelector{{Key: "untrusted", Operator: schema.LabelDoesNotExist}}
	p := &schema.NetworkPolicy{Meta: before.Config.Pods[0].Meta}
	p.Ingress = schema.PolicyRules{Isolates: true, Rules: []schema.PolicyRule{{Peers: []schema.PolicyPeer{{Pods: &untrusted}}}}}
	before.Config.Policies, after.Config.Policies = []*schema.NetworkPolicy{p}, []*schema.NetworkPolicy{p}
	after.Config.Pods[0].LabelsPartial = true

	if got := Compare(before, after); len(got) > 0 {
		t.Errorf("got %v", got)
	}
}

func TestLimits(t *testing.T) {
	g := generator{rand.New(rand.NewPCG(1, 0)), shape{namespaces: 10, apps: 10, pods: 200, policies: 100}}
	count, omitted := map[Kind]int{}, map[Kind]int{}
	for _, c := range Compare(g.revision(), g.revision()) {
		count[c.Kind]++
		omitted[c.Kind] += c.Omitted
		if len(c.What) > 250 {
			t.Errorf("too long: %s", c.What)
		}
	}
	if count[Lost] != maxSentences+1 || count[Gained] != maxSentences+1 || omitted[Lost] == 0 || omitted[Gained] == 0 {
		t.Errorf("%v sentences, %v omitted", count, omitted)
	}

	g.shape = shape{namespaces: 30, apps: 100, pods: 3000, policies: 10}
	if got := Compare(g.revision(), g.revision()); !strings.Contains(got[0].What, "is not known") || got[1].Kind != Isolation {
		t.Errorf("too many groups: %v", got)
	}
}

// BenchmarkCompare has 1,000 policies and 10,000 pods with 1,000 sets of labels. A quarter of the selectors
// match almost all pods.
func BenchmarkCompare(b *testing.B) {
	for _, namespaces := range []int{100, 10, 1} {
		g := generator{rand.New(rand.NewPCG(1, 0)), shape{namespaces, 1000 / namespaces, 10_000, 1000}}
		after := g.revision()
		fewer, none := *after.Config, *after.Config
		fewer.Policies, none.Policies = fewer.Policies[1:], nil

		for name, before := range map[string]*schema.Config{"one": &fewer, "all": &none} {
			b.Run(fmt.Sprintf("namespaces=%d/new=%s", namespaces, name), func(b *testing.B) {
				b.ReportAllocs()
				for b.Loop() {
					Compare(Revision{Config: before, Addresses: after.Addresses}, after)
				}
			})
		}
	}
}
