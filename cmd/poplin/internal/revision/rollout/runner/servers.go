package runner

import (
	"maps"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/delivery"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/hostfit"
	"github.com/poplin-net/poplin/schema"
)

// Servers finds the servers that a node must keep reaching: the source of its documents, and those in
// spec.rollout.protect. It is safe for concurrent use.
type Servers struct {
	ConfigDir string
	addresses Addresses
}

// protectedServers says for each HOST:PORT whether it is the source of the documents.
type protectedServers map[string]bool

func (p protectedServers) names() []string { return slices.Sorted(maps.Keys(p)) }

// maxEndpoints limits the servers that the unprivileged agent can make the daemon connect to.
const maxEndpoints = 4

// protected returns the source and the entries of all revisions, so that a push cannot disable its
// own check.
func (a *Servers) protected(revisions ...*schema.Config) protectedServers {
	out := protectedServers{}
	for _, c := range revisions {
		for _, server := range c.Cluster.Rollout.Protect {
			out[server] = false
		}
	}

	if s := delivery.Status(a.ConfigDir); s != nil {
		for _, server := range s.Endpoints[:min(len(s.Endpoints), maxEndpoints)] {
			out[server] = true
		}
	}
	return out
}

// Resolve returns the addresses of the protected servers.
func (a *Servers) Resolve(revisions ...*schema.Config) []hostfit.Server {
	protected := a.protected(revisions...)
	addresses := a.addresses.Of(protected.names())

	var out []hostfit.Server
	for _, name := range protected.names() {
		for _, address := range addresses[name] {
			out = append(out, hostfit.Server{Name: name, Address: address, IsSource: protected[name]})
		}
	}
	return out
}

// Protected returns the addresses of the servers that the confirmed revision, the pending one and others protect.
func (r *Runner) Protected(others ...*schema.Config) []hostfit.Server {
	return r.servers.Resolve(append(configsOf(r.o.Documents.Progress()), others...)...)
}

// configsOf returns the confirmed revision and the pending one, as far as they exist.
func configsOf(progress revision.Progress) []*schema.Config {
	var out []*schema.Config
	if progress.Confirmed != nil {
		out = append(out, progress.Confirmed.Config)
	}
	if progress.Pending != nil {
		out = append(out, progress.Pending.Config)
	}
	return out
}
