// Package view says whether the nodes refuse a removed node, client or key.
package view

import (
	"fmt"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/overlay/record"
)

// Refuses reports whether the node has locked out a former node, client or key. With all, every node must have, also one that
// does not answer. For a client, the node to which it connected always counts.
func Refuses(s api.Status, who string, all bool) (bool, string) {
	revocations := revocationsOf(s, who)
	if len(revocations) == 0 {
		return false, fmt.Sprintf("%s has not revoked %s: %s", s.Node, who, whyNotRevoked(s, who))
	}

	for _, r := range revocations {
		isClient := strings.Contains(r.Name, "/")
		missing := slices.DeleteFunc(slices.Clone(r.Unconfirmed), func(node string) bool { return !all && !isClient && node != s.Node })

		if len(missing) > 0 {
			return false, fmt.Sprintf("%s may still admit %s; run `poplin status` there", record.JoinNames(missing), who)
		}
	}
	return true, ""
}

// revocationsOf finds revocations by key or by name. A name that is in use with another key is not revoked.
func revocationsOf(s api.Status, who string) []api.Revocation {
	var out []api.Revocation
	for _, r := range s.Revocations {
		hasName := r.Name == who || (r.Name == "default/"+who && !isNode(s, who))
		if r.PublicKey == who || (hasName && !r.Replaced) {
			out = append(out, r)
		}
	}
	return out
}

func isNode(s api.Status, name string) bool {
	return name == s.Node || slices.ContainsFunc(s.Peers, func(p api.Peer) bool { return p.Name == name })
}

func whyNotRevoked(s api.Status, who string) string {
	switch {
	case s.Rejected != nil:
		return fmt.Sprintf("revision %s is rejected: %s", s.Rejected.Revision, s.Rejected.Diagnostics.FirstError())
	case s.HeldBack != nil:
		return fmt.Sprintf("revision %s is held back: %s", s.HeldBack.Revision, s.HeldBack.Reason)
	case isNode(s, who):
		return fmt.Sprintf("it is a node in revision %s; for a replaced key, name the former public key", s.Revision)
	}
	return fmt.Sprintf("check the name, and that no document of revision %s has its key", s.Revision)
}
