package firewall

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"reflect"
	"slices"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/lists"
	"github.com/poplin-net/poplin/cmd/poplin/internal/admission/hostfit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/contract"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/access"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/host"
	"github.com/poplin-net/poplin/cmd/poplin/planner"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/reconciler/wake"
	"github.com/poplin-net/poplin/schema"
)

// saved is the content of durable.Firewall. A host without a firewall has no such file.
type saved struct {
	// Rules are those of the confirmed revision.
	Rules access.Ruleset `json:"rules"`
	// Learned and SSHPorts keep ports open while the daemon or the SSH server starts.
	Learned  contract.Learned `json:"learned"`
	SSHPorts []uint16         `json:"sshPorts,omitempty"`
	// Logins were found for a revision that is held back. Without them, a logout or a reboot would let it pass.
	Logins []contract.Client `json:"logins,omitempty"`
}

// save writes the state if it has changed.
func (f *Firewall) save() error {
	f.state.Rules = f.compiled.confirmed
	if f.o.Documents.Progress().Known && f.o.Documents.HeldConfig() == nil && !f.isDeciding() {
		f.state.Logins = nil
	}

	content := f.state
	if !content.Rules.IsOn() && len(content.Logins) == 0 {
		content = saved{}
	}
	if f.written != nil && reflect.DeepEqual(content, *f.written) {
		return nil
	}

	var err error
	if reflect.ValueOf(content).IsZero() {
		err = f.o.Spool.Remove(durable.Firewall)
	} else {
		err = f.o.Spool.Save(durable.Firewall, content)
	}

	if err == nil {
		f.written = &content
	}
	return err
}

// isDeciding reports whether the follower may still hold a revision back because of the logins that it has just been told.
func (f *Firewall) isDeciding() bool { return time.Since(f.loginsRead) < decisionTime }

// decisionTime is far more than admission takes after it has read the host.
const decisionTime = 3 * time.Second

// readHost returns the host without its clients. The caller holds f.mu.
func (f *Firewall) readHost() (contract.Host, error) {
	h, err := f.reader.Read(f.o.Node)
	h.Learned = f.state.Learned

	// While the server is stopped, a container may be about to take a port that is only in its configuration.
	isFormer := func(port uint16) bool { return slices.Contains(f.state.SSHPorts, port) }
	switch former := lists.Filter(h.SSHPorts, isFormer); {
	case h.HasSSH:
		f.state.SSHPorts = h.SSHPorts
	case len(former) > 0:
		h.SSHPorts = former
	}
	return h, err
}

// InspectFor is Inspect if a revision would enforce the firewall of this host. Otherwise it returns nil.
func (f *Firewall) InspectFor(ctx context.Context, next *schema.Config, servers []hostfit.Server) *contract.Host {
	if access.ModeOf(next, f.o.Node) != schema.FirewallEnforce {
		return nil
	}
	return new(f.Inspect(ctx, servers))
}

// Inspect returns the host with its clients. It writes nothing, so a plan can call it.
func (f *Firewall) Inspect(ctx context.Context, servers []hostfit.Server) contract.Host {
	f.mu.Lock()
	h, hostErr := f.readHost()
	held := f.state.Logins
	f.mu.Unlock()

	if servers != nil {
		h.SourcePorts = sourcePorts(servers, h.Addresses)
	}

	logins, loginsErr := host.Logins(ctx, h)
	h.Logins = lists.AppendNew(logins, held...)

	clients, clientsErr := openClients(ctx, h)
	h.Clients = clients

	if err := errors.Join(hostErr, loginsErr, clientsErr); err != nil {
		f.o.Log.Warn("the clients of this host are not all known", "error", err)
	}
	return h
}

// Remember keeps what admission has found out about the host, for as long as it holds a revision back.
func (f *Firewall) Remember(h contract.Host) {
	f.mu.Lock()
	defer f.mu.Unlock()

	f.state.Logins = h.Logins
	f.state.Learned.SourcePorts = h.SourcePorts
	f.loginsRead = time.Now()
	wake.Signal(f.wake)
}

// learnSource looks up whether this host is the source of the documents.
func (f *Firewall) learnSource() {
	found := f.o.Servers()

	f.mu.Lock()
	defer f.mu.Unlock()

	if len(found) > 0 && f.compiled.host.Node != "" { // otherwise the name is not resolved, or the host is not read yet
		f.state.Learned.SourcePorts = sourcePorts(found, f.compiled.host.Addresses)
	}
}

// sourcePorts returns the ports of this host among the sources of the documents.
func sourcePorts(servers []hostfit.Server, addresses []netip.Addr) []uint16 {
	var out []uint16
	for _, s := range servers {
		// Debian resolves the name of a host to a loopback address. Other nodes get a real one for it.
		name, _, _ := net.SplitHostPort(s.Name)
		isOwnName := s.Address.Addr().IsLoopback() && name != "localhost" && net.ParseIP(name) == nil

		if s.IsSource && (isOwnName || slices.Contains(addresses, s.Address.Addr())) {
			out = lists.AppendNew(out, s.Address.Port())
		}
	}
	return out
}

// learnedFrom returns what a round knows about the other nodes.
func learnedFrom(in planner.Inputs, result planner.Result, former contract.Learned) contract.Learned {
	out := contract.Learned{Underlay: in.Underlay.Link, SourcePorts: former.SourcePorts}

	for _, b := range in.Backends {
		switch {
		case b.Port == 0:
		case b.Kind == string(schema.BackendWireGuard):
			out.WireGuardPorts = lists.AppendNew(out.WireGuardPorts, b.Port)
		default:
			out.TunnelPorts = lists.AppendNew(out.TunnelPorts, b.Port)
		}
	}

	out.Peers = map[string][]netip.Addr{}
	for _, p := range result.View.Peers {
		out.Peers[p.Name] = p.Underlay
	}
	return out
}
