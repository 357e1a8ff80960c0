package main

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"path/filepath"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/cmd/internal/supervisor"
	"github.com/poplin-net/poplin/cmd/poplin-ingress/internal/certificates"
	"github.com/poplin-net/poplin/cmd/poplin-ingress/internal/external"
	"github.com/poplin-net/poplin/cmd/poplin-ingress/internal/outage"
	"github.com/poplin-net/poplin/cmd/poplin-ingress/internal/proxy"
	"github.com/poplin-net/poplin/schema/wake"
)

const (
	// firstTableTimeout is how long a proxy waits for the daemon before it serves the saved table.
	firstTableTimeout = time.Second
	reconnectInterval = 200 * time.Millisecond
	// quietOutage is how long the daemon may be away before the log says so. A restart takes less.
	quietOutage = 10 * time.Second
)

// savedVersion replaces the version of a saved table, so that the daemon's table is applied in any case. An older proxy has
// saved only the keys that it knows.
const savedVersion = "saved"

// service connects the daemon, the proxy and the certificates.
type service struct {
	options
	log       *slog.Logger
	group     *errgroup.Group
	daemon    *ingress.Client
	notifier  supervisor.Notifier
	saved     *tableFile
	histories *historyFile
	sockets   *sockets
	proxy     *proxy.Proxy
	watcher   *outage.Watcher
	names     *external.Resolver

	// class and manager are set by the first table with a class. Certificates and keys belong to one class.
	class   string
	manager atomic.Pointer[certificates.Manager]

	table      atomic.Pointer[ingress.Table] // that is served; nil before the first
	reportSoon chan struct{}
}

// run serves until ctx ends, or until the process must be replaced.
func run(ctx context.Context, o options, log *slog.Logger, accessLog io.Writer) error {
	place, err := readPlace()
	if err != nil {
		return err
	}

	s := &service{options: o, log: log, daemon: ingress.NewClient(o.runDir, o.pod), reportSoon: make(chan struct{}, 1)}
	s.saved = newTableFile(filepath.Join(o.stateDir, "tables", o.pod+".json"), place, log)
	s.histories = &historyFile{path: filepath.Join(o.stateDir, "routes", o.pod+".json"), log: log}
	s.watcher = outage.NewWatcher(s.histories.load())
	s.proxy = proxy.New(proxy.Options{Certificates: s, Log: log, AccessLog: accessLog, ConfigDir: o.configDir, Watcher: s.watcher})
	if s.sockets, err = inheritSockets(place.Netns, log); err != nil {
		return err
	}

	s.names = external.New()
	saved := s.saved.load()
	if saved != nil {
		saved.Version = savedVersion
		s.names.Inherit(saved)
	}

	// The daemon may be waiting for the start of this unit.
	s.notifier.Ready("waiting for the routes")

	tables := make(chan *ingress.Table)
	s.group, ctx = errgroup.WithContext(ctx)
	s.group.Go(func() error { return s.notifier.Run(ctx, func() {}) })
	s.group.Go(func() error { return s.saved.run(ctx) })
	s.group.Go(func() error { return s.report(ctx) })
	s.group.Go(func() error { return s.names.Run(ctx) })
	s.group.Go(func() error { return s.follow(ctx, saved, tables) })
	s.group.Go(func() error { return s.serve(ctx, tables) })
	return s.group.Wait()
}

// follow passes each table of the daemon on. While the daemon is away, the last table stays. saved may be nil.
func (s *service) follow(ctx context.Context, saved *ingress.Table, tables chan<- *ingress.Table) error {
	send := func(table *ingress.Table) {
		select {
		case tables <- table:
		case <-ctx.Done():
		}
	}

	if table := s.firstTable(ctx, saved); table != nil {
		send(table)
	}

	// Without a version the daemon answers at once. That shows that it is back, and needs a report.
	known := ""
	lastContact, warned := time.Time{}, false

	for ctx.Err() == nil {
		table, err := s.daemon.NextTable(ctx, known)
		if err != nil {
			if lastContact.IsZero() {
				lastContact = time.Now()
			}
			if !warned && time.Since(lastContact) > quietOutage {
				s.log.Warn("no table from the daemon: the routes stay as they are", "error", err)
				warned = true
			}

			known = ""
			wake.Wait(ctx, time.After(reconnectInterval))
			continue
		}

		if warned {
			s.log.Info("the daemon answers again")
		}
		known, lastContact, warned = table.Version, time.Time{}, false

		send(table)
	}
	return nil
}

// firstTable returns the daemon's table, or else the saved one, or nil.
func (s *service) firstTable(ctx context.Context, saved *ingress.Table) *ingress.Table {
	limited, cancel := context.WithTimeout(ctx, firstTableTimeout)
	defer cancel()

	table, err := s.daemon.NextTable(limited, "")
	if err == nil || ctx.Err() != nil {
		return table
	}

	if saved == nil {
		s.log.Info("waiting for a table from the daemon", "error", err)
		return nil
	}
	s.log.Info("no table from the daemon: starting with the saved one", "error", err)
	return saved
}

// serve applies each table, and each change of its external names.
func (s *service) serve(ctx context.Context, tables <-chan *ingress.Table) error {
	for {
		select {
		case <-ctx.Done():
			return nil

		case table := <-tables:
			if err := s.apply(ctx, table); err != nil {
				return err
			}

		case <-s.names.Changes():
			table := s.names.Fill(s.table.Load())
			s.saved.saveSoon(table)
			s.proxy.SetTable(table)
			wake.Signal(s.reportSoon)
		}
	}
}

// apply serves a table. An error means that another process must do that.
func (s *service) apply(ctx context.Context, table *ingress.Table) error {
	if own := s.saved.place.Netns; table.Netns != 0 && table.Netns != own {
		return fmt.Errorf("pod %s has the network namespace %d, but this process runs in %d", s.pod, table.Netns, own)
	}
	defer wake.Signal(s.reportSoon)

	previous := s.table.Load()
	if previous != nil && previous.Version == table.Version {
		return nil
	}

	if table.Class == "" {
		table = &ingress.Table{Version: table.Version, Node: table.Node, Netns: table.Netns}
	}
	table = s.names.Fill(table)
	s.saved.saveSoon(table) // also for the next process, if the class has changed

	if previous == nil {
		if err := s.sockets.listen(); err != nil {
			return err
		}
	}
	if err := s.setCertificates(ctx, table); err != nil {
		return err
	}
	s.proxy.SetTable(table)
	s.table.Store(table)

	if previous == nil {
		s.group.Go(func() error { return s.proxy.Serve(ctx, s.sockets.http, s.sockets.https) })
		s.group.Go(func() error { return s.watchRoutes(ctx) })
		s.log.Info("serving", "pod", s.pod, "class", table.Class, "routes", len(table.Routes))
	}
	s.notifier.Ready(fmt.Sprintf("routes: %d", len(table.Routes)))
	return nil
}

// watchRoutes has outages reported at once. It saves the histories of the routes at intervals, and when ctx ends.
func (s *service) watchRoutes(ctx context.Context) error {
	s.group.Go(func() error {
		s.watcher.Run(ctx, func() { wake.Signal(s.reportSoon) })
		return nil
	})

	for isRunning := true; isRunning; {
		isRunning = wake.Wait(ctx, wake.NextTick(ingress.ReportInterval))
		s.histories.save(s.watcher.Histories())
	}
	return nil
}

// setCertificates gives a table to the manager of certificates, which it starts for the first table with a class.
func (s *service) setCertificates(ctx context.Context, table *ingress.Table) error {
	if manager := s.manager.Load(); manager != nil {
		if table.Class != "" && table.Class != s.class {
			return fmt.Errorf("the class of pod %s has changed from %q to %q", s.pod, s.class, table.Class)
		}
		manager.SetTable(table)
		return nil
	}
	if table.Class == "" {
		return nil
	}

	stateDir := filepath.Join(s.stateDir, "classes", table.Class)
	manager, err := certificates.Open(certificates.Options{StateDir: stateDir, ConfigDir: s.configDir, Log: s.log})
	if err != nil {
		return fmt.Errorf("certificates of class %q: %w", table.Class, err)
	}

	manager.SetTable(table)
	s.class = table.Class
	s.manager.Store(manager)
	s.group.Go(func() error { return manager.Run(ctx, s.sockets.peers) })
	return nil
}

// GetCertificate implements proxy.Certificates.
func (s *service) GetCertificate(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
	if manager := s.manager.Load(); manager != nil {
		return manager.GetCertificate(hello)
	}
	return nil, nil
}

// AnswerChallenge implements proxy.Certificates.
func (s *service) AnswerChallenge(w http.ResponseWriter, r *http.Request) bool {
	manager := s.manager.Load()
	return manager != nil && manager.AnswerChallenge(w, r)
}

// report sends the state to the daemon after each change, and at intervals. It begins with the first table.
func (s *service) report(ctx context.Context) error {
	if !wake.Wait(ctx, s.reportSoon) {
		return nil
	}

	for ctx.Err() == nil {
		var r ingress.Report
		var changes <-chan struct{}
		next := wake.NextTick(ingress.ReportInterval)

		table := s.table.Load()
		if manager := s.manager.Load(); manager != nil {
			r.Fingerprint, r.Certificates, changes = manager.Fingerprint(), manager.States(), manager.Changes()
			r.PeerFailure = manager.PeerFailure()
		}
		if table != nil {
			r.Version = table.Version
			r.Traffic = s.proxy.Traffic()
			r.Routes = s.watcher.RouteStates()
			r.HasRoutes = true
			r.Closures = s.names.AppendClosures(s.proxy.Closures())
			_ = s.daemon.Report(ctx, r) // follow notices an outage, and asks for a report after it
		}

		select {
		case <-ctx.Done():
		case <-s.reportSoon:
		case <-changes:
		case <-next:
		}
	}
	return nil
}
