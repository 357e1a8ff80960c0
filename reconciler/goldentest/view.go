package goldentest

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
)

// Self is the node whose view the tests use.
const Self = "node-1"

// SelfAddress is the underlay address of Self.
func SelfAddress() netip.Addr { return netip.AddrFrom4([4]byte{192, 0, 2, 1}) }

// readView adds the contents of text to a view, one entry on each line:
//
//	pod node-2 default/web-2 10.244.2.2     # may be followed by not-ready, or by lost if the node does not own the subnet
//	node node-2 192.0.2.2                   # underlay address; then any of failed, broken, paused, leaving, host-pods, a Fault
//	probe default/db 192.0.2.80 timeout     # an endpoint of a slice that fails its probe, and why; in sorted order
func readView(v *view.View, text string) {
	for line := range strings.Lines(text) {
		words := strings.Fields(line)
		if words[0] == "probe" {
			namespace, name, _ := strings.Cut(words[1], "/")
			v.Self.FailedEndpoints = append(v.Self.FailedEndpoints, view.FailedEndpoint{
				Slice: schema.Name{Namespace: namespace, Name: name}, Address: netip.MustParseAddr(words[2]), Reason: words[3],
			})
			continue
		}
		if words[0] == "node" {
			node := peer(v, words[1])
			for _, word := range words[2:] {
				switch word {
				case "failed":
					node.State = record.Failed
				case "broken":
					v.Self.Broken = append(v.Self.Broken, node.Name)
				case "paused":
					v.Self.Paused = append(v.Self.Paused, node.Name)
				case "leaving":
					node.Leaving = true
				case string(record.FaultConntrack), string(record.FaultFirewall):
					node.Fault = record.Fault(word)
				case "host-pods":
					node.HasHostPods = true
				default:
					node.Underlay = append(node.Underlay, netip.MustParseAddr(word))
				}
			}
			continue
		}
		pods, subnets := &v.Self.Pods, &v.Self.Subnets
		if words[1] != Self {
			node := peer(v, words[1])
			pods, subnets = &node.Pods, &node.Subnets
		}
		p := readPod(words[2], words[3:])
		*pods = append(*pods, p)
		if !slices.Contains(words, "lost") {
			*subnets = append(*subnets, subnetsOf(p)...)
		}
	}
}

func subnetsOf(p record.Pod) []netip.Prefix {
	var out []netip.Prefix
	for _, a := range p.Addresses {
		out = append(out, netip.PrefixFrom(a, a.BitLen()*3/4).Masked())
	}
	return out
}

func readPod(name string, words []string) record.Pod {
	namespace, pod, _ := strings.Cut(name, "/")
	p := record.Pod{Namespace: namespace, Name: pod, Ready: true}
	for _, word := range words {
		switch word {
		case "not-ready":
			p.Ready = false
		case "lost":
		default:
			p.Addresses = append(p.Addresses, netip.MustParseAddr(word))
		}
	}
	return p
}

func peer(v *view.View, name string) *record.Peer {
	i := slices.IndexFunc(v.Peers, func(p record.Peer) bool { return p.Name == name })
	if i < 0 {
		i = len(v.Peers)
		v.Peers = append(v.Peers, record.Peer{Name: name, State: record.Alive})
	}
	return &v.Peers[i]
}
