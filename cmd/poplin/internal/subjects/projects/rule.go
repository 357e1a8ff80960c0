package projects

import (
	"hash/fnv"
	"slices"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
)

// presence is whether the deployer of a host runs.
type presence string

const (
	expected presence = "expected" // the daemon has just started, and the deployer may still report
	running  presence = "running"
	silent   presence = "silent" // it has stopped reporting
	absent   presence = "absent" // it has not reported to this daemon
)

// turnAnswer is what a host tells a peer that wants a turn.
type turnAnswer struct {
	Deployer presence                 `json:"deployer"`
	Projects map[schema.Name]position `json:"projects,omitempty"`
	// Own is what the host publishes, and Yours what it has received of the peer.
	Own   record.Deployer `json:"own"`
	Yours record.Deployer `json:"yours"`
}

// position is the part of a project's state on a host that can keep other hosts waiting.
type position struct {
	Claims  bool   `json:"claims,omitempty"`
	HasTurn bool   `json:"hasTurn,omitempty"`
	Broken  string `json:"broken,omitempty"`
	// Failed are the recent digests that have failed on the host, and have not worked there since.
	Failed []string `json:"failed,omitempty"`
}

// rival is another host of a project.
type rival struct {
	name      string
	isDead    bool
	published record.Deployer
	// answer is nil if there is none. The question must have been sent after the claim that it decides.
	answer *turnAnswer
}

// applicant is a host that wants a turn.
type applicant struct {
	position
	node    string
	project schema.Name
	digest  string
	// hasWorked says that the digest has worked on this host before.
	hasWorked bool
}

// move is what an applicant does next.
type move int

const (
	standBack move = iota // it has no claim
	claim
	start
)

// nextMove is the rule of turns. It also says what the applicant waits for.
//
// A host claims, then asks its rivals, and starts only if none of them claims. Of two hosts that claim, at least one
// therefore sees the other, however late the answers are. The one with the higher name stands back.
func nextMove(a applicant, rivals []rival) (_ move, waitsFor string) {
	for _, r := range rivals {
		if reason := r.blocks(a); reason != "" {
			return standBack, r.name + ", " + reason
		}
	}

	for _, r := range rivals {
		if r.isDead {
			continue
		}

		// The rival must also have the claim from gossip, in case that the deployment kills this host.
		if !a.Claims || r.answer.Projects[a.project].Claims || !r.answer.Yours.Has(versionOf(a.project, a.digest)) {
			return claim, r.name + ", which has not agreed yet"
		}
	}
	return start, ""
}

// blocks returns why an applicant must not even claim, or "".
func (r rival) blocks(a applicant) string {
	version := versionOf(a.project, a.digest)

	// A failed host spreads no bad version if it takes one that it has had before.
	isRetry := a.Broken == a.digest || (a.Broken != "" && a.hasWorked)

	switch {
	case r.isDead && r.published.Has(version) && !isRetry:
		return "which went down before this version worked there"
	case r.isDead:
		return ""
	case r.answer == nil:
		return "which does not answer"
	}

	other := r.answer.Projects[a.project]
	switch deployer := r.answer.Deployer; {
	case deployer == expected:
		return "whose deployer has not reported yet"
	case other.HasTurn && deployer == running:
		return "which is deploying"
	case other.HasTurn:
		return "whose deployer has stopped during its turn"
	case other.Claims && r.name < a.node:
		return "which goes first"
	case isRetry:
		return ""
	case other.Broken == a.digest:
		return "where this version has failed"
	case deployer != running && r.answer.Own.Has(version):
		return "whose deployer has stopped before this version worked there"
	case deployer != running, a.Broken != "":
		return ""
	case other.Broken != "":
		return "which has failed, and must be repaired first"
	case slices.Contains(other.Failed, a.digest) && !slices.Contains(a.Failed, a.digest):
		return "where this version has failed before" // the applicant may lack the commit with the fix
	}
	return ""
}

func versionOf(project schema.Name, digest string) record.ProjectVersion {
	h := fnv.New32a()
	h.Write([]byte(project.String() + "\x00" + digest))

	return record.ProjectVersion(h.Sum32())
}

// maxRecent limits the digests that a host remembers as failed, and as working.
const maxRecent = 8

// withRecent returns a list that has a digest, in place of the oldest one if it is full.
func withRecent(digests []string, digest string) []string {
	if slices.Contains(digests, digest) {
		return digests
	}
	return append([]string{digest}, digests[:min(len(digests), maxRecent-1)]...)
}

// turn is a project of this host with its progress towards a turn. It is pure.
type turn struct {
	status   deploy.Status
	move     move
	isSent   bool // a feed has had the grant, so the turn may have begun
	waitsFor string
	failed   []string
	worked   []string
}

// update takes a new status. A claim or a grant lasts while the project waits with the same digest.
func (t *turn) update(s deploy.Status) {
	if s.Phase != deploy.Waiting || s.Digest != t.status.Digest {
		t.move = standBack
		t.isSent = false
		t.waitsFor = ""
	}
	t.status = s

	switch {
	case s.Broken != "":
		t.failed = withRecent(t.failed, s.Broken)
	case s.Phase == deploy.OK:
		t.worked = withRecent(t.worked, s.Digest)
		t.failed = slices.DeleteFunc(slices.Clone(t.failed), func(digest string) bool { return digest == s.Digest })
	}
}

func (t *turn) isWanted() bool { return t.status.Phase == deploy.Waiting && t.move != start }

// isPending reports whether the deployer still waits for the turn. Until that ends, a grant can be withdrawn.
func (t *turn) isPending() bool { return t.status.Phase == deploy.Waiting && !t.isSent }

// advance applies the rule, if the project wants a turn.
func (t *turn) advance(node string, rivals []rival) {
	if t.isWanted() {
		hasWorked := slices.Contains(t.worked, t.status.Digest)
		t.move, t.waitsFor = nextMove(applicant{t.position(), node, t.status.Name, t.status.Digest, hasWorked}, rivals)
	}
}

func (t *turn) position() position {
	return position{
		Claims: t.move == claim, HasTurn: t.move == start || t.status.Phase == deploy.Deploying,
		Broken: t.status.Broken, Failed: t.failed,
	}
}

// unproven returns the versions that no other host may take if this one dies.
func (t *turn) unproven() (out []record.ProjectVersion) {
	if p := t.position(); p.Claims || p.HasTurn {
		out = append(out, versionOf(t.status.Name, t.status.Digest))
	}
	if t.status.Broken != "" {
		out = append(out, versionOf(t.status.Name, t.status.Broken))
	}
	return out
}
