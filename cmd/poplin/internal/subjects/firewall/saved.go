package firewall

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"reflect"
	"slices"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/delivery"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/hostfit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/access"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/host"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
	"github.com/poplin-net/poplin/schema/wake"
)

// saved is the content of durable.Firewall. A host without a firewall has no such file.
type saved struct {
	// Rules are those of the confirmed revision.
	Rules access.Ruleset `json:"rules"`
	// The next three keep the ports as they are while the daemon or the SSH server starts.
	Learned      hostfit.Learned `json:"learned"`
	SSHPorts     []uint16        `json:"sshPorts,omitempty"`
	SSHAddresses []netip.Addr    `json:"sshAddresses,omitempty"`
	// Logins were found for a revision that is held back. Without them, a logout or a reboot would let it pass.
	Logins []hostfit.Client `json:"logins,omitempty"`

	// pods is in a file of its own, so that 0.5.0 still reads this one after a downgrade.
	pods savedPods
}

// savedPods is the content of durable.FirewallPods.
type savedPods struct {
	Rules       access.PodRules  `json:"rules"`
	PeerSubnets []netip.Prefix   `json:"peerSubnets,omitempty"`
	KeptLogins  []hostfit.Client `json:"keptLogins,omitempty"`
}

// loadSaved reads the state. If only the rules for pods cannot be read, it returns the others with the error.
func loadSaved(spool *durable.Spool) (saved, error) {
	var s saved
	if err := spool.Load(durable.Firewall, &s); err != nil {
		return saved{}, err
	}
	if !s.Rules.IsOn() || isOfFormerRelease(s.Rules) {
		return s, nil
	}

	var pods savedPods
	if err := spool.Load(durable.FirewallPods, &pods); err != nil {
		return s, err
	}

	s.pods = pods
	s.Rules.Pods = pods.Rules
	return s, nil
}

// isOfFormerRelease reports whether 0.5.0 has compiled some rules. Only it counted the tunnels as inside.
func isOfFormerRelease(r access.Ruleset) bool { return slices.Contains(r.Inside, "poplin*") }

// keepLogins updates the SSH clients that 0.5.0 admitted without an entry, such as a VPN in a container. An upgrade must not
// lock them out. Each stays until the documents admit it.
func (f *Firewall) keepLogins(ctx context.Context, c *schema.Config, h hostfit.Access) {
	logins := f.state.pods.KeptLogins
	former := f.state.Rules

	isUpgrade := isOfFormerRelease(former) && former.Enforces() && len(former.RestrictedSSH()) > 0
	if !isUpgrade && len(logins) == 0 {
		return
	}

	if isUpgrade {
		recent, recentErr := host.Logins(ctx, h)
		last, lastErr := host.LastLogin(ctx)
		if err := errors.Join(recentErr, lastErr); err != nil {
			f.o.Log.Warn("the logins from before the upgrade are not all known", "error", err)
		}

		logins = lists.Filter(append(recent, last), func(c hostfit.Client) bool {
			return c.Address.IsValid() && former.AdmitsLogin(c, h)
		})
	}

	h.KeptLogins = nil
	next := access.Compile(c, nil, h)
	f.state.pods.KeptLogins = lists.Filter(logins, func(c hostfit.Client) bool { return !next.AdmitsLogin(c, h) })
}

// save writes the state if it has changed.
func (f *Firewall) save() error {
	f.state.Rules = f.compiled.confirmed
	f.state.pods.Rules = f.state.Rules.Pods
	if len(f.state.Logins) > 0 && !f.mayHoldBack() {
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
		err = errors.Join(f.o.Spool.Remove(durable.Firewall), f.o.Spool.Remove(durable.FirewallPods))
	} else {
		err = errors.Join(f.o.Spool.Save(durable.FirewallPods, content.pods), f.o.Spool.Save(durable.Firewall, content))
	}

	if err == nil {
		f.written = &content
	}
	return err
}

// mayHoldBack reports whether the logins may still be needed. An invalid commit ends a hold, but its correction has the same firewall.
func (f *Firewall) mayHoldBack() bool {
	documents := f.o.Documents.State()
	isDecided := f.o.Documents.Progress().Known && time.Since(f.loginsRead) >= decisionTime

	return !isDecided || documents.Held != nil || documents.Rejected != nil
}

// decisionTime is far more than admission takes after it has read the host.
const decisionTime = 3 * time.Second

// readHost returns the host without its clients, and notes where SSH listens. The caller holds f.mu.
func (f *Firewall) readHost() (hostfit.Access, error) {
	h, err := f.reader.Read(f.o.Node)
	h.Learned = f.state.Learned
	h.PeerSubnets = f.state.pods.PeerSubnets
	h.KeptLogins = f.state.pods.KeptLogins

	// While the server is stopped, a container may be about to take a port that is only in its configuration.
	isFormer := func(port uint16) bool { return slices.Contains(f.state.SSHPorts, port) }
	switch former := lists.Filter(h.SSHPorts, isFormer); {
	case h.HasSSH:
		f.state.SSHPorts = h.SSHPorts
		f.state.SSHAddresses = h.SSHAddresses
	case len(former) > 0:
		h.SSHPorts = former
		h.SSHAddresses = f.state.SSHAddresses
	}
	return h, err
}

// Host returns the host without its clients. servers are those that the node must keep reaching.
func (f *Firewall) Host(c *schema.Config, servers []hostfit.Server) hostfit.Access {
	f.mu.Lock()
	defer f.mu.Unlock()

	h, err := f.readHost()
	if err != nil {
		f.o.Log.Warn("the host is not known in full", "error", err)
	}

	h.SourcePorts = f.sourcePorts(c, servers, h)
	return h
}

// InspectFor returns the host with its clients if a revision would enforce its firewall, and otherwise nil.
func (f *Firewall) InspectFor(ctx context.Context, next *schema.Config, servers []hostfit.Server) *hostfit.Access {
	if access.ModeOf(next, f.o.Node) != schema.FirewallEnforce {
		return nil
	}

	h := f.inspect(ctx, next, servers)
	if len(access.Compile(next, nil, h).OpenPorts(h.SSHPorts)) < len(h.SSHPorts) {
		f.addLastLogin(ctx, &h)
	}
	return &h
}

// addLastLogin adds the newest login if a revision can still begin to restrict SSH.
func (f *Firewall) addLastLogin(ctx context.Context, h *hostfit.Access) {
	f.mu.Lock()
	confirmed := f.state.Rules
	f.mu.Unlock()

	if !h.HasSSH || len(confirmed.OpenPorts(h.SSHPorts)) == 0 {
		return
	}

	var err error
	if h.LastLogin, err = host.LastLogin(ctx); err != nil {
		h.LastLoginError = round.FirstLines(err)
	}
}

// inspect returns the host with its clients.
func (f *Firewall) inspect(ctx context.Context, c *schema.Config, servers []hostfit.Server) hostfit.Access {
	h := f.Host(c, servers)

	logins, err := host.Logins(ctx, h)
	if err != nil {
		h.LoginsError = round.FirstLines(err)
	}

	f.mu.Lock()
	h.Logins = lists.AppendNew(logins, f.state.Logins...)
	f.mu.Unlock()

	if err := addOpenClients(ctx, &h, access.Compile(c, nil, h)); err != nil {
		f.o.Log.Warn("the clients of this host are not all known", "error", err)
	}
	return h
}

// Remember keeps what admission has found out about the host, for as long as it holds a revision back.
func (f *Firewall) Remember(h hostfit.Access) {
	f.mu.Lock()
	defer f.mu.Unlock()

	f.state.Logins = h.Logins
	if h.LastLogin.Address.IsValid() && f.compiled.revision != nil { // a reboot may empty the journal
		f.state.Logins = lists.AppendNew(slices.Clone(h.Logins), h.LastLogin)
	}

	f.state.Learned.SourcePorts = h.SourcePorts
	f.loginsRead = time.Now()
	wake.Signal(f.wake)
}

// learnSource looks up whether this host is the source of the documents.
func (f *Firewall) learnSource() {
	servers := f.o.Servers()

	f.mu.Lock()
	defer f.mu.Unlock()

	if c := f.compiled; c.host.Node != "" {
		f.state.Learned.SourcePorts = f.sourcePorts(c.revision.Config, servers, c.host)
	}
}

// sourcePorts returns the ports of this host among the sources of the documents. They stay while no name is resolved.
func (f *Firewall) sourcePorts(c *schema.Config, servers []hostfit.Server, h hostfit.Access) []uint16 {
	sources := lists.Filter(servers, func(s hostfit.Server) bool { return s.IsSource })
	if status := delivery.Status(f.o.ConfigDir); len(sources) == 0 && status != nil && len(status.Endpoints) > 0 {
		return f.state.Learned.SourcePorts
	}

	own := slices.Clone(h.Addresses)
	if self := c.Node(h.Node); self != nil { // a cloud may translate it
		own = append(own, self.Advertise.Addr())
	}

	var out []uint16
	for _, s := range sources {
		// Debian resolves the name of a host to a loopback address. Other nodes get a real one for it.
		name, _, _ := net.SplitHostPort(s.Name)
		isOwnName := s.Address.Addr().IsLoopback() && name != "localhost" && net.ParseIP(name) == nil

		if isOwnName || slices.Contains(own, s.Address.Addr()) {
			out = lists.AppendNew(out, s.Address.Port())
		}
	}
	return out
}

// learnedFrom returns what a round knows about the other nodes.
func learnedFrom(in round.Inputs, result round.Result, former hostfit.Learned) hostfit.Learned {
	out := hostfit.Learned{Underlay: in.Underlay.Link, SourcePorts: former.SourcePorts}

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

// peerSubnets returns the subnets of the other nodes, sorted.
func peerSubnets(result round.Result) []netip.Prefix {
	var out []netip.Prefix
	for _, p := range result.View.Peers {
		out = append(out, p.Subnets...)
	}

	slices.SortFunc(out, netip.Prefix.Compare)
	return out
}
