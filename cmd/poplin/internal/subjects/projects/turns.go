package projects

import (
	"context"
	"reflect"
	"slices"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
)

// turnTimeout is how long a rival may take to answer. It is then asked again.
const turnTimeout = 5 * time.Second

// advanceTurns asks the rivals once, and applies the rule to each project that wants a turn. Only this function makes
// claims, so each claim that it finds is older than its question.
func (p *Projects) advanceTurns(ctx context.Context) (pause time.Duration) {
	answers := ask[turnAnswer](ctx, p, p.hostsToAsk(), topicTurns, turnTimeout)
	config := p.o.Confirmed().Config
	members := p.o.Members()

	p.mu.Lock()
	defer p.mu.Unlock()

	for name, own := range p.deployer.projects {
		hosts := hostsOf(config, name)
		switch {
		case !own.isPending():
		case p.deployer.presence() != running, p.deployer.obstacle != "", !slices.Contains(hosts, p.o.Node):
			own.move = standBack
		case !members.Joined:
			own.waitsFor = "the other nodes, which this one has not reached yet"
		default:
			own.advance(p.o.Node, p.rivals(config, hosts, members, answers))
		}

		if own.move == claim {
			pause = busyInterval
		} else if own.isPending() && p.deployer.presence() == running && pause == 0 {
			pause = deploy.Interval
		}
	}

	p.publish()
	return pause
}

// hostsToAsk returns the hosts of the projects that want a turn.
func (p *Projects) hostsToAsk() (hosts []string) {
	config := p.o.Confirmed().Config

	p.mu.Lock()
	defer p.mu.Unlock()

	for name, own := range p.deployer.projects {
		if own.isWanted() {
			hosts = append(hosts, hostsOf(config, name)...)
		}
	}
	return hosts
}

// rivals returns those of a project's hosts that can keep this one waiting.
func (p *Projects) rivals(c *schema.Config, hosts []string, members peerlist.Snapshot, answers map[string]*turnAnswer) (out []rival) {
	for _, name := range hosts {
		peer := members.Peer(name)
		switch {
		case name == p.o.Node, isDrained(c, name), isExternal(peer):
		case peer == nil: // gossip learns of a new Node a moment after the documents
			out = append(out, rival{name: name, isDead: c.Node(name) == nil})
		default:
			isDead := peer.State != record.Alive && answers[name] == nil
			out = append(out, rival{name: name, isDead: isDead, published: peer.Deployer, answer: answers[name]})
		}
	}
	return out
}

func isDrained(c *schema.Config, node string) bool {
	n := c.Node(node)
	return n != nil && n.Drain
}

// isExternal reports whether a peer runs no daemon. peer may be nil.
func isExternal(peer *peerlist.Peer) bool { return peer != nil && peer.External }

// publish announces the unproven versions if they have changed. The caller holds p.mu, and has had a report.
func (p *Projects) publish() {
	next := record.Deployer{Seen: true, Identity: p.deployer.report.Identity, Data: publishedData(p.deployer.report)}
	for _, own := range p.deployer.projects {
		next.Unproven = append(next.Unproven, own.unproven()...)
	}
	slices.Sort(next.Unproven)
	p.announce(next)
}

// announce publishes a record with the current excuses, if that is news. The caller holds p.mu.
func (p *Projects) announce(next record.Deployer) {
	next.Excused = p.excused()
	if !reflect.DeepEqual(next, p.deployer.published) {
		p.deployer.published = next
		p.o.Announce(next)
	}
}

func (p *Projects) answerTurns(from string) turnAnswer {
	a := turnAnswer{Projects: map[schema.Name]position{}}
	if peer := p.o.Members().Peer(from); peer != nil {
		a.Yours = peer.Deployer
	}

	p.mu.Lock()
	defer p.mu.Unlock()

	a.Deployer = p.deployer.presence()
	a.Own = p.deployer.published
	for name, own := range p.deployer.projects {
		a.Projects[name] = own.position()
	}
	return a
}
