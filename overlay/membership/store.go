package membership

import (
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"maps"
	"net/netip"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/overlay/ledger"
	"github.com/poplin-net/poplin/overlay/record"
)

// identity says who this node is. Each start of the daemon is a new generation.
type identity struct {
	ID         string       `json:"id"`
	Birth      ledger.Stamp `json:"birth"`
	Node       string       `json:"node"`
	Machine    string       `json:"machine"` // hash of the machine-id
	Generation uint64       `json:"generation"`
}

type claimsFile struct {
	ID       string               `json:"id"`
	Claims   []ledger.ClaimStatus `json:"claims"`
	Replaces []string             `json:"replaces,omitempty"`
}

type ledgerFile struct {
	Entries    []ledger.Entry     `json:"entries,omitempty"`
	Tombstones []ledger.Tombstone `json:"tombstones,omitempty"`
	Records    []record.Record    `json:"records,omitempty"`
	PodRanges  []netip.Prefix     `json:"podRanges,omitempty"` // current and former ones
	Roster     []string           `json:"roster,omitempty"`
	Removed    []string           `json:"removed,omitempty"` // nodes that left the roster
	Peers      bool               `json:"peers,omitempty"`   // another node was known at some time
	Failed     []string           `json:"failed,omitempty"`  // nodes that had failed
}

// files is what the state directory holds about membership.
type files struct {
	identity identity
	claims   claimsFile
	dropped  []netip.Prefix
	ledger   ledgerFile
}

// readFiles reads the state directory. Missing files are empty.
func readFiles(dir string) (f files, err error) {
	if durable.Load(dir, durable.DroppedClaims, &f.dropped) != nil {
		f.dropped = nil // they are only a preference
	}

	err = cmp.Or(
		durable.Load(dir, durable.Identity, &f.identity),
		durable.Load(dir, durable.Claims, &f.claims),
		f.check(dir),
		durable.Load(dir, durable.Ledger, &f.ledger),
	)
	return f, err
}

// check returns an error if the identity or the claims are such that other nodes
// would refuse them.
func (f *files) check(dir string) error {
	if f.identity.ID == "" {
		return nil
	}
	entry := ledger.Entry{State: ledger.State{Node: f.identity.Node, ID: f.identity.ID, Generation: f.identity.Generation}, Birth: f.identity.Birth}
	if err := entry.Check(); err != nil {
		return &durable.DamagedError{Path: durable.Identity.In(dir), Err: err}
	}
	claimer := ledger.Claimer{Claims: f.claims.Claims}
	entry.Claims, entry.Replaces = claimer.Published(), f.claims.Replaces
	if err := entry.Check(); err != nil {
		return &durable.DamagedError{Path: durable.Claims.In(dir), Err: err}
	}
	return nil
}

// openFiles reads the state directory of a node that starts. It replaces a damaged
// ledger file with an empty one: this node's claims are in another file, and the
// other nodes send theirs again.
func openFiles(dir string) (files, error) {
	f, err := readFiles(dir)
	if damaged, ok := errors.AsType[*durable.DamagedError](err); ok && damaged.Path == durable.Ledger.In(dir) {
		f.ledger = ledgerFile{Peers: true} // so that it asks them before it claims a subnet
		// On a read-only disk it stays, and the first write replaces it.
		_ = os.Rename(damaged.Path, durable.DamagedLedger.In(dir))
		return f, nil
	}
	return f, err
}

// removeFuture removes what this node stamped while its clock was more than a day
// ahead. The other nodes refused that, and would refuse all later stamps, too.
// Confirmed claims stay.
func (f *files) removeFuture(now time.Time) {
	isFuture := func(e ledger.Entry) bool {
		return e.Node == f.identity.Node && e.ID == f.identity.ID && e.Latest().TooFarAhead(now)
	}
	f.ledger.Entries = slices.DeleteFunc(f.ledger.Entries, isFuture)
	f.ledger.Records = slices.DeleteFunc(f.ledger.Records, func(r record.Record) bool { return isFuture(r.Entry) })
	f.claims.Claims = slices.DeleteFunc(f.claims.Claims, func(c ledger.ClaimStatus) bool {
		return c.Stage == ledger.Proposed && c.Epoch.TooFarAhead(now)
	})
	if len(f.claims.Claims) == 0 && f.identity.Birth.TooFarAhead(now) {
		f.identity.Birth = 0
	}
}

// Minimum time between writes of the ledger file: after claims changed, and after
// only the records of peers changed.
const (
	saveLedgerEvery  = time.Second
	saveRecordsEvery = time.Minute
	// savePause lengthens the first of those in a large cluster, for each peer. The file has the records of all.
	savePause = 100 * time.Millisecond
)

// store writes the state directory. The other parts tell it what has changed.
type store struct {
	opts     *Options
	settings *Settings
	self     *self
	peers    *peerTable
	ledger   *ledger.Ledger // only read

	dir             string
	identityChanged bool
	ledgerChanged   bool
	recordsChanged  bool
	saved           time.Time
	err             error // of the last attempt to write
}

// saveIfDue writes the ledger file if it is due. If that fails it tries again.
func (s *store) saveIfDue(now time.Time) {
	since := now.Sub(s.saved)
	ledgerPause := max(saveLedgerEvery, s.peers.members.forEachPeer(savePause))
	if !(s.ledgerChanged && since >= ledgerPause) && !(s.recordsChanged && since >= saveRecordsEvery) {
		return
	}
	s.saved, s.err = now, s.saveLedger()
	s.ledgerChanged, s.recordsChanged = s.err != nil, false
}

func (s *store) saveLedger() error {
	if s.identityChanged {
		if err := s.saveIdentity(s.self.Birth); err != nil {
			return err
		}
	}

	f := ledgerFile{
		Entries: s.ledger.Entries(), Tombstones: s.ledger.Tombstones(), Records: s.peers.records.Sorted(),
		PodRanges: slices.Concat(s.settings.PodCIDRs, s.settings.FormerCIDRs),
		Roster:    s.peers.roster.names, Removed: slices.Sorted(maps.Keys(s.peers.roster.removed)), Peers: s.peers.joining.hadPeers,
	}
	for name := range s.peers.names() {
		if state, _ := s.peers.state(name, s.opts.Now()); state == record.Failed {
			f.Failed = append(f.Failed, name)
		}
	}
	slices.Sort(f.Failed)
	return durable.Save(s.dir, durable.Ledger, f)
}

func (s *store) saveIdentity(birth ledger.Stamp) error {
	next := s.self.identity
	next.Birth = birth
	err := durable.Save(s.dir, durable.Identity, next)
	if err == nil {
		s.self.identity, s.identityChanged = next, false
	}
	return err
}

// saveClaims writes the claims of this node. They must not be published before.
func (s *store) saveClaims(next ledger.Claimer) error {
	if next.Birth != s.self.Birth || s.identityChanged {
		if err := s.saveIdentity(next.Birth); err != nil {
			return err
		}
	}
	if !slices.Equal(next.Dropped, s.self.claimer.Dropped) {
		if err := durable.Save(s.dir, durable.DroppedClaims, next.Dropped); err != nil {
			return err
		}
	}
	return durable.Save(s.dir, durable.Claims, claimsFile{s.self.ID, next.Claims, next.Replaces})
}

// randomHex returns n random bytes as hexadecimal digits.
func randomHex(n int) string {
	b := make([]byte, n)
	rand.Read(b) // never fails, see crypto/rand
	return hex.EncodeToString(b)
}

// hashMachineID returns a hash of the machine-id, which must not leave the
// machine as it is (machine-id(5)). It returns "" if there is none.
func hashMachineID(path string) string {
	data, err := os.ReadFile(path)
	id := strings.TrimSpace(string(data))
	if err != nil || id == "" {
		return ""
	}
	sum := sha256.Sum256([]byte("poplin " + id))
	return hex.EncodeToString(sum[:16])
}
