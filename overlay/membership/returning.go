package membership

import (
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/poplin-net/poplin/overlay/ledger"
	"github.com/poplin-net/poplin/overlay/record"
)

// A host that boots creates its pods in the subnet of its state directory at once, because it must also
// work without peers. That subnet may have gone to another node while the host was off. No peer has
// ever reached the pods at these addresses, so the node gives them up, which it never does otherwise.

// recheckTime is how long a claim from the state directory must last after the node has met a peer.
// Other peers, or newer documents, may take it away a little later.
const recheckTime = time.Minute

// recheckClaims forgets the restored claims that have ended, or that the cluster has not disputed.
func (c *claimant) recheckClaims(now time.Time) {
	hasLasted := c.peers.joining.exchanged() && now.Sub(c.peers.joining.exchangedAt) >= recheckTime

	maps.DeleteFunc(c.restored, func(p netip.Prefix, _ bool) bool {
		own := c.self.claimer.Claims
		i := slices.IndexFunc(own, func(o ledger.ClaimStatus) bool { return o.Prefix == p })
		return i < 0 || (hasLasted && own[i].Stage == ledger.Confirmed)
	})
}

// isInUse reports whether pods must keep their addresses of a subnet. Containers always must:
// only their engine can give them others.
func (c *claimant) isInUse(p netip.Prefix) bool {
	a := c.self.announcement
	isLost := slices.ContainsFunc(c.self.claimer.Claims, func(o ledger.ClaimStatus) bool {
		return o.Prefix == p && o.Stage == ledger.Lost
	})
	mayRenumber := isLost && a.FreshPods && c.restored[p] && !c.settings.CanClaim(p, c.claims.ledger)

	return slices.ContainsFunc(a.Pods, func(pod record.Pod) bool {
		return slices.ContainsFunc(pod.Addresses, p.Contains) && (pod.Engine != "" || !mayRenumber)
	})
}
