package projects

import (
	"maps"
	"reflect"
	"slices"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/internal/places"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// A host that has died or was installed again cannot tell that it had data. So each host gossips which projects have data on it,
// and all other nodes save that.

// memory is the content of durable.ProjectData. It has the other nodes by their names.
type memory map[string]hostMemory

// hostMemory is what one host has last published.
type hostMemory struct {
	Identity string               `json:"identity"`
	Data     []record.ProjectHash `json:"data,omitempty"`
	// Lost has the Data of its earlier identities.
	Lost []record.ProjectHash `json:"lost,omitempty"`

	isAlive bool
}

// hashOfProject returns the hash of a name in Docker.
func hashOfProject(composeName string) record.ProjectHash {
	return record.ProjectHash(hashOf(schema.Name{Name: composeName}))
}

// publishedData returns the record.Deployer.Data of a report. A spare copy is not worth a refusal once its host has died.
func publishedData(r deploy.Report) (data []record.ProjectHash) {
	for _, c := range r.Copies {
		if c.HasData && c.Use >= deploy.Suspended {
			data = append(data, hashOfProject(c.ComposeName))
		}
	}

	slices.Sort(data)
	return data
}

// updated returns the memory with the records of the alive peers. It forgets the data that a commit has removed or given up.
func (m memory) updated(c *schema.Config, peers []peerlist.Peer) memory {
	next := memory{}
	for node, h := range m {
		h.isAlive = false
		next[node] = h
	}

	for _, peer := range peers {
		if published := peer.Deployer; peer.State == record.Alive && published.Identity != "" {
			h := next[peer.Name]
			if h.Identity != published.Identity {
				h.Lost = lists.AppendNew(slices.Clone(h.Lost), h.Data...)
			}
			next[peer.Name] = hostMemory{published.Identity, published.Data, lists.Without(h.Lost, published.Data), !peer.Stopping}
		}
	}

	documents := map[record.ProjectHash]*schema.Project{}
	for _, d := range c.Projects {
		documents[hashOfProject(d.NameOnHost())] = d
	}

	for node, h := range next {
		isWanted := func(hash record.ProjectHash) bool {
			d := documents[hash]
			return d != nil && !places.ListOf(d, places.LeaveBehind).Has(places.Node.Named(node))
		}

		h.Lost = lists.Filter(h.Lost, isWanted)
		h.Data = lists.Filter(h.Data, func(hash record.ProjectHash) bool { return h.isAlive || isWanted(hash) })
		if next[node] = h; len(h.Data)+len(h.Lost) == 0 && c.Node(node) == nil && !h.isAlive {
			delete(next, node)
		}
	}
	return next
}

// toldTo returns what another node may not know: its own past, and that of the hosts that have died or were installed again.
func (m memory) toldTo(asker string) memory {
	out := maps.Clone(m)
	maps.DeleteFunc(out, func(node string, h hostMemory) bool { return h.isAlive && len(h.Lost) == 0 && node != asker })
	return out
}

// remember follows the records of the peers. The caller holds p.mu.
func (p *Projects) remember(c *schema.Config, peers []peerlist.Peer) {
	if slices.Contains(c.SkippedKinds, "Project") {
		return
	}

	p.rememberHosts(c)
	if p.memory == nil {
		p.loadMemory()
	}

	last := p.memory
	p.memory = last.updated(c, peers)

	isSame := func(a, b hostMemory) bool {
		a.isAlive = b.isAlive
		return reflect.DeepEqual(a, b)
	}
	if !maps.EqualFunc(last, p.memory, isSame) {
		if err := durable.SaveWithoutSync(p.o.StateDir, durable.ProjectData, p.memory); err != nil {
			p.o.Log.Warn("cannot save which hosts have data of projects", "error", err)
		}
	}
}

// loadMemory reads what the previous daemon has saved. Without it, the other nodes still know.
func (p *Projects) loadMemory() {
	if err := durable.Load(p.o.StateDir, durable.ProjectData, &p.memory); err != nil {
		p.o.Log.Warn("cannot read which hosts have data of projects", "error", err)
	}
}

// rememberHosts saves the hosts of the projects that select this node, and keeps those of the projects that have left it.
// The caller holds p.mu.
func (p *Projects) rememberHosts(c *schema.Config) {
	next := map[schema.Name][]string{}
	for _, d := range c.Projects {
		if slices.Contains(d.Nodes, p.o.Node) {
			next[d.Meta.Name] = d.Nodes
		} else if hosts := p.hostsBefore()[d.Meta.Name]; hosts != nil {
			next[d.Meta.Name] = hosts
		}
	}
	if maps.EqualFunc(p.hostsBefore(), next, slices.Equal) {
		return
	}

	p.lastHosts = next
	if err := durable.SaveWithoutSync(p.o.StateDir, durable.ProjectHosts, next); err != nil {
		p.o.Log.Warn("cannot save the hosts of projects", "error", err)
	}
}

// hostsBefore returns the hosts that each project had when it last selected this node. The caller holds p.mu.
func (p *Projects) hostsBefore() map[schema.Name][]string {
	if p.lastHosts == nil {
		p.lastHosts = map[schema.Name][]string{}
		if err := durable.Load(p.o.StateDir, durable.ProjectHosts, &p.lastHosts); err != nil {
			p.o.Log.Warn("cannot read the hosts of projects", "error", err)
		}
	}
	return p.lastHosts
}
