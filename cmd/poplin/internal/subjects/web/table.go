package web

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// tables returns the table of each proxy of this node, by the name of its network namespace.
func (r lastRound) tables() map[string]*ingress.Table {
	c := r.config()

	out := map[string]*ingress.Table{}
	for _, pod := range c.PodsOn(r.in.Node) {
		if class := c.Cluster.Ingress.ClassOf(pod); class != nil {
			out[round.NetnsName(pod)] = r.table(pod, class)
		}
	}
	return out
}

func (r lastRound) table(pod *schema.Pod, class *schema.IngressClass) *ingress.Table {
	c := r.config()
	t := &ingress.Table{
		Node: r.in.Node, Class: class.Name, Netns: r.namespaces[round.NetnsName(pod)], Backends: map[string][]ingress.Endpoint{},
		TrustedProxies: class.TrustedProxies, ProxyProtocol: class.ProxyProtocol, AccessLog: class.AccessLog, Peers: r.peers(pod, class),
	}

	t.ExternalNames = map[string]ingress.ExternalName{}
	addresses := r.result.PodAddresses[pod.Meta.Name]

	routes := routesOf(c, class)
	t.Routes = lists.Map(routes, ingress.NewRoute)

	for _, route := range routes {
		if route.Refusal != "" {
			continue
		}

		r.addBackend(t, route.Application, route.Backend, addresses)
		if login := route.Options.Login; login != nil {
			r.addBackend(t, ingress.BackendName(login.Server), login.Server, addresses)
		}
	}

	if testsClients(c, class) {
		t.Hidden = r.hiddenAddresses(class)
	}

	r.addIdentities(t, addresses)
	r.addPasswords(t)
	r.addCertificates(t, class)
	return withVersion(t)
}

// withVersion sets the version of a table to a digest of its content, so that a restart of the daemon changes nothing.
func withVersion(t *ingress.Table) *ingress.Table {
	digest := sha256.New()
	_ = json.NewEncoder(digest).Encode(t) // all its types can be encoded

	t.Version = hex.EncodeToString(digest.Sum(nil)[:12])
	return t
}

func routesOf(c *schema.Config, class *schema.IngressClass) []*schema.Route {
	return slices.DeleteFunc(slices.Clone(c.Routes), func(r *schema.Route) bool { return r.Class != class.Name })
}

// podsOf returns the proxy pods of a class on all nodes.
func podsOf(c *schema.Config, class *schema.IngressClass) []*schema.Pod {
	return lists.Filter(c.Pods, func(pod *schema.Pod) bool { return c.Cluster.Ingress.ClassOf(pod) == class })
}

// peers returns the proxies with which one shares its certificates. The documents say which pods those are, and where:
// gossip adds only the address and the key.
func (r lastRound) peers(own *schema.Pod, class *schema.IngressClass) []ingress.Peer {
	var out []ingress.Peer
	for _, pod := range podsOf(r.config(), class) {
		node, published := r.published(pod)
		if node == nil {
			continue
		}

		peer := ingress.Peer{Node: node.Name, Alive: node.State == record.Alive}
		for _, a := range published.Addresses {
			if !peer.Address.IsValid() && view.Owns(node.Subnets, a) && hasFamilyOf(r.result.PodAddresses[own.Meta.Name], a) {
				peer.Address, peer.Fingerprint = netip.AddrPortFrom(a, ingress.PeerPort), published.ProxyKey
			}
		}
		out = append(out, peer)
	}

	slices.SortFunc(out, func(a, b ingress.Peer) int { return cmp.Compare(a.Node, b.Node) })
	return out
}

// published returns the node of a pod, and what that node says about the pod. The node is nil if it is this one, is not
// a member, or runs no daemon.
func (r lastRound) published(pod *schema.Pod) (*record.Peer, record.Pod) {
	c := r.config()
	node := r.result.View.Peer(pod.NodeName)
	if node == nil || len(c.Nodes) > 0 && c.Node(pod.NodeName) == nil || round.IsExternal(c, pod.NodeName) {
		return nil, record.Pod{}
	}

	i, found := slices.BinarySearchFunc(node.Pods, record.Pod{Namespace: pod.Namespace, Name: pod.Meta.Name.Name}, record.ComparePods)
	if !found || node.Pods[i].Engine != "" {
		return node, record.Pod{}
	}
	return node, node.Pods[i]
}

// addPasswords adds the users of the table's served routes. A proxy gets no hash that it does not need.
func (r lastRound) addPasswords(t *ingress.Table) {
	for i := range t.Routes {
		password := t.Routes[i].Options.Password
		if password == nil || t.Routes[i].Refused {
			continue
		}

		if secret := r.config().Secret(password.Secret); secret != nil {
			if t.Passwords == nil {
				t.Passwords = map[string]map[string]string{}
			}
			t.Passwords[password.Secret.String()] = secret.Users
		}
	}
}
