package ledger

import (
	"cmp"
	"net/netip"
	"slices"
	"time"
)

// Stage is how far a claim of this node has come.
type Stage string

// The stages. Pods get addresses of confirmed claims only.
const (
	Proposed  Stage = "proposed"  // published, may still be contested
	Confirmed Stage = "confirmed" // not contested, and acknowledged by every alive peer
	Lost      Stage = "lost"      // owned by another node or by none, but pods here still use it
)

// ClaimStatus is one claim of this node.
type ClaimStatus struct {
	Prefix netip.Prefix `json:"prefix"`
	Epoch  Stamp        `json:"epoch"`
	Stage  Stage        `json:"stage"`
}

// Claimer decides about the claims of one node. It is a value: Step returns
// the next one, which the caller writes to disk before it publishes the claims.
type Claimer struct {
	Node, ID string
	Birth    Stamp         // of the ID
	Claims   []ClaimStatus // sorted by subnet
	Replaces []string      // see Entry
	// Dropped are the last subnets that this node gave up, the latest last. It prefers
	// them to others, so that undoing a change of the documents gives them back.
	Dropped []netip.Prefix
	// ProposedAt is when a claim was last proposed or contested.
	ProposedAt time.Time
	// acceptedRelease is the latest release of a subnet of this node while it had
	// peers. It was deliberate, so the node does not claim that subnet again.
	acceptedRelease Stamp
}

// Inputs is what a step of a Claimer depends on.
type Inputs struct {
	Now    time.Time
	Policy Policy
	Ledger *Ledger
	// MayPropose says that new claims may be made.
	MayPropose bool
	// Alone says that there is no peer to ask, so that a proposed claim is
	// confirmed without acknowledgement.
	Alone bool
	Alive []string // names of the alive peers
	// Acknowledged reports whether a peer has acknowledged the proposed claims.
	Acknowledged func(peer string) bool
	// PeersSince is when the first of the alive peers came up; zero without any.
	PeersSince time.Time
	// IsOwnStamp reports whether this node has published an entry with a stamp. The
	// tombstone of a node that left the roster has such a stamp, and that of a release
	// has not. The field is optional.
	IsOwnStamp func(Stamp) bool
	// InUse reports whether pods of this node have addresses of a subnet.
	InUse func(netip.Prefix) bool
	// ConfirmAfter is how long a claim is proposed at least.
	ConfirmAfter time.Duration
}

// Step reconsiders all claims. It returns the claimer after the step and
// whether its Claims, Replaces or Birth changed.
func (c Claimer) Step(in Inputs, clock *Clock) (next Claimer, changed bool) {
	c.Claims, c.Replaces = slices.Clone(c.Claims), slices.Clone(c.Replaces)
	changed = c.markLost(in)
	changed = c.dropUnused(in) || changed
	if in.MayPropose {
		changed = c.reclaim(in, clock) || changed
		changed = c.takeOver(in, clock) || changed
		changed = c.propose(in, clock) || changed
	}
	changed = c.confirm(in) || changed
	return c, changed
}

// markLost marks the claims that the ledger no longer gives to this node: the
// subnet is another node's, or it was released.
func (c *Claimer) markLost(in Inputs) bool {
	if !slices.ContainsFunc(c.Claims, func(o ClaimStatus) bool { return o.Stage != Lost }) {
		return false
	}
	winners := in.Ledger.winners(in.Policy)
	changed := false
	for i, own := range c.Claims {
		if own.Stage == Lost {
			continue
		}
		wins := slices.ContainsFunc(winners, func(w NodeClaim) bool { return w.Prefix == own.Prefix && w.Node == c.Node })
		if wins && !c.mustYield(own, in) {
			continue
		}
		changed = true
		c.Claims[i].Stage = Lost
		if released := c.releasedAt(own.Prefix, in.Ledger); in.isDeliberate(released) {
			c.acceptedRelease = max(c.acceptedRelease, released)
		}
	}
	return changed
}

// isDeliberate reports whether a tombstone is from an operator who released the
// subnet while this node had peers.
func (in Inputs) isDeliberate(tombstone Stamp) bool {
	isRemoval := in.IsOwnStamp != nil && in.IsOwnStamp(tombstone)
	return !isRemoval && !in.PeersSince.IsZero() && !tombstone.Time().Before(in.PeersSince)
}

// wasReleased reports whether a deliberate release has voided a claim.
func (c *Claimer) wasReleased(own ClaimStatus, l *Ledger) bool {
	released := c.releasedAt(own.Prefix, l)
	return own.Epoch <= released && released <= c.acceptedRelease
}

// releasedAt returns when a subnet was last taken from this node.
func (c *Claimer) releasedAt(p netip.Prefix, l *Ledger) Stamp {
	return max(l.Tombstone(c.Node), l.Tombstone(p.String()))
}

// mustYield reports whether a proposed claim overlaps a confirmed one of
// another node. By its epoch it may win, since clocks differ, but it has no
// pods yet and the other may have.
func (c *Claimer) mustYield(own ClaimStatus, in Inputs) bool {
	return own.Stage == Proposed && slices.ContainsFunc(in.Policy.claims(in.Ledger), func(o NodeClaim) bool {
		return o.Node != c.Node && o.Confirmed && o.Prefix.Overlaps(own.Prefix)
	})
}

// formerLifetime is how long a claim outside the pod ranges outlives the claim
// that replaces it. Connections of the node, and those that it masquerades, keep
// the source address with which they began.
const formerLifetime = time.Hour

// maxDropped is the length of Claimer.Dropped.
const maxDropped = 8

// dropUnused deletes claims that no pod uses and that are lost, or no longer
// needed because the documents pin subnets to this node, or because other claims
// in the current pod ranges have replaced them.
func (c *Claimer) dropUnused(in Inputs) bool {
	replaced := len(c.MissingFamilies(in.Policy)) == 0 && !slices.ContainsFunc(c.Claims, func(o ClaimStatus) bool {
		return o.Stage == Proposed || in.Policy.InPodRanges(o.Prefix) && in.Now.Sub(o.Epoch.Time()) < formerLifetime
	})

	var kept []ClaimStatus
	for _, own := range c.Claims {
		unneeded := own.Stage == Lost || !in.Policy.NeedsClaim || replaced && !in.Policy.InPodRanges(own.Prefix)
		undone := c.isUndone(own, in.Policy)
		if !unneeded && !undone || in.InUse(own.Prefix) && !within(in.Policy.PinnedHere, own.Prefix) {
			kept = append(kept, own)
			continue
		}

		c.Dropped = slices.DeleteFunc(slices.Clone(c.Dropped), own.Prefix.Overlaps)
		if !undone && !c.wasReleased(own, in.Ledger) {
			c.Dropped = append(c.Dropped[max(0, len(c.Dropped)+1-maxDropped):], own.Prefix)
		}
	}

	changed := len(kept) != len(c.Claims)
	c.Claims = kept
	return changed
}

// isUndone reports whether a claim is from a change of the pod ranges that was
// undone: the claims that are older give the node all that it needs.
func (c *Claimer) isUndone(own ClaimStatus, p Policy) bool {
	older := Claimer{Claims: slices.DeleteFunc(slices.Clone(c.Claims), func(o ClaimStatus) bool {
		return o.Stage != Confirmed || o.Epoch >= own.Epoch
	})}
	return p.NeedsClaim && len(older.Claims) > 0 && len(older.MissingFamilies(p)) == 0
}

// takeOver repeats the claims of former installations of this node, with their
// epochs. The caller has made sure that none of them is alive.
func (c *Claimer) takeOver(in Inputs, clock *Clock) bool {
	if len(c.Claims) > 0 {
		return false
	}
	former := slices.DeleteFunc(in.Ledger.Entries(), func(e Entry) bool {
		return e.Node != c.Node || e.ID == c.ID || len(e.Claims) == 0 ||
			slices.Contains(c.Replaces, shortID(e.ID)) ||
			slices.ContainsFunc(in.Ledger.Entries(), func(o Entry) bool { return o.supersedes(e) })
	})
	for _, e := range former {
		if c.Birth <= e.Birth {
			c.Birth = clock.Next(in.Now)
		}
		for _, id := range append(slices.Clone(e.Replaces), shortID(e.ID)) {
			if !slices.Contains(c.Replaces, id) {
				c.Replaces = append(c.Replaces, id)
			}
		}
		for _, claim := range e.Claims {
			overlaps := slices.ContainsFunc(c.Claims, func(o ClaimStatus) bool { return o.Prefix.Overlaps(claim.Prefix) })
			if in.Policy.NeedsClaim && !in.Ledger.isVoid(e.Node, claim) && !overlaps {
				c.Claims = append(c.Claims, ClaimStatus{claim.Prefix, claim.Epoch, Proposed})
			}
		}
	}
	c.Replaces = c.Replaces[max(0, len(c.Replaces)-maxReplaces):]
	c.sort()
	c.ProposedAt = in.Now
	return len(former) > 0
}

// reclaim proposes a lost subnet again if pods here still use it, no other node
// has it, and no operator has released it while this node had peers.
func (c *Claimer) reclaim(in Inputs, clock *Clock) bool {
	byAge := slices.SortedFunc(slices.Values(c.Claims), func(a, b ClaimStatus) int { return cmp.Compare(a.Epoch, b.Epoch) })
	epochs := map[Stamp]Stamp{} // the claims keep their order, which isUndone reads

	for _, own := range byAge {
		if own.Stage != Lost || c.wasReleased(own, in.Ledger) || !in.Policy.canReclaim(own.Prefix, in.Ledger) {
			continue
		}

		if epochs[own.Epoch] == 0 {
			epochs[own.Epoch] = clock.Next(in.Now)
		}
		c.Claims[slices.Index(c.Claims, own)] = ClaimStatus{own.Prefix, epochs[own.Epoch], Proposed}
		c.ProposedAt = in.Now
	}
	return len(epochs) > 0
}

// propose claims a subnet of each family that this node has no claim of. While
// pods still use a lost subnet it claims no other one, because pods keep their
// addresses.
func (c *Claimer) propose(in Inputs, clock *Clock) bool {
	families := c.MissingFamilies(in.Policy)
	if len(families) == 0 {
		return false
	}
	taken := in.Policy.taken(in.Ledger)
	chosen := in.Policy.chooseAgain(c.Dropped, families, taken)
	if len(chosen) == 0 {
		chosen = in.Policy.choose(c.ID, families, taken)
	}
	if len(chosen) == 0 {
		return false
	}
	epoch := clock.Next(in.Now)
	for _, p := range chosen {
		c.Claims = append(c.Claims, ClaimStatus{p, epoch, Proposed})
	}
	c.sort()
	c.ProposedAt = in.Now
	return true
}

// MissingFamilies lists the address families, 4 or 6, in which this node needs
// a claim and has none in the pod ranges.
func (c *Claimer) MissingFamilies(p Policy) []int {
	if !p.NeedsClaim {
		return nil
	}
	var out []int
	for _, cidr := range p.PodCIDRs {
		family := familyOf(cidr)
		has := slices.ContainsFunc(c.Claims, func(o ClaimStatus) bool {
			return familyOf(o.Prefix) == family && p.InPodRanges(o.Prefix)
		})
		if !has && !slices.Contains(out, family) {
			out = append(out, family)
		}
	}
	return out
}

// confirm confirms the proposed claims if they have not been contested for
// long enough and every alive peer, at least one, has acknowledged them.
func (c *Claimer) confirm(in Inputs) bool {
	if !c.Has(Proposed) {
		return false
	}
	if c.contested(in) {
		c.ProposedAt = in.Now
		return false
	}
	if in.Now.Sub(c.ProposedAt) < in.ConfirmAfter || len(in.Alive) == 0 && !in.Alone {
		return false
	}
	if slices.ContainsFunc(in.Alive, func(peer string) bool { return !in.Acknowledged(peer) }) {
		return false
	}
	for i := range c.Claims {
		if c.Claims[i].Stage == Proposed {
			c.Claims[i].Stage = Confirmed
		}
	}
	return true
}

// contested reports whether an alive peer claims a subnet that overlaps a
// proposed claim. The loser withdraws as soon as it receives the other claim.
func (c *Claimer) contested(in Inputs) bool {
	return slices.ContainsFunc(in.Policy.claims(in.Ledger), func(o NodeClaim) bool {
		return o.Node != c.Node && slices.ContainsFunc(c.Claims, func(own ClaimStatus) bool {
			return own.Stage == Proposed && own.Prefix.Overlaps(o.Prefix) && slices.Contains(in.Alive, o.Node)
		})
	})
}

// Has reports whether any claim is in the stage.
func (c *Claimer) Has(stage Stage) bool {
	return slices.ContainsFunc(c.Claims, func(o ClaimStatus) bool { return o.Stage == stage })
}

// Published lists the claims that belong into this node's entry: all that are
// not lost.
func (c *Claimer) Published() []Claim {
	var out []Claim
	for _, o := range c.Claims {
		if o.Stage != Lost {
			out = append(out, Claim{o.Prefix, o.Epoch, o.Stage == Confirmed})
		}
	}
	return out
}

func (c *Claimer) sort() {
	slices.SortFunc(c.Claims, func(a, b ClaimStatus) int { return a.Prefix.Compare(b.Prefix) })
}
