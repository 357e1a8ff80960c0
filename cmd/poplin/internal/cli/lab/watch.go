//go:build linux

package lab

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/poplin-net/poplin/cmd/internal/lab"
	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/waiting"
	"github.com/poplin-net/poplin/cmd/poplin/internal/display"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/rollout/progress"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/text"
)

const (
	syncPoll   = 100 * time.Millisecond // while waiting for nodes
	followPoll = time.Second            // afterwards
	slowPoll   = 3 * time.Second        // while waiting for nodes that need long to answer, so that they can work

	maxQueries = 32 // concurrent
)

// errLabEnded reports that the keeper exited or that the lab was removed.
var errLabEnded = errors.New("the lab has ended")

// stateInSync is the result of labState for a node that is in sync.
const stateInSync = "in sync"

// nodeRow is the last known state of a node's daemon.
type nodeRow struct {
	status api.Status
	state  string
	inSync time.Duration // from the start until the node was first in sync; 0: not yet
}

// labWatcher follows the daemons of a lab.
type labWatcher struct {
	client  *lab.Client
	hosts   []lab.HostInfo
	servers bool // the lab answers on the ports of pods
	started time.Time
	rows    map[string]nodeRow // by host
}

func newLabWatcher(ctx context.Context, o lab.Options, started time.Time) (*labWatcher, error) {
	client, err := lab.Open(o.Name)
	if err != nil {
		return nil, err
	}
	hosts, err := client.Hosts(ctx)
	return &labWatcher{client, hosts, !o.NoServers, started, map[string]nodeRow{}}, err
}

// waitInSync waits until every daemon is in sync and all agree about the
// cluster. After the timeout it returns an error that lists what is missing.
func (w *labWatcher) waitInSync(ctx context.Context, ended <-chan struct{}, timeout time.Duration, reasons *waiting.Log) error {
	deadline := time.After(timeout)
	for {
		started := time.Now()
		missing := w.poll(ctx, nil)
		if len(missing) == 0 {
			return nil
		}

		reasons.Set("Waiting for the nodes:\n" + strings.Join(missing, "\n"))
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-ended:
			return errLabEnded
		case <-deadline:
			return fmt.Errorf("not in sync after %s: %s; see `poplin lab logs NODE`", timeout, strings.Join(missing, "; "))
		case <-time.After(min(max(syncPoll, 3*time.Since(started)), slowPoll)):
		}
	}
}

// follow prints a line whenever the state of a node changes, until the
// context or the lab ends.
func (w *labWatcher) follow(ctx context.Context, ended <-chan struct{}, out io.Writer) error {
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-ended:
			return errLabEnded
		case <-time.After(followPoll):
		}
		w.poll(ctx, func(node string, row nodeRow) {
			display.Printf(out, "%s  %s  %s\n", time.Now().Format(time.TimeOnly), node, rowText(row))
		})
	}
}

// poll queries all daemons and returns what is still missing. It calls changed,
// if not nil, for every node whose rowText has changed.
func (w *labWatcher) poll(ctx context.Context, changed func(string, nodeRow)) []string {
	var missing []string
	var statuses []api.Status
	daemons := slices.DeleteFunc(slices.Clone(w.hosts), func(h lab.HostInfo) bool { return len(h.Daemon) == 0 })
	for i, row := range w.query(ctx, daemons) {
		node := daemons[i].Name
		before := w.rows[node]
		row.inSync = before.inSync
		if row.state == stateInSync && row.inSync == 0 {
			row.inSync = time.Since(w.started)
		}
		w.rows[node] = row
		statuses = append(statuses, row.status)
		if row.state != stateInSync {
			missing = append(missing, node+" "+row.state)
		}
		if changed != nil && ctx.Err() == nil && rowText(before) != rowText(row) {
			changed(node, row)
		}
	}
	if len(missing) == 0 {
		if text := progress.Disagreement(statuses); text != "" {
			missing = append(missing, text)
		}
		if text := progress.DescribeUnservedPod(statuses); text != "" && w.servers {
			missing = append(missing, text)
		}
	}
	return missing
}

// query returns the state of each daemon. It asks many at once, because each needs long on an overloaded machine.
func (w *labWatcher) query(ctx context.Context, daemons []lab.HostInfo) []nodeRow {
	rows := make([]nodeRow, len(daemons))
	var queries errgroup.Group
	queries.SetLimit(maxQueries)

	for i, h := range daemons {
		queries.Go(func() error {
			status, err := w.client.Status(ctx, h)
			rows[i] = nodeRow{status: status, state: labState(status, err, len(daemons)-1)}
			return nil
		})
	}

	_ = queries.Wait() // no query returns an error
	return rows
}

// labState describes a node's state in a few words. peers is the number of
// other nodes that it should see.
func labState(s api.Status, err error, peers int) string {
	alive := 0
	for _, p := range s.Peers {
		if p.State == "alive" && !p.External {
			alive++
		}
	}

	isRefused := func(o progress.Outcome) bool { return o.State == progress.Refused } // the lab follows only daemons
	switch o := slices.DeleteFunc(progress.Of(progress.Self(s, time.Now())), isRefused)[0]; {
	case err != nil:
		return "not reachable"
	case o.State == progress.Rejected:
		return fmt.Sprintf("rejected revision %s: %s", o.Revision, o.Reason)
	case o.State == progress.HeldBack:
		return fmt.Sprintf("revision %s is held back: %s", o.Revision, o.Reason)
	case s.Waiting != "":
		return "waiting for " + s.Waiting
	case !s.Ready:
		return "starting"
	case !s.InSync && s.LastApply != nil && s.LastApply.Error != "":
		return "not in sync: " + text.Clip(s.LastApply.Error, maxErrorLength)
	case !s.InSync:
		return "not in sync"
	case alive < peers:
		return fmt.Sprintf("sees %d of %d peers", alive, peers)
	}
	return stateInSync
}

// maxErrorLength keeps an error message on about one line.
const maxErrorLength = 160

// rowText formats the state of a node for follow.
func rowText(row nodeRow) string {
	text := row.state
	if s := row.status; row.state == stateInSync {
		text = fmt.Sprintf("in sync with %s  %s  %s, %s, %d of %s", s.Revision,
			subnetsText(s), schema.Plural(len(s.Pods), "pod"), schema.Plural(s.Services, "service"), s.EndpointsReady, schema.Plural(s.Endpoints, "endpoint"))
	}
	return text
}

func subnetsText(s api.Status) string {
	var all []netip.Prefix
	for _, sub := range s.Subnets {
		all = append(all, sub.CIDRs...)
	}
	slices.SortFunc(all, netip.Prefix.Compare)
	return display.OrDash(display.JoinText(all))
}
