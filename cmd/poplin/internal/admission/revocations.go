package admission

import (
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/internal/admission/changes"
	"github.com/poplin-net/poplin/cmd/poplin/internal/admission/history"
	"github.com/poplin-net/poplin/schema"
)

// MayRevoke reports whether the step from one revision to the next revokes the nodes that it removes, even if it is held back.
// Only the guards against lost documents prevent that, because such an accident would split the cluster.
func MayRevoke(log history.Log, current, next Documents) bool {
	if checkRoster(current.Config, next.Config) != "" {
		return false
	}

	return checkRemovals(current.Config, next.Config) == "" ||
		log.Returns(current.Digest, next.Digest) ||
		log.Reverts(changes.Between(current.Config, next.Config))
}

// checkRelays returns a reason if a revision leaves a node that nobody can find, unless it does so by revoking the last relay.
func checkRelays(before, after *schema.Config) string {
	if len(after.Relays()) > 0 {
		return ""
	}

	isFindable := func(n *schema.Node) bool { return n.Advertise.Addr().IsValid() || n.AdvertiseName != "" }
	hasDemoted := slices.ContainsFunc(before.Relays(), func(name string) bool { return after.Node(name) != nil })
	for _, n := range after.Nodes {
		if isFindable(n) || !after.Roams(n.Meta.Name.Name) {
			continue
		}

		name := n.Meta.Name.Name
		if was := before.Node(name); hasDemoted || was == nil || isFindable(was) {
			return "Node " + name + " has no addresses, and no Node has relay: true"
		}
	}
	return ""
}
