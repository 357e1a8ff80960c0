package durable

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/poplin-net/poplin/overlay/internal/firstlayout"
)

// Name is the name of a file in a node's state directory.
type Name string

// The files of a node's state directory. Documents is the last good copy of the
// documents. DamagedLedger is a ledger that could not be read. All but
// DamagedLedger and WireGuardKey are written by Save or SaveWithoutSync.
const (
	Identity      Name = "node-id"
	Claims        Name = "claims"
	DroppedClaims Name = "dropped-claims.json"
	Ledger        Name = "ledger"
	DamagedLedger Name = "ledger.damaged"
	Namespaces    Name = "namespaces.json"
	Files         Name = "files.json"
	Sysctls       Name = "sysctls.json"
	Addresses     Name = "pods.json"
	PodHistory    Name = "pod-history.json"
	Backends      Name = "backend.json"
	Readiness     Name = "ready.json"
	DNSAddresses  Name = "dns.json"
	Containers    Name = "containers.json"
	Documents     Name = "documents.json"
	Rollout       Name = "rollout.json"
	History       Name = "history.json"
	WireGuardKey  Name = "wireguard.key"

	ContainerLinks   Name = "container-links.json"
	ContainerOptions Name = "container-options.json"

	// NextKey is the private key that replaces WireGuardKey as soon as the node's document has its public key.
	NextKey Name = "next-key.json"
	// FormerKeys are the private keys that WireGuardKey has had, for the revert of a commit with a new one.
	FormerKeys Name = "former-keys.json"
	// Revoked lists recently removed nodes and clients.
	Revoked Name = "revoked.json"
	// Served lists the services that have had an endpoint.
	Served Name = "served.json"
	// NodeNames has the last addresses of the DNS names that nodes advertise.
	NodeNames Name = "node-names.json"
	// Firewall has the confirmed rules of the host's firewall, for the next boot.
	Firewall Name = "firewall.json"
	// FirewallPods has the part of those rules that concerns pods.
	FirewallPods Name = "firewall-pods.json"
	// ProjectData says which other hosts have data of which projects.
	ProjectData Name = "project-data.json"
	// ProjectHosts has the hosts of each project when it last selected this node.
	ProjectHosts Name = "project-hosts.json"
	// Guard has the rules of the guarded links, for the next boot.
	Guard Name = "guard.json"
	// Incoming has the signs that an rsync to the directory of documents is unfinished.
	Incoming Name = "incoming.json"
	// DanglingLinks has the symbolic links of Documents that lead nowhere.
	DanglingLinks Name = "dangling-links.json"
)

// Names returns the files that `poplin cleanup` removes. Sysctls is not among them:
// it has the original values of settings and is needed until they are restored.
func Names() []Name {
	return []Name{
		Identity, Claims, Ledger, DamagedLedger, Namespaces, Files, Addresses, PodHistory, Backends, Readiness, DNSAddresses,
		Containers, Documents, DroppedClaims, Rollout, History, WireGuardKey, ContainerLinks, ContainerOptions, NextKey, FormerKeys, Revoked,
		Served, NodeNames, Firewall, FirewallPods, ProjectData, Guard, Incoming, DanglingLinks, ProjectHosts,
	}
}

// In returns the path of the file in a state directory.
func (n Name) In(dir string) string { return filepath.Join(dir, string(n)) }

// version is the version of the layout of the directory. A changed layout needs the next
// version, a migration in read, and a fixture: see CONTRIBUTING.md.
const version = 14

// version returns the version that gave a file its layout. The file is written with that one, so
// that older releases still read the files that have not changed.
func (n Name) version() int {
	switch n {
	case ProjectHosts:
		return version
	case DanglingLinks:
		return 13
	case Incoming:
		return 12
	case FirewallPods:
		return 11
	case Guard:
		return 10
	case ProjectData:
		return 9
	case Firewall:
		return 8
	case NodeNames:
		return 7
	case Served:
		return 6
	case FormerKeys, Revoked:
		return 5
	case NextKey:
		return 4
	case ContainerLinks, ContainerOptions:
		return 3
	case Rollout, History, PodHistory, DroppedClaims:
		return 2
	case DNSAddresses: // it only gained an optional key, so version 1 needs no migration
		return 2
	}
	return 1
}

// file is the JSON document in a file.
type file struct {
	Version int             `json:"version"`
	Data    json.RawMessage `json:"data"`
}

// DamagedError reports that a file does not contain a valid value.
type DamagedError struct {
	Path string
	Err  error
}

func (e *DamagedError) Error() string {
	return fmt.Sprintf("%s is damaged: %v; restore it from a backup, or remove it to start without it", e.Path, e.Err)
}

func (e *DamagedError) Unwrap() error { return e.Err }

// ErrNewer is wrapped by errors about a file of a later version. Such a file is not
// damaged, and is never replaced.
var ErrNewer = errors.New("written by a newer release")

// Load reads a value that Save wrote, in this release or an earlier one. value is a
// pointer. If the file does not exist, Load leaves the value unchanged. If the file
// is not valid, the error is a *DamagedError.
func Load(dir string, name Name, value any) error {
	data, _, err := read(dir, name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}

	if err := json.Unmarshal(data, value); err != nil {
		return &DamagedError{name.In(dir), err}
	}
	return nil
}

// read returns the data of a file in the current layout, and whether the file on
// disk has an earlier one.
func read(dir string, name Name) (data json.RawMessage, migrated bool, err error) {
	path := name.In(dir)
	text, err := os.ReadFile(path)
	if name == Documents && errors.Is(err, fs.ErrNotExist) {
		return readFirstDocuments(dir)
	}
	if err != nil {
		return nil, false, err
	}

	var f file
	err = json.Unmarshal(text, &f)
	switch {
	case err != nil:
	case f.Version > name.version():
		return nil, false, fmt.Errorf("%s was %w of Poplin (state version %d, this release reads up to %d); install that release again",
			path, ErrNewer, f.Version, name.version())
	case f.Version < 1:
		err = fmt.Errorf("version %d, not %d", f.Version, name.version())
	case f.Data == nil:
		migrated = true
		f.Data, err = firstlayout.Convert(path, text)
	}

	if err != nil {
		return nil, false, &DamagedError{path, err}
	}
	return f.Data, migrated, nil
}

// Save writes a value to a file. Like Replace, it returns when the value
// survives a power cut. A value that is an io.WriterTo writes its own JSON, so
// that a large one is never in memory as a whole.
func Save(dir string, name Name, value any) error { return save(dir, name, value, replaceDurably) }

// SaveWithoutSync is like Save, but does not wait for the disk. The value may be lost
// in a power cut.
func SaveWithoutSync(dir string, name Name, value any) error {
	return save(dir, name, value, func(path string, text io.WriterTo) error {
		return replace(path, text, 0o600, func(*os.File) error { return nil })
	})
}

func save(dir string, name Name, value any, replace func(string, io.WriterTo) error) error {
	if err := checkNotNewer(dir, name); err != nil {
		return err
	}

	data, ok := value.(io.WriterTo)
	if !ok {
		text, err := json.Marshal(value)
		if err != nil {
			return err
		}
		data = bytes.NewReader(text)
	}

	if err := replace(name.In(dir), envelope{name, data}); err != nil {
		return fmt.Errorf("writing %s: %w", name.In(dir), err)
	}
	return nil
}

// header returns the text of a file up to its data.
func (n Name) header() string { return fmt.Sprintf(`{"version":%d,"data":`, n.version()) }

// envelope writes the JSON of a file around that of its data.
type envelope struct {
	name Name
	data io.WriterTo
}

func (e envelope) WriteTo(w io.Writer) (int64, error) {
	buffered := bufio.NewWriterSize(w, 64<<10) // it keeps the first error for Flush
	header, _ := buffered.WriteString(e.name.header())
	data, err := e.data.WriteTo(buffered)
	end, _ := buffered.WriteString("}\n")

	return int64(header+end) + data, cmp.Or(err, buffered.Flush())
}
