package daemon

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/health/alerts"
	"github.com/poplin-net/poplin/cmd/poplin/internal/health/monitor"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/containers"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/linux"
	"github.com/poplin-net/poplin/schema"
)

// Cleanup removes the data plane and the daemon's files from this host. It keeps
// files of others in the state and run directories. If sysctls is set, it also
// restores IP forwarding; otherwise the former values stay recorded for a later
// Cleanup.
func Cleanup(ctx context.Context, o Options, sysctls bool) error {
	if err := migrateState(o); err != nil {
		return err
	}

	cluster, err := clusterName(o)
	if err != nil {
		return err
	}
	spool := durable.OpenSpool(o.StateDir, o.RunDir)
	t, err := openTargets(o, targetOptions{cluster: cluster, spool: spool})
	if err != nil {
		return err
	}
	err = t.linux.Cleanup(ctx, linux.CleanupOptions{RestoreSysctls: sysctls}) // pods and clients go before the rules that restrict them
	switch {
	case cluster == "":
	case err != nil && mayHaveLinks(ctx, t.linux):
		err = fmt.Errorf("%w\nthe nftables tables stay, because they restrict the pods and tunnels that are left; "+
			"fix the error and repeat the cleanup, or reboot", err)
	default:
		err = errors.Join(err, t.nft.Cleanup(ctx), t.nft.ExemptFromDockerPolicy(nil))
	}
	err = errors.Join(err, t.close())
	if err != nil {
		return err
	}
	if err := removeSubjectRules(); err != nil { // last, so that a cleanup which fails opens no port
		return err
	}
	errs := []error{durable.Remove(filepath.Join(o.RunDir, api.SocketName)), containers.DetachedIn(o.RunDir).Clear()}
	errs = append(errs, cleanUpSubjects(ctx, o.RunDir), alerts.Cleanup(o.RunDir))
	errs = append(errs, containers.ForgetDockerRules(o.RunDir), monitor.ForgetGap(o.RunDir))
	for _, name := range durable.Names() {
		errs = append(errs, spool.Remove(name))
	}
	errs = append(errs, spool.Flush()) // the former values of settings
	for _, dir := range []string{o.StateDir, o.RunDir} {
		_ = os.Remove(dir) // fails if it is not empty, or if the service manager owns it
	}
	return errors.Join(errs...)
}

// mayHaveLinks reports whether managed links exist, or cannot be listed.
func mayHaveLinks(ctx context.Context, host *linux.Target) bool {
	observed, err := host.Observe(ctx)
	isLink := func(o reconciler.Object) bool { return o.Kind() == reconciler.KindLink }

	return err != nil || observed.State.Only(isLink).Len() > 0
}

// lastConfig returns the last good copy of the documents, or else the documents.
func lastConfig(o Options) (*schema.Config, error) {
	docs := revision.NewFollower(o.Log, o.StateDir, subjects.Guards)
	docs.Restore()
	if r := docs.Current(); r != nil {
		return r.Config, nil
	}

	r, err := readRevision(o.ConfigDir)
	if err != nil {
		return nil, err
	}
	return r.Config, nil
}

// clusterName returns the cluster whose objects this host has. It is "" if no state of a node is left.
func clusterName(o Options) (string, error) {
	config, err := lastConfig(o)
	if err == nil {
		return config.Cluster.Meta.Name.Name, nil
	}
	exists := func(name durable.Name) bool { _, err := os.Lstat(name.In(o.StateDir)); return err == nil }
	if _, linkErr := net.InterfaceByName(compile.DefaultBridge); linkErr != nil && !slices.ContainsFunc(durable.Names(), exists) {
		return "", nil
	}
	return "", fmt.Errorf("cannot tell which cluster this host belongs to, because the saved documents are missing; use --config to name their directory: %w", err)
}
