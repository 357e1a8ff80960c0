package revision

import (
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/rollout"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/source"
)

// probation is what stands between the guards and the confirmed revision if the Cluster has
// spec.rollout. The daemon decides when the candidate is tried, and whether it stays.
type probation struct {
	node      string  // "" if every accepted revision is confirmed at once
	candidate version // accepted by the guards, and not confirmed
	network   string  // the network digest of the candidate
	trying    bool
	revoked   rollout.Revocations
	newest    *schema.Config // the revision that made the revocations
	running   *Revision      // the revision to run, or nil if that is the confirmed one
}

// Pending is a change of the network that a node has not confirmed.
type Pending struct {
	Revision string // the newest one that has the change
	Digest   string // of that revision
	Network  string
	Config   *schema.Config
	// Refusal says why the change is held back, or is "".
	Refusal string
	Forced  bool
}

// Progress is the state of the documents that a rollout depends on.
type Progress struct {
	Confirmed *Revision
	Pending   *Pending
	Revoked   rollout.Revocations
	// Known is false from the start until the directory has had a valid revision.
	Known bool
}

// EnableProbation makes the follower of a node obey spec.rollout, starting with the revocations that
// were saved. The caller must then call Try and Confirm. It must be called before Offer.
func (f *Follower) EnableProbation(node string, revoked rollout.Revocations) {
	f.mu.Lock()
	defer f.mu.Unlock()

	f.probation = probation{node: node, revoked: revoked}
	f.selectRunning()
}

// Progress returns a snapshot.
func (f *Follower) Progress() Progress {
	f.mu.Lock()
	defer f.mu.Unlock()

	out := Progress{Confirmed: f.current, Revoked: f.probation.revoked, Known: f.upToDate || f.held != nil}
	if r := f.probation.candidate.revision; r != nil {
		out.Pending = &Pending{Revision: r.ID, Digest: r.Digest, Network: f.probation.network, Config: r.Config}
	} else if h := f.held; h != nil && h.Network != "" {
		out.Pending = &Pending{
			Revision: h.next.ID, Digest: h.next.Digest, Network: h.Network, Config: h.next.Config, Refusal: h.HeldBack.String(),
		}
	}

	if out.Pending != nil {
		out.Pending.Forced = rollout.Forced(f.current.Config, out.Pending.Config)
	}
	return out
}

// Try makes the node run the candidate with a network digest. For any other digest, such as "", the
// node runs its confirmed revision. Try reports whether a round is necessary.
func (f *Follower) Try(network string) (changed bool) {
	f.mu.Lock()
	defer f.mu.Unlock()

	p := &f.probation
	trying := p.candidate.revision != nil && p.network == network
	if trying == p.trying {
		return false
	}

	p.trying = trying
	f.selectRunning()
	return true
}

// Confirm makes the candidate the confirmed revision, if it still has the network digest.
func (f *Follower) Confirm(network string) {
	f.mu.Lock()
	defer f.mu.Unlock()

	c := f.probation.candidate
	if c.revision == nil || f.probation.network != network {
		return
	}

	f.history.set(f.history.log.Conclude(network, api.OutcomeConfirmed, ""))

	newest := f.probation.newest
	revoked := f.probation.revoked
	f.keep(c.revision, c.tree)
	f.setRevoked(newest, nil, revoked) // one that is held back may lack clients and users that the candidate has
	f.log.Info("revision confirmed", "revision", c.revision.ID)

	if h := f.held; h != nil { // it is newer, and has the same network
		h.Network = ""
	}
}

// running returns the revision that the node runs, or nil.
func (f *Follower) running() *Revision {
	if f.probation.running != nil {
		return f.probation.running
	}
	return f.current
}

func (f *Follower) selectRunning() {
	p := &f.probation
	p.running = nil
	if f.current == nil {
		return
	}

	confirmed := p.revoked.For(f.current.Config, p.node).ApplyTo(f.subjects, f.current.Config)
	switch {
	case p.trying:
		p.running = new(*p.candidate.revision)
		users := rollout.Revocations{}.WithUsers(f.subjects, p.running.Config, p.newest, p.revoked)
		p.running.Config = users.ApplyTo(f.subjects, p.running.Config)
		p.running.Fallback = confirmed
		p.running.Offered = time.Time{} // the wait for other nodes is no reaction time
	case confirmed != f.current.Config:
		p.running = new(*f.current)
		p.running.Config = confirmed
	}
}

// stage makes a revision the candidate. If it has the network of the last one, it joins its attempt.
func (f *Follower) stage(next *Revision, tree source.Tree, network string) {
	f.withdrawUnless(network)
	f.probation.candidate = version{next, tree}
	f.probation.network = network

	f.rejected, f.held, f.upToDate = nil, nil, true
	f.revoke(next.Config)
	f.selectRunning()
	f.log.Info("revision needs probation", "revision", next.ID)
}

// withdrawUnless drops the candidate, unless it has the network digest.
func (f *Follower) withdrawUnless(network string) {
	p := &f.probation
	if p.candidate.revision == nil || p.network == network {
		return
	}

	f.history.set(f.history.log.Conclude(p.network, api.OutcomeWithdrawn, ""))
	*p = probation{node: p.node, revoked: p.revoked}
	f.selectRunning()
}

// Accepted returns the revisions that have passed admission, as parsed: the candidate of a probation, if
// there is one, and then the confirmed revision.
func (f *Follower) Accepted() []*Revision {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.accepted()
}

func (f *Follower) accepted() []*Revision {
	switch {
	case f.current == nil:
		return nil
	case f.probation.candidate.revision == nil:
		return []*Revision{f.current}
	}
	return []*Revision{f.probation.candidate.revision, f.current}
}
