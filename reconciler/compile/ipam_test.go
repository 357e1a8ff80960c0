package compile

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"pgregory.net/rapid"

	"github.com/poplin-net/poplin/schema"
)

// subnetOf returns a Subnet from words: a name, prefixes, gateway=A, reserved=A-B, former.
func subnetOf(words ...string) Subnet {
	s := Subnet{Name: words[0], Bridge: DefaultBridge}
	for _, word := range words[1:] {
		if r, ok := strings.CutPrefix(word, "reserved="); ok {
			first, last, _ := strings.Cut(r, "-")
			s.Reserved = append(s.Reserved, schema.AddrRange{First: netip.MustParseAddr(first), Last: netip.MustParseAddr(last)})
		} else if g, ok := strings.CutPrefix(word, "gateway="); ok {
			s.Gateways[len(s.Gateways)-1] = netip.MustParseAddr(g)
		} else if word == "former" {
			s.Former = true
		} else {
			p := netip.MustParsePrefix(word)
			s.Prefixes = append(s.Prefixes, p)
			s.Gateways = append(s.Gateways, p.Addr().Next())
		}
	}
	return s
}

// podsOf returns pods on node-1 from words: NAME, NAME=STATIC-ADDRESS or NAME@SUBNET.
func podsOf(words string) *schema.Config {
	c := &schema.Config{}
	for _, word := range strings.Fields(words) {
		p := &schema.Pod{NodeName: "node-1"}
		name, static, found := strings.Cut(word, "=")
		if found {
			p.StaticIPs = []netip.Addr{netip.MustParseAddr(static)}
		}
		name, p.Subnet, _ = strings.Cut(name, "@")
		p.Meta.Name = schema.Name{Namespace: "default", Name: name}
		c.Pods = append(c.Pods, p)
	}
	return c
}

// assignment formats the result of Assign as lines "NAME ADDRESS…".
func assignment(given map[schema.Name][]netip.Addr) []string {
	var out []string
	for _, name := range slices.SortedFunc(maps.Keys(given), schema.Name.Compare) {
		line := name.Name
		for _, a := range given[name] {
			line += " " + a.String()
		}
		out = append(out, line)
	}
	return out
}

func assigned(lines ...string) map[schema.Name][]netip.Addr {
	out := map[schema.Name][]netip.Addr{}
	for _, line := range lines {
		words := strings.Fields(line)
		for _, w := range words[1:] {
			name := schema.Name{Namespace: "default", Name: words[0]}
			out[name] = append(out[name], netip.MustParseAddr(w))
		}
	}
	return out
}

func TestAssign(t *testing.T) {
	const v6 = "fd00:244:0:1::/64"
	plain := subnetOf("one", "10.244.1.0/24")
	for _, c := range []struct {
		name     string
		subnets  []Subnet
		pods     string
		before   []string
		want     []string
		problems int
	}{
		{"lowest free addresses, in the order of names", []Subnet{plain}, "a b", nil,
			[]string{"a 10.244.1.2", "b 10.244.1.3"}, 0},
		{"pods keep their addresses", []Subnet{plain}, "a b c", []string{"b 10.244.1.2", "c 10.244.1.200"},
			[]string{"a 10.244.1.3", "b 10.244.1.2", "c 10.244.1.200"}, 0},
		{"an address outside of all subnets is replaced", []Subnet{plain}, "a", []string{"a 10.244.9.2"},
			[]string{"a 10.244.1.2"}, 0},
		{"two pods with the same address", []Subnet{plain}, "a b", []string{"a 10.244.1.2", "b 10.244.1.2"},
			[]string{"a 10.244.1.2", "b 10.244.1.3"}, 0},
		{"gateway, network and broadcast addresses are not assigned", []Subnet{subnetOf("one", "10.244.1.0/29", "gateway=10.244.1.3")}, "a b c d e f",
			[]string{"a 10.244.1.0", "b 10.244.1.7", "c 10.244.1.3"},
			[]string{"a 10.244.1.1", "b 10.244.1.2", "c 10.244.1.4", "d 10.244.1.5", "e 10.244.1.6"}, 1},
		{"reserved addresses are neither assigned nor kept", []Subnet{subnetOf("one", "10.244.1.0/24", "reserved=10.244.1.2-10.244.1.9")}, "a b",
			[]string{"b 10.244.1.5"}, []string{"a 10.244.1.10", "b 10.244.1.11"}, 0},
		{"a reserved half of a /64", []Subnet{subnetOf("one", v6, "reserved=fd00:244:0:1::-fd00:244:0:1:7fff:ffff:ffff:ffff")}, "a b", nil,
			[]string{"a fd00:244:0:1:8000::", "b fd00:244:0:1:8000::1"}, 0},
		{"the whole subnet reserved", []Subnet{subnetOf("one", v6, "reserved=fd00:244:0:1::-fd00:244:0:1:ffff:ffff:ffff:ffff")}, "a", nil, nil, 1},
		{"static addresses are never assigned to others", []Subnet{plain}, "a z=10.244.1.2", []string{"a 10.244.1.2"},
			[]string{"a 10.244.1.3", "z 10.244.1.2"}, 0},
		{"both families", []Subnet{subnetOf("one", "10.244.1.0/24", v6)}, "a", nil,
			[]string{"a 10.244.1.2 fd00:244:0:1::2"}, 0},
		{"a family is added: the other address stays", []Subnet{subnetOf("one", "10.244.1.0/24", v6)}, "a b", []string{"b 10.244.1.2", "a 10.244.1.9"},
			[]string{"a 10.244.1.9 fd00:244:0:1::2", "b 10.244.1.2 fd00:244:0:1::3"}, 0},
		{"a family is removed: the other address stays", []Subnet{plain}, "a", []string{"a 10.244.1.9 fd00:244:0:1::2"},
			[]string{"a 10.244.1.9"}, 0},
		{"an added family is full: existing addresses stay", []Subnet{subnetOf("one", v6, "10.244.1.0/30")}, "a b", []string{"a fd00:244:0:1::7", "b fd00:244:0:1::8"},
			[]string{"a fd00:244:0:1::7 10.244.1.2", "b fd00:244:0:1::8"}, 1},
		{"the next subnet if one is full", []Subnet{subnetOf("one", "10.244.1.0/30"), subnetOf("two", "10.244.2.0/24")}, "a b", nil,
			[]string{"a 10.244.1.2", "b 10.244.2.2"}, 0},
		{"only the subnet that a pod names", []Subnet{subnetOf("one", "10.244.1.0/30"), subnetOf("two", "10.244.2.0/30")}, "a@two b@two c", nil,
			[]string{"a 10.244.2.2", "c 10.244.1.2"}, 1},
		{"a pod that changes its subnet", []Subnet{plain, subnetOf("two", "10.244.2.0/24")}, "a@two", []string{"a 10.244.1.2"},
			[]string{"a 10.244.2.2"}, 0},
		{"a former subnet has no new pods", []Subnet{plain, subnetOf("", "10.99.1.0/24", "former")}, "a b", []string{"a 10.99.1.2"},
			[]string{"a 10.99.1.2", "b 10.244.1.2"}, 0},
		{"a former subnet of one family", []Subnet{subnetOf("one", "10.244.1.0/24", v6), subnetOf("", "10.99.1.0/24", "former")}, "a b",
			[]string{"a 10.99.1.2 fd00:244:0:1::2"}, []string{"a 10.99.1.2 fd00:244:0:1::2", "b 10.244.1.2 fd00:244:0:1::3"}, 0},
		{"without a subnet there is no problem", nil, "a", nil, nil, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			given, problems := Assign(podsOf(c.pods), "node-1", c.subnets, assigned(c.before...), nil)
			if diff := cmp.Diff(c.want, assignment(given), cmpopts.EquateEmpty()); diff != "" {
				t.Errorf("-want +got:\n%s", diff)
			}
			if len(problems) != c.problems {
				t.Errorf("problems: %v", problems)
			}
		})
	}
}

// TestMissingAddress checks what is reported for a pod without an address.
func TestMissingAddress(t *testing.T) {
	full := subnetOf("full", "10.244.1.0/30")
	for want, c := range map[string]struct {
		subnets []Subnet
		pods    string
		before  []string
	}{
		"pod default/b has no address: the subnets of its node are full": {[]Subnet{full}, "a b", nil},
		"pod default/b has no IPv4 address: the subnets of its node are full": {
			[]Subnet{subnetOf("one", "fd00:244:0:1::/64", "10.244.1.0/30")}, "a b", []string{"a 10.244.1.2", "b fd00:244:0:1::8"}},
		"pod default/a has no address: its node does not have the Subnet other":              {[]Subnet{full}, "a@other", nil},
		"pod default/a has no address: its node has no subnet in the current pod ranges yet": {[]Subnet{subnetOf("", "10.99.1.0/24", "former")}, "a", nil},
	} {
		_, problems := Assign(podsOf(c.pods), "node-1", c.subnets, assigned(c.before...), nil)
		if len(problems) != 1 || problems[0].What != want {
			t.Errorf("%v, want %s", problems, want)
		}
	}
}

// TestRemedyForFullSubnet checks the remedies for the pods that get no address from a further Subnet.
func TestRemedyForFullSubnet(t *testing.T) {
	subnets := []Subnet{subnetOf("one", "fd00:244:0:1::/64", "10.244.1.0/30"), subnetOf("two", "fd00:244:0:2::/64", "10.244.2.0/24")}
	for _, c := range []struct {
		pods   string
		before []string
		want   string
	}{
		{"a b@one", nil, "annotation poplin/subnet"},
		{"a b", []string{"a 10.244.1.2", "b fd00:244:0:1::8"}, "remove the pod and add it again"},
	} {
		_, problems := Assign(podsOf(c.pods), "node-1", subnets, assigned(c.before...), nil)
		if len(problems) != 1 || !strings.Contains(problems[0].Remedy, c.want) {
			t.Errorf("%s: %v, want a remedy with %q", c.pods, problems, c.want)
		}
	}
}

func TestAssignIgnoresOtherPods(t *testing.T) {
	c := podsOf("here elsewhere host")
	c.Pods[1].NodeName = "node-2"
	c.Pods[2].HostNetwork = true
	given, _ := Assign(c, "node-1", []Subnet{subnetOf("one", "10.244.1.0/24")}, assigned("elsewhere 10.244.1.2"), nil)
	if diff := cmp.Diff([]string{"here 10.244.1.2"}, assignment(given)); diff != "" {
		t.Error(diff)
	}
}

// TestAssignProperties adds and removes random pods.
func TestAssignProperties(t *testing.T) {
	subnets := []Subnet{
		subnetOf("one", "10.244.1.0/29", "gateway=10.244.1.6", "reserved=10.244.1.3-10.244.1.4"),
		subnetOf("two", "10.244.2.0/30"),
		subnetOf("three", "10.244.3.0/29", "fd00:244:0:3::/64"),
	}
	rapid.Check(t, func(t *rapid.T) {
		before := map[schema.Name][]netip.Addr{}
		for range 5 {
			var words []string
			for i := range 10 {
				if rapid.Bool().Draw(t, "there") {
					words = append(words, fmt.Sprintf("p%d", i))
				}
			}
			if rapid.Bool().Draw(t, "static") {
				words = append(words, "static=10.244.3.5")
			}
			config := podsOf(strings.Join(words, " "))
			given, problems := Assign(config, "node-1", subnets, before, nil)
			// A pod can have both an address and a problem: it keeps the address of one family
			// while the prefix of the other is full.
			if len(words)-len(given) > len(problems) {
				t.Fatalf("%d pods, %d with addresses, problems: %v", len(words), len(given), problems)
			}
			owner := map[netip.Addr]schema.Name{}
			for name, list := range given {
				static := name.Name == "static"
				for _, ip := range list {
					if other, taken := owner[ip]; taken {
						t.Fatalf("%s and %s both have %s", other, name, ip)
					}
					owner[ip] = name
					if !static && !slices.ContainsFunc(subnets, func(s Subnet) bool { return s.Assignable(ip) }) {
						t.Fatalf("%s has %s, which must not be assigned", name, ip)
					}
				}
				for _, had := range before[name] {
					if !slices.Contains(list, had) && had != netip.MustParseAddr("10.244.3.5") {
						t.Fatalf("%s had %v and now has %v", name, before[name], list)
					}
				}
			}
			if again, _ := Assign(config, "node-1", subnets, given, nil); !cmp.Equal(assignment(again), assignment(given)) {
				t.Fatalf("given %v, then %v", assignment(given), assignment(again))
			}
			before = given
		}
	})
}
