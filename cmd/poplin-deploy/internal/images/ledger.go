package images

import (
	"log/slog"
	"sync"

	"github.com/poplin-net/poplin/cmd/internal/jsonfile"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/state"
)

// LedgerFile is in the state directory of the host, because one project may pull an image and another be the last to use it.
const (
	LedgerFile    = "images.json"
	ledgerVersion = 1
)

// Ledger is the file that lists the images that the host lacked until the deployer got them. The deployer removes no others.
type Ledger struct {
	Path string
	// Lock is held during an edit. All projects of a host share it.
	Lock *sync.Mutex
	Log  *slog.Logger
}

// Entries is the content of a Ledger.
type Entries struct {
	Version int `json:"version"`
	// Images has, by ID, the tags and digests that came with each. Any other tag keeps the image.
	Images map[string][]string `json:"images"`
}

// Versions implements jsonfile.Versioned.
func (e *Entries) Versions() (saved, newest int) { return e.Version, ledgerVersion }

// Read returns the content of the file, which may be missing.
func (l Ledger) Read() (Entries, error) {
	e := Entries{Version: ledgerVersion, Images: map[string][]string{}}
	if err := state.LoadJSON(l.Path, &e); err != nil {
		return Entries{}, err
	}
	return e, nil
}

// edit only logs a failure: an image that stays too long is no reason to refuse a commit.
func (l Ledger) edit(change func(images map[string][]string)) {
	l.Lock.Lock()
	defer l.Lock.Unlock()

	e, err := l.Read()
	if before := state.Digest(e); err == nil {
		if change(e.Images); state.Digest(e) != before {
			err = jsonfile.Replace(l.Path, e)
		}
	}

	if err != nil {
		l.Log.Warn("cannot record images, so old ones stay", "error", err)
	}
}
