package projects

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/internal/places"
	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// Before the deployer starts a project that its host does not run, it asks for a search: does another host have the data?
// Hosts that answer tell that themselves. For the others, and for this host before it was installed again, the nodes' memory does.

const (
	// searchPatience is how long a search waits for hosts that do not answer, or have not taken the commit.
	searchPatience = 30 * time.Second
	// maxWitnesses limits the nodes without a deployer that a search asks. All have about the same memory.
	maxWitnesses = 5
)

// search is the state of a deploy.Status.Search.
type search struct {
	deploy.Search
	began  time.Time
	isDone bool
}

// evidence is what the cluster has told one search.
type evidence struct {
	self    string
	config  *schema.Config
	members peerlist.Snapshot
	answers statusAnswers
	// silent are the alive nodes that were asked, and have not answered.
	silent []string
	// isFounder says that this node starts a new cluster, so no other knows anything.
	isFounder bool
}

// advanceSearches asks the peers once. The next report asks for the next step.
func (p *Projects) advanceSearches(ctx context.Context) (pause time.Duration) {
	ids := p.openSearches()
	if len(ids) == 0 {
		return 0
	}

	e := evidence{self: p.o.Node, config: p.o.Confirmed().Config, members: p.o.Members(), isFounder: p.o.IsFounder}
	var hosts, witnesses []string
	for _, peer := range lists.Filter(e.members.Peers, canAnswer) {
		if peer.Deployer.Seen {
			hosts = append(hosts, peer.Name)
		} else if len(witnesses) < maxWitnesses {
			witnesses = append(witnesses, peer.Name)
		}
	}

	asked := append(hosts, witnesses...)
	e.answers = statusAnswers{p.o.Node: p.answerStatus(p.o.Node)}
	maps.Copy(e.answers, ask[statusAnswer](ctx, p, asked, topicStatus, surveyTimeout))
	e.silent = lists.Filter(asked, func(node string) bool { return e.answers[node] == nil })

	p.mu.Lock()
	defer p.mu.Unlock()

	for name, id := range ids {
		own, pl := p.deployer.projects[name], p.placements[name]
		if ctx.Err() != nil || own == nil || own.search.ID != id || pl == nil {
			continue
		}

		result := e.judge(pl.document, pl.former)
		if result.Refusal.What != "" || time.Since(own.search.began) >= searchPatience {
			result.WaitsFor = ""
		}

		result.ID = id
		own.search.Search = result
		own.search.isDone = result.WaitsFor == ""
	}
	return 0
}

func (p *Projects) openSearches() map[schema.Name]string {
	p.mu.Lock()
	defer p.mu.Unlock()

	ids := map[schema.Name]string{}
	for name, own := range p.deployer.projects {
		if own.search.ID != "" && !own.search.isDone {
			ids[name] = own.search.ID
		}
	}
	return ids
}

// noteSearch takes the request of a status, and reports whether that needs work.
func (p *project) noteSearch(s deploy.Status) bool {
	if s.Search != p.search.ID {
		p.search = search{Search: deploy.Search{ID: s.Search, WaitsFor: "the other hosts to tell where its data is"}, began: time.Now()}
	}
	return s.Search != "" && !p.search.isDone
}

// judge is the rule of searches. former are the hosts that the Project selected before this one, if this daemon has seen that.
func (e evidence) judge(d *schema.Project, former []string) (result deploy.Search) {
	leftBehind := places.ListOf(d, places.LeaveBehind)
	own := lists.First(e.answers[e.self].Copies, func(c deploy.Copy) bool { return c.ComposeName == d.NameOnHost() })

	// A further host has its own data. It must only not take the place of one that has data.
	isServed := slices.ContainsFunc(d.Nodes, func(node string) bool {
		return node != e.self && e.copyOn(node, d).Use >= deploy.Suspended
	})

	var holders, unknown, awaited []string
	for _, node := range e.otherHosts(d, former) {
		c := e.copyOn(node, d)
		a := e.answers[node]
		isRenamed := c.ComposeName != "" && c.ComposeName != d.NameOnHost()

		switch {
		case givesUp(d, c, places.Node.Named(node)), isRenamed && givesUp(d, c, places.Project.Named(c.ComposeName)):
		case c.Supersedes(own) && (!isServed || c.Use == deploy.InUse || slices.Contains(former, node)):
			holders = append(holders, node)
		case c.Use == deploy.InUse && a != nil && a.of(c.Name).State != api.ProjectMoving:
			awaited = append(awaited, node) // it measures its data again when it takes the commit
		case own.Use == deploy.NoCopy && !e.isKnown(node) && (slices.Contains(former, node) || a.hasProject(d)):
			unknown = append(unknown, node)
		}
	}

	if awaited = slices.Concat(awaited, e.silent); len(awaited) > 0 || !e.members.Joined {
		result.WaitsFor = cmp.Or(record.JoinNames(awaited), "the other nodes") + " to tell whether it has data there"
	}

	// A host that was restored from an old backup has a copy without data.
	switch isEmpty := !own.HasData && !leftBehind.Has(places.Node.Named(e.self)); {
	case len(holders) > 0:
		result.Refusal = e.refusal(d, "is", holders)
	case len(unknown) > 0:
		result.Doubt = e.refusal(d, "may be", unknown)
	case isEmpty && e.remembers(e.self, d):
		result.Doubt = e.rebuilt(d, "had data on this host before that was installed again")
	case isEmpty && own.Use == deploy.NoCopy && e.isIsolated():
		result.Doubt = e.rebuilt(d, "may have had data on this host, which has never reached the other nodes to ask them")
	}
	return result
}

// givesUp reports whether a Project gives up a copy by one of its names. An entry with which that copy was deployed is spent.
func givesUp(d *schema.Project, c deploy.Copy, name places.Place) bool {
	return places.ListOf(d, places.LeaveBehind).Has(name) && !places.Parse(c.LeftBehind).Has(name)
}

// otherHosts returns the sorted nodes that may have data of a project, and are not selected for it.
func (e evidence) otherHosts(d *schema.Project, former []string) []string {
	nodes := slices.Clone(former)
	for node, a := range e.answers {
		nodes = slices.AppendSeq(append(nodes, node), maps.Keys(a.Memory))
	}

	slices.Sort(nodes)
	return lists.Without(slices.Compact(nodes), d.Nodes)
}

// copyOn returns the copy that a host has, or that the nodes remember. A remembered one ranks like a stopped one.
func (e evidence) copyOn(node string, d *schema.Project) deploy.Copy {
	c := e.answers[node].copyOf(d, e.config)
	if c.Use == deploy.NoCopy && e.remembers(node, d) {
		return deploy.Copy{Use: deploy.Suspended, HasData: true}
	}
	return c
}

// remembers reports whether a node knows of data that a host cannot tell of, because it does not answer or has another identity.
func (e evidence) remembers(node string, d *schema.Project) bool {
	hash := hashOfProject(d.NameOnHost())

	for _, a := range e.answers {
		h := a.Memory[node]
		knowsBetter := e.answers[node] != nil && e.answers[node].Identity == h.Identity // the host itself has answered
		if slices.Contains(h.Lost, hash) || (slices.Contains(h.Data, hash) && !knowsBetter) {
			return true
		}
	}
	return false
}

// isKnown reports whether a host has ever told which projects have data on it. Release 0.5.0 does not.
func (e evidence) isKnown(node string) bool {
	for other, a := range e.answers {
		if a.Memory[node].Identity != "" || (other == node && a.Identity != "") {
			return true
		}
	}
	return false
}

// isIsolated reports whether the cluster has other nodes, and this one has never had a record of any.
func (e evidence) isIsolated() bool {
	peers := lists.Filter(e.members.Peers, func(peer peerlist.Peer) bool { return !peer.External })
	return !e.isFounder && len(peers) > 0 && !slices.ContainsFunc(peers, func(peer peerlist.Peer) bool { return peer.Digest != "" })
}

func (e evidence) refusal(d *schema.Project, verb string, hosts []string) deploy.Error {
	bring := "run " + deploy.Command(deploy.Move, d.Meta.Name, "--to", e.self)
	switch c := e.copyOn(hosts[0], d); {
	case c.ComposeName != "" && c.ComposeName != d.NameOnHost():
		bring = "set spec.composeName to " + c.ComposeName + ", and " + bring
	case c.ComposeName == "" && !e.answers[hosts[0]].hasProject(d):
		bring += " when " + hosts[0] + " is back, or import a backup"
	}

	left := lists.Map(hosts, places.Node.Named)
	return deploy.Error{
		What:   fmt.Sprintf("the data of %s %s on %s, and this host would start without it", d.Meta.Name, verb, record.JoinNames(hosts)),
		Remedy: fmt.Sprintf("to bring the data, %s. To start without it, %s", bring, places.GiveUp(d, left...)),
	}
}

func (e evidence) rebuilt(d *schema.Project, fact string) deploy.Error {
	return deploy.Error{
		What: fmt.Sprintf("%s would start empty, and it %s", d.Meta.Name, fact),
		Remedy: fmt.Sprintf("to bring the data, import a backup with %s. To start without it, %s",
			deploy.Command(deploy.Import, d.Meta.Name, "--node", e.self), places.GiveUp(d, places.Node.Named(e.self))),
	}
}

// copyOf returns a host's copy of a project, also under a former name. a is nil for a host that does not answer.
func (a *statusAnswer) copyOf(d *schema.Project, c *schema.Config) deploy.Copy {
	if a == nil {
		return deploy.Copy{}
	}

	own := lists.First(a.Copies, func(other deploy.Copy) bool { return other.ComposeName == d.NameOnHost() })
	former := lists.First(a.Copies, func(other deploy.Copy) bool { return isFormerName(other, d, c) })
	if former.Use > own.Use {
		return former
	}
	return own
}

// isFormerName reports whether a Project may be the new name of a copy that is not spare, and whose own Project has gone.
func isFormerName(old deploy.Copy, d *schema.Project, c *schema.Config) bool {
	return old.Use >= deploy.Suspended && (old.Name == d.Meta.Name || old.Path == d.Path) &&
		!slices.ContainsFunc(c.Projects, func(other *schema.Project) bool { return other.NameOnHost() == old.ComposeName })
}

// hasProject reports whether a host has the containers of a project, or has removed them. a may be nil.
func (a *statusAnswer) hasProject(d *schema.Project) bool {
	if a == nil {
		return false
	}

	h := a.of(d.Meta.Name)
	runs := slices.ContainsFunc(a.Copies, func(c deploy.Copy) bool { return c.ComposeName == d.NameOnHost() && c.Use == deploy.InUse })
	return runs || h.State == api.ProjectMoving || len(h.Images) > 0 || slices.Contains(a.Removed, d.NameOnHost())
}

// hostsWithData returns the hosts that are not selected for a project, and have it. It leaves out those that describeCopies lists.
func (answers statusAnswers) hostsWithData(d *schema.Project) (hosts []string) {
	for node, a := range answers {
		if a.hasProject(d) && a.holdOf(d.Meta.Name).Reason == "" {
			hosts = append(hosts, node)
		}
	}

	slices.Sort(hosts)
	return lists.Without(hosts, d.Nodes)
}
