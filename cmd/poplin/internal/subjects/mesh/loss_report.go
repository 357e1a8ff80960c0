package mesh

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/poplin-net/poplin/overlay/record"
)

const (
	// Each answer lowers the score by one, and each gap before an answer adds gapScore. So the score grows above 5% of losses.
	// A path is lossy from maxScore on, until the score is zero. Meanwhile gaps count twice, so that no rate makes it flap.
	gapScore = 20
	maxScore = 140
	// cleanRun is the number of answers without a gap that show a line to work.
	cleanRun = 64
	// sustainedAfter is how long losses must last to be a problem.
	sustainedAfter = time.Minute
	// forgetAfter is the silence that ends the warnings about a path. Other problems report a peer that is down.
	forgetAfter = time.Minute
)

// lossCause is the likely place of sustained losses.
type lossCause int

const (
	noCause lossCause = iota
	ownLine
	peerLine
	eitherEnd
)

// quality follows the losses on whichever path to a peer is in use. It is slower and surer than loss, which chooses paths.
type quality struct {
	score   int
	since   time.Time // when the score was last zero
	isLossy bool
	cause   lossCause

	// run counts the answers without a gap since runFrom. cleanFrom is the start of the last run that reached cleanRun.
	run                int
	runFrom, cleanFrom time.Time

	answered time.Time
	path     netip.Addr // of that answer
	// wasDelayed says that the last answer was too late for path choice, which then sees a gap before the next one.
	wasDelayed bool
}

func (q *quality) isCurrent(now time.Time) bool { return now.Sub(q.answered) < forgetAfter }

func (q *quality) addAnswer(isAfterGap bool, now time.Time) {
	if q.score == 0 {
		q.since = now
	}
	if q.run++; q.run == cleanRun {
		q.cleanFrom = q.runFrom
	}
	if isAfterGap || q.run == cleanRun {
		q.run = 0
		q.runFrom = now
	}

	change := -1
	switch {
	case isAfterGap && q.isLossy:
		change += 2 * gapScore
	case isAfterGap:
		change += gapScore
	}

	q.score = min(max(q.score+change, 0), maxScore)
	q.isLossy = q.score == maxScore || (q.isLossy && q.score > 0)
	if !q.isLossy {
		q.cause = noCause
	}
}

// relayInUse returns the name of the relay that carries the traffic, or "".
func (p *peer) relayInUse() string {
	if p.choice.kind == relayed && p.choice.relay < len(p.relays) {
		return p.relays[p.choice.relay]
	}
	return ""
}

// isPathInUse reports whether an address is that of the chosen path.
func (p *peer) isPathInUse(a netip.Addr) bool {
	if relay := p.relayInUse(); relay != "" {
		return a == p.address(relay)
	}
	return p.choice.kind == direct && a == p.address(p.name)
}

// rateAnswer updates the quality of a path in use, before its history has the answer. The caller holds the lock.
func (m *Mesh) rateAnswer(from netip.Addr, trip time.Duration, now time.Time) {
	for _, p := range m.peers {
		if !p.isPathInUse(from) {
			continue
		}

		q := &p.quality
		hasEscaped := from != q.path && q.cause == noCause && p.paths.inUse(p.choice).isClean() // the losses were those of another path
		if hasEscaped || !q.isCurrent(now) {
			*q = quality{}
		}
		q.path = from

		// An overloaded host sends its pings late, and may drop answers itself.
		isAfterGap := p.paths.inUse(p.choice).isOvertaken(now, trip)
		if !isAfterGap || (!q.wasDelayed && m.allowance() == 0) {
			q.addAnswer(isAfterGap, now)
		}
		q.answered = now
		q.wasDelayed = trip >= maxTrip

		if q.score < maxScore || now.Sub(q.since) < sustainedAfter {
			continue
		}

		p.paths.condemn(p.choice)
		if !p.paths.hasCleanSpare(p.choice, now) {
			q.cause = m.locateLoss(p, now)
		}
	}
}

// locateLoss compares a lossy path with those to other sites. The cause stays as it is while they are neither clean nor lossy.
func (m *Mesh) locateLoss(p *peer, now time.Time) lossCause {
	isClean := func(other *peer) bool {
		return !other.quality.isLossy && other.quality.cleanFrom.After(p.quality.since)
	}

	// Losses on the way to a relay are reported once, and not for each peer behind it.
	if relay := m.remoteRelay(p); relay != nil {
		if isClean(relay) {
			return peerLine
		}
		return p.quality.cause
	}

	var others []*peer
	for _, other := range m.peers {
		isSameSite := other == p || other.endpoint.Addr() == p.endpoint.Addr()
		if !isSameSite && !m.isLocal(other) && m.remoteRelay(other) == nil && other.quality.isCurrent(now) {
			others = append(others, other)
		}
	}

	switch {
	case len(others) == 0 || m.isLocal(p) || p.quality.cause == eitherEnd: // that text stays true
		return cmp.Or(p.quality.cause, eitherEnd)
	case slices.ContainsFunc(others, isClean):
		return peerLine
	case p.choice.kind == relayed && m.hasDirectPath(p):
		// The losses of a detour may be those of its relay.
	case !slices.ContainsFunc(others, func(other *peer) bool { return !other.quality.isLossy }):
		return ownLine
	}
	return p.quality.cause
}

// hasDirectPath is steadier than the choice, which losses move back and forth.
func (m *Mesh) hasDirectPath(p *peer) bool {
	return m.stepped.Sub(p.paths.direct.answered) < forgetAfter
}

// isLocal reports whether a peer answers inside this site.
func (m *Mesh) isLocal(p *peer) bool { return m.hasDirectPath(p) && m.ownSite.has(p.endpoint.Addr()) }

// remoteRelay returns the relay at another site on which a peer depends, or nil.
func (m *Mesh) remoteRelay(p *peer) *peer {
	if m.hasDirectPath(p) || p.choice.relay >= len(p.relays) {
		return nil
	}
	if relay := m.peers[p.relays[p.choice.relay]]; relay != nil && !m.isLocal(relay) {
		return relay
	}
	return nil
}

// lossProblems reports sustained losses. The texts have no rate and no path, because those vary.
func (m *Mesh) lossProblems() []record.Problem {
	warn := func(subject, what, where string) record.Problem {
		return record.Problem{
			Code: "path-lossy", Subject: subject, What: what,
			Remedy: fmt.Sprintf("check the cable or Wi-Fi, the router and the load of %s; the warning ends some minutes after the losses", where),
		}
	}

	var out []record.Problem
	for _, name := range slices.Sorted(maps.Keys(m.peers)) {
		q := &m.peers[name].quality
		if !q.isCurrent(m.stepped) {
			continue
		}

		what := fmt.Sprintf("the path to %s keeps losing packets", name)
		switch q.cause {
		case ownLine:
			what = "the paths to all other sites keep losing packets, so this host's line is the likely cause"
			return []record.Problem{warn("peers", what, "this host and its line")}
		case peerLine:
			out = append(out, warn("peer "+name, what+", and others do not, so its line is the likely cause", name+" and its line"))
		case eitherEnd:
			out = append(out, warn("peer "+name, what+"; the cause may be at either end", "this host and of "+name))
		}
	}
	return out
}
