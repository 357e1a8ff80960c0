package nft

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/google/nftables/userdata"
	"github.com/google/nftables/xt"

	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/nft/ruleset"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/wake"
)

// ForwardRules is the target of the rules that exempt pods from the policy DROP that Docker gives
// the chain FORWARD. They are appended to that chain: in DOCKER-USER they would also let pods
// into Docker's isolated networks. The target also has the rules of docker_rules.go.
type ForwardRules struct {
	tables  *Target
	changes chan struct{}

	mu      sync.Mutex
	seen    forwardChains
	valid   bool   // seen is the content as of counter
	counter uint64 // see Target.OtherChanges
}

// forwardChains is the content of the chains FORWARD.
type forwardChains struct {
	dropping []schema.Family // in which Docker has set the policy DROP
	closed   []object.ClosedBridge
	rules    []reconciler.Object
	docker   dockerRules // these cause no round
}

// NewForwardRules returns the target for the network namespace of t.
func NewForwardRules(t *Target) *ForwardRules {
	return &ForwardRules{tables: t, changes: make(chan struct{}, 1)}
}

// Kinds implements reconciler.Observer.
func (r *ForwardRules) Kinds() []reconciler.Kind {
	return []reconciler.Kind{reconciler.KindForwardRule}
}

// Changes implements reconciler.Target. It needs Run, and that of the Target.
func (r *ForwardRules) Changes() <-chan struct{} { return r.changes }

// Run reads the chains whenever another program has changed its tables, until ctx ends. It
// takes at most 5 % of the time.
func (r *ForwardRules) Run(ctx context.Context) error {
	for wake.Wait(ctx, r.tables.monitor.otherChanged) {
		start := time.Now()
		r.read()
		wake.Wait(ctx, time.After(time.Until(wake.NextRun(start))))
	}
	return nil
}

// Dropping returns the families that need the rules.
func (r *ForwardRules) Dropping() []schema.Family { return r.read().dropping }

// ClosedBridges returns where Docker drops packets to the bridges that can have pods.
func (r *ForwardRules) ClosedBridges() []object.ClosedBridge { return r.read().closed }

// Observe implements reconciler.Observer.
func (r *ForwardRules) Observe(context.Context) (reconciler.Observation, error) {
	return reconciler.Observation{State: reconciler.NewState(&reconciler.Group{Name: "nft FORWARD", Objects: r.read().rules})}, nil
}

// read returns the content of the chains, and signals if another program has changed it. The
// chains are not Poplin's, so an unreadable one keeps its last content and fails no round.
func (r *ForwardRules) read() forwardChains {
	r.mu.Lock()
	defer r.mu.Unlock()

	counter, err := r.tables.OtherChanges()
	if err == nil && r.valid && counter == r.counter {
		return r.seen
	}

	var now forwardChains
	err = r.tables.visitForwardChains(func(c forwardChain) error {
		if c.hasDockerPolicy() {
			now.dropping = append(now.dropping, c.family)
		}
		now.closed = c.addClosedBridges(now.closed)
		for _, rule := range c.rules[:c.firstDockerDrop()] {
			if o, ok := c.parseRule(rule); ok && !slices.Contains(now.rules, reconciler.Object(o)) {
				now.rules = append(now.rules, o)
			}
		}
		return nil
	})
	if err == nil {
		now.docker, err = r.tables.readDockerRules()
	}
	if err != nil {
		r.tables.log.Debug("cannot read the chain FORWARD", "error", err)
		return r.seen
	}

	same := slices.Equal(now.dropping, r.seen.dropping) && slices.Equal(now.closed, r.seen.closed) && slices.Equal(now.rules, r.seen.rules)
	if r.valid && !same {
		wake.Signal(r.changes)
	}
	r.seen = now
	r.valid = true
	r.counter = counter
	return now
}

// Apply implements reconciler.Target.
func (r *ForwardRules) Apply(_ context.Context, plan reconciler.Plan, _ reconciler.State) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.valid = false

	return r.tables.visitForwardChains(func(c forwardChain) error {
		var errs []error
		for _, op := range plan {
			errs = append(errs, c.setRule(op.Object().(object.ForwardRule), op.Verb != reconciler.Delete))
		}
		return errors.Join(errs...)
	})
}

// ExemptFromDockerPolicy exempts exactly these pod ranges from Docker's policy; see ForwardRules.
func (t *Target) ExemptFromDockerPolicy(podRanges []netip.Prefix) error {
	return t.visitForwardChains(func(c forwardChain) error {
		var wanted, unwanted []object.ForwardRule
		if c.hasDockerPolicy() {
			for _, p := range podRanges {
				wanted = append(wanted, object.ForwardRule{Range: p}, object.ForwardRule{Range: p, To: true})
			}
		}
		for _, rule := range c.rules {
			if o, ok := c.parseRule(rule); ok && !slices.Contains(wanted, o) && !slices.Contains(unwanted, o) {
				unwanted = append(unwanted, o)
			}
		}

		var errs []error
		for i, o := range slices.Concat(wanted, unwanted) {
			errs = append(errs, c.setRule(o, i < len(wanted)))
		}
		return errors.Join(errs...)
	})
}

// forwardChain is the chain FORWARD of iptables or ip6tables, or one in which Docker drops packets.
type forwardChain struct {
	*nftables.Chain
	conn   *nftables.Conn
	family schema.Family
	docker object.DockerChain // "" for FORWARD
	rules  []*nftables.Rule
}

// visitForwardChains calls visit for each forwardChain, and commits the changes that it has queued.
func (t *Target) visitForwardChains(visit func(forwardChain) error) error {
	f, err := t.Filters()
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()

	for _, family := range []schema.Family{schema.IPv4, schema.IPv6} {
		for _, base := range f.bases {
			if base.Table.Name != "filter" || base.Name != "FORWARD" || base.Table.Family != ruleset.KernelFamily(family) {
				continue
			}

			rules, err := f.Rules(base.Table, base.Name)
			if err == nil {
				err = visit(forwardChain{Chain: base, conn: f.conn, family: family, rules: rules})
			}
			if err != nil {
				return fmt.Errorf("nftables: chain FORWARD: %w", err)
			}
		}

		for _, c := range dockerChains(f, family) {
			if err := visit(c); err != nil {
				return fmt.Errorf("nftables: chain %s: %w", c.Name, err)
			}
		}
	}
	return f.conn.Flush()
}

// hasDockerPolicy reports whether the policy is DROP because of Docker, and not because of ufw.
func (c forwardChain) hasDockerPolicy() bool {
	has := func(chain string) bool {
		_, err := c.conn.ListChain(c.Table, chain)
		return err == nil
	}
	return c.docker == "" && *c.Policy == nftables.ChainPolicyDrop && has("DOCKER-USER") &&
		!has("ufw-user-forward") && !has("ufw6-user-forward")
}

// setRule queues the changes after which the chain has a rule of its family once, or not at all.
func (c forwardChain) setRule(o object.ForwardRule, wanted bool) error {
	missing := wanted && schema.FamilyOf(o.Range.Addr()) == c.family && o.Chain == c.docker
	drop := c.firstDockerDrop()

	for i, rule := range c.rules {
		if found, _ := c.parseRule(rule); found != o {
			continue
		}
		if missing && i < drop {
			missing = false
		} else if err := c.conn.DelRule(rule); err != nil {
			return err
		}
	}

	switch {
	case missing && drop < len(c.rules):
		rule := c.encodeRule(o)
		rule.Position = c.rules[drop].Handle
		c.conn.InsertRule(rule)
	case missing:
		c.conn.AddRule(c.encodeRule(o))
	}
	return nil
}

// The comments that mark Poplin's rules. The range follows.
const (
	commentFrom = "poplin: from "
	commentTo   = "poplin: to "
)

// encodeRule encodes a rule as the chain's owner does, iptables or nft, or Docker could no longer read the chain.
func (c forwardChain) encodeRule(o object.ForwardRule) *nftables.Rule {
	family := schema.FamilyOf(o.Range.Addr())
	mask := net.CIDRMask(o.Range.Bits(), o.Range.Addr().BitLen())

	address, comment := ruleset.Source(family), commentFrom
	if o.To {
		address, comment = ruleset.Destination(family), commentTo
	}

	verdict := expr.VerdictAccept
	if o.Chain == object.DockerFilter || o.Chain.Isolates() {
		verdict = expr.VerdictReturn // the rest of FORWARD decides
	}
	if o.Chain.LacksIsolation() {
		verdict = expr.VerdictDrop
	}

	var rule ruleset.Rule
	if o.Link != "" {
		rule = ruleset.Compare(expr.CmpOpEq, ruleset.Link(), []byte(o.Link+"\x00"))
	}
	rule = append(append(rule, ruleset.Load(address)...),
		&expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: uint32(len(mask)), Mask: mask, Xor: make([]byte, len(mask))},
		&expr.Cmp{Register: 1, Data: o.Range.Addr().AsSlice()})
	rule = append(rule, matchConnection(o.Chain, len(mask))...)

	out := &nftables.Rule{Table: c.Table, Chain: c.Chain}
	if comment += o.Range.String(); o.Chain == object.DockerNFTables {
		out.UserData = userdata.AppendString(nil, userdata.TypeComment, comment)
	} else {
		rule = append(rule, &expr.Match{Name: "comment", Info: new(xt.Comment(comment))})
	}

	out.Exprs = append(rule, &expr.Counter{}, &expr.Verdict{Kind: verdict})
	return out
}

// parseRule returns the object that the comment of a rule describes.
func (c forwardChain) parseRule(r *nftables.Rule) (object.ForwardRule, bool) {
	for _, mark := range []string{commentFrom, commentTo} {
		if text, found := strings.CutPrefix(c.commentOf(r), mark); found {
			p, err := netip.ParsePrefix(text)
			link := comparedLink(r, expr.MetaKeyIIFNAME, expr.CmpOpEq)
			return object.ForwardRule{Range: p, To: mark == commentTo, Chain: c.docker, Link: link}, err == nil
		}
	}
	return object.ForwardRule{}, false
}

// commentOf returns the comment of a rule.
func (c forwardChain) commentOf(r *nftables.Rule) string {
	if c.docker == object.DockerNFTables {
		comment, _ := userdata.GetString(r.UserData, userdata.TypeComment)
		return comment
	}

	for _, x := range r.Exprs {
		if match, ok := x.(*expr.Match); ok && match.Name == "comment" {
			return string(*match.Info.(*xt.Comment))
		}
	}
	return ""
}
