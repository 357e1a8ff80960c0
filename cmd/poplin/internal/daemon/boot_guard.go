package daemon

import (
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"reflect"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/nft"
	"github.com/poplin-net/poplin/reconciler/nft/ruleset"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

// guardSets are the sets that decide what a node forwards from its guarded links.
var guardSets = []object.SetName{
	object.SetOutsideLinks, object.SetClosedLinks, object.SetEngineBridges, object.SetClientRanges, object.SetPodRanges,
	object.SetPeerLinks, object.SetPeers, object.SetGuardedLinks, object.SetForeignSources, object.SetPeerSubnets,
}

// savedGuard has the rules of the guarded links, by the name that nft has for their family. The package enables
// forwarding at boot. Without these rules, neighbours could route through the host until the daemon runs.
type savedGuard map[string]savedTable

type savedTable struct {
	Chains   []string       `json:"chains,omitempty"`
	Elements []savedElement `json:"elements,omitempty"`
}

// savedElement has the fields of an object.Element that guardSets use.
type savedElement struct {
	Set     object.SetName `json:"set"`
	Link    string         `json:"link,omitempty"`
	Address netip.Addr     `json:"address,omitzero"`
	Prefix  netip.Prefix   `json:"prefix,omitzero"`
	Chain   string         `json:"chain,omitempty"`
}

// guardOf returns the guard among some objects. It leaves out the families without a guarded link.
func guardOf(objects []reconciler.Object) savedGuard {
	out := savedGuard{}
	for _, f := range schema.Families() {
		var table savedTable
		for _, o := range objects {
			if c, ok := o.(object.Chain); ok && c.Family == f {
				table.Chains = append(table.Chains, c.Name())
			}
			if e, ok := o.(object.Element); ok && e.Family == f && slices.Contains(guardSets, e.Set) {
				table.Elements = append(table.Elements, savedElement{e.Set, e.Link, e.Address, e.Prefix, e.Chain})
			}
		}

		if slices.ContainsFunc(table.Elements, func(e savedElement) bool { return e.Set == object.SetOutsideLinks }) {
			out[f.NFT()] = table
		}
	}
	return out
}

func (t savedTable) objects(f schema.Family) ([]reconciler.Object, error) {
	var out []reconciler.Object
	for _, name := range t.Chains {
		c, ok := ruleset.ParseChain(f, name)
		if !ok {
			return nil, fmt.Errorf("chain %q is not known", name)
		}
		out = append(out, c)
	}

	for _, e := range t.Elements {
		out = append(out, object.Element{Family: f, Set: e.Set, Link: e.Link, Address: e.Address, Prefix: e.Prefix, Chain: e.Chain})
	}
	return out, nil
}

// RestoreGuard loads the saved rules of the guarded links where a table is missing. It is for a host whose daemon may not run.
func RestoreGuard(o Options) error {
	var guard savedGuard
	if err := durable.OpenSpool(o.StateDir, o.RunDir).Load(durable.Guard, &guard); err != nil {
		return err
	}

	var errs []error
	for _, f := range schema.Families() {
		objects, err := guard[f.NFT()].objects(f)
		if len(objects) > 0 {
			err = nft.LoadGuard(f, objects)
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("loading %s: %w", durable.Guard.In(o.StateDir), err))
		}
	}
	return errors.Join(errs...)
}

// guardSaver saves the guard whenever it changes.
type guardSaver struct {
	spool  *durable.Spool
	log    *slog.Logger
	groups [2]*reconciler.Group // of the last round
}

// Finish implements contract.Component.Finish. A node that has no guard at the moment, as without a subnet, keeps the last one.
func (s *guardSaver) Finish(snap round.Snapshot) {
	groups := [2]*reconciler.Group{snap.Result.State.Group(compile.GuardGroup), snap.Result.State.Group(compile.TablesGroup)}
	if groups == s.groups || slices.Contains(groups[:], nil) {
		return
	}
	s.groups = groups

	var before savedGuard
	guard := guardOf(slices.Concat(groups[0].Objects, groups[1].Objects))
	if s.spool.Load(durable.Guard, &before) == nil && reflect.DeepEqual(before, guard) {
		return
	}

	if err := s.spool.Save(durable.Guard, guard); err != nil {
		s.log.Warn("the guarded links are not kept for the next boot", "error", err)
	}
}
