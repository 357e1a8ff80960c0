package daemon

import (
	"context"
	"errors"
	"fmt"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/delivery"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/history"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round/listing"
)

// Reload implements api.Backend.
func (d *Daemon) Reload(ctx context.Context) error { return d.documents.reload(ctx) }

// Ack implements api.Backend.
func (d *Daemon) Ack(revision string) error {
	if d.rollouts.Retry(revision) {
		return nil
	}
	if err := d.documents.Acknowledge(revision); err != nil {
		return err
	}
	d.documents.signalChange()
	return nil
}

// History implements api.Backend.
func (d *Daemon) History() api.History {
	revisions := append(history.Log{}, d.documents.History()...) // not null in JSON
	h := api.History{APIVersion: api.APIVersion, Kind: "History", Node: d.o.Node, Revisions: revisions, Subjects: map[string]string{}}

	agent := delivery.Status(d.o.ConfigDir)
	for _, e := range revisions {
		if subject := agent.Subject(e.Revision); subject != "" {
			h.Subjects[e.Revision] = subject
		}
	}
	return h
}

// Release implements api.Backend.
func (d *Daemon) Release(what string) error {
	n := d.node.Load()
	if n == nil {
		return errNoGossip
	}
	return n.gossip.release(what)
}

// SetLeaving implements api.Backend. A node that is not configured has nothing to give up.
func (d *Daemon) SetLeaving(ctx context.Context, leaving bool) error {
	if n := d.node.Load(); n != nil {
		return n.live.departure.Set(ctx, leaving)
	}
	return nil
}

// Rekey implements api.Backend.
func (d *Daemon) Rekey() error {
	revision := d.documents.Current()
	switch {
	case revision == nil:
		return errNoRevision
	case revision.Config.Cluster.NodeKeys:
		defer d.kick()
		return d.saved.keys.Prepare()
	case d.saved.keys.Public() == "":
		return errors.New("this node has no WireGuard key: neither it nor a peer uses the backend wireguard")
	}
	if n := revision.Config.Node(d.o.Node); n != nil && d.nodeKey.Expected(revision.Config) != "" {
		return fmt.Errorf("%s sets the publicKey of this node: peers would reject another one", n.Place)
	}
	if err := d.saved.keys.Renew(); err != nil {
		return err
	}
	d.o.Log.Info("WireGuard key replaced", "public", d.saved.keys.Public())
	d.kick()
	return nil
}

// Environment implements api.Backend.
func (d *Daemon) Environment(namespace string) (api.Environment, error) {
	current := d.documents.Current()
	if current == nil {
		return api.Environment{}, errNoRevision
	}
	return listing.ServiceEnvironment(current.Config, namespace), nil
}
