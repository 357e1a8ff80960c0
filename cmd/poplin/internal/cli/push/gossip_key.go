package push

import (
	"context"
	"fmt"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/internal/author/provision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
	"github.com/poplin-net/poplin/schema/lists"
)

func hasKey(n *node) bool { return n.hello.HasGossipKey }

// isMember reports whether a host has had a revision. If it seems to lack the key, its daemon reads that from another file.
func isMember(n *node) bool { return n.plan.From != "" || n.hello.Follows != "" }

func (p *pusher) needsKey(n *node) bool { return p.isEncrypted && !hasKey(n) && !isMember(n) }

// lacksKeyFor reports whether some nodes need the gossip key, and nothing shows that the cluster has one yet.
func (p *pusher) lacksKeyFor(batch, answered []*node) bool {
	return p.gossipKey == nil && slices.ContainsFunc(batch, p.needsKey) &&
		!slices.ContainsFunc(answered, hasKey) && !slices.ContainsFunc(answered, isMember)
}

// findKey sets the gossip key if a node needs it. It passes through the memory of this machine, and never reaches its disk.
func (p *pusher) findKey(ctx context.Context, batch, answered []*node) error {
	owner := lists.First(answered, hasKey)

	switch {
	case p.gossipKey != nil || !slices.ContainsFunc(batch, p.needsKey):
		return nil
	case p.lacksKeyFor(batch, answered):
		p.gossipKey = provision.NewGossipKey()
		return nil
	case owner == nil:
		return fmt.Errorf("it needs the gossip key, but no node has %s; copy the key to that path on this host", cmdutil.DefaultKeyFile)
	}

	if err := checkKeysAgree(answered); err != nil {
		return err
	}

	s, err := p.logIn(ctx, owner.Node)
	if err == nil {
		defer s.close()

		var answer report
		answer, err = s.ask(offer{WantsGossipKey: true})
		p.gossipKey = answer.GossipKey
	}
	if err != nil {
		return fmt.Errorf("cannot copy the gossip key of %s: %w", owner.name(), err)
	}
	return nil
}

// checkKeysAgree returns an error if hosts have no gossip key in common. Each of them may still run the revision, but alone.
func checkKeysAgree(nodes []*node) error {
	known := lists.Filter(nodes, func(n *node) bool { return n.session != nil && len(n.hello.GossipKeySums) > 0 })
	others := lists.Filter(known, func(n *node) bool {
		return len(lists.Without(n.hello.GossipKeySums, known[0].hello.GossipKeySums)) == len(n.hello.GossipKeySums)
	})
	if len(others) == 0 {
		return nil
	}

	return fmt.Errorf("the gossip key of %s differs from that of %s, so they cannot talk; "+
		"copy %s from the cluster's older hosts to the others",
		namesOf(others), namesOf(lists.Without(known, others)), cmdutil.DefaultKeyFile)
}
