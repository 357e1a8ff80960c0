package files

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/cmd/internal/jsonfile"
)

const (
	inventoryVersion = 1
	maxEnvFile       = 1 << 20
)

// Dir is the directory of a project on a host. No other call may run during an Update.
type Dir struct {
	// Path may be or pass a symbolic link. No link below it is followed.
	Path string
	// Inventory is the file that lists what Update has written. It must be out of the reach of containers.
	Inventory string
	// Replaceable has changed files of the host that Update may replace, as long as they have this content.
	Replaceable map[string][]byte
	// Decrypted has the content of the private entries; see SavePrivate. It is "" if the project decrypts nothing.
	Decrypted string
	// HostFiles stay when git no longer has them.
	HostFiles []string
}

// inventory is the content of Dir.Inventory.
type inventory struct {
	Version int `json:"version"`
	// Files has the version of each file that was last written or adopted.
	Files List `json:"files"`
	// Pending has the versions that an unfinished update may have written, and Temporary the other files that it may have left.
	Pending   List     `json:"pending,omitempty"`
	Temporary []string `json:"temporary,omitempty"`
}

func (in *inventory) Versions() (saved, newest int) { return in.Version, inventoryVersion }

func (d Dir) load() (inventory, error) {
	in := inventory{Files: List{}}
	switch isRead, err := jsonfile.Load(d.Inventory, &in); {
	case !isRead && err != nil:
		return inventory{}, err
	case jsonfile.IsNewer(err):
		return inventory{}, refuse("a newer release has written "+d.Inventory, "upgrade Poplin on this host")
	case err != nil:
		return inventory{}, refuse(d.Inventory+" is damaged", "delete it; files that equal the commit are then adopted")
	}
	return in, nil
}

// adopt enters the replaceable files as if an update had written them. One that becomes private is so at once, because an
// update without Dir.Decrypted would otherwise delete it.
func (d Dir) adopt(in inventory, want List) {
	for name, content := range d.Replaceable {
		mode := cmp.Or(in.Files[name].Mode, 0o644)
		if want[name].IsPrivate() {
			mode = privateMode
		}
		in.Files[name] = Entry{ID: textIDs(string(content))[0], Mode: mode}
	}
}

func (d Dir) save(in inventory) error {
	in.Version = inventoryVersion
	return explainFullDisk(jsonfile.Save(d.Inventory, in), d.Inventory)
}

func explainFullDisk(err error, path string) error {
	if errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) {
		return refuse("cannot write "+path+": no space left on device", "free some space on that disk")
	}
	return err
}

// Preview is what an Update would do with the files of earlier commits. Its lists are sorted.
type Preview struct {
	// Kept are the files that only the host has changed.
	Kept []string
	// Deleted are the files that it would delete.
	Deleted []string
	// Released are the files that the host has changed and git has deleted. They stay, and belong to the host from then on.
	Released []string
	// Missing are the files that the host has deleted and git has not changed. It would write them again.
	Missing []string
}

// Check returns the refusal that Update would, and writes nothing. It also refuses to keep a file in strict.
// A file that is missing on the host is no change: Update writes it again.
func (d Dir) Check(want List, strict []string) (Preview, error) {
	in, err := d.load()
	if err != nil {
		return Preview{}, err
	}

	dir, err := openRoot(d.Path)
	if errors.Is(err, fs.ErrNotExist) {
		if _, err := os.Readlink(d.Path); err == nil {
			return Preview{}, refuse("the target of the link "+d.Path+" is missing", "mount or create it")
		}
		return Preview{}, nil
	} else if err != nil {
		return Preview{}, err
	}
	defer dir.Close()

	p, err := d.newPlan(dir, in, want)
	if err != nil {
		return Preview{}, err
	}

	for _, name := range p.kept {
		if slices.ContainsFunc(strict, func(other string) bool { return leadsTo(dir.path(other), dir.path(name)) }) {
			return Preview{}, refuse("the compose file "+dir.path(name)+" was changed on this host", remedyForChange)
		}
	}
	return Preview{Kept: p.kept, Deleted: p.obsolete, Released: p.released, Missing: p.missing}, nil
}

// leadsTo reports whether a path is another one, or a link to it.
func leadsTo(from, to string) bool {
	target, _ := os.Stat(from)
	file, _ := os.Lstat(to)
	return from == to || os.SameFile(target, file)
}

// ReadFile returns a file that the host provides, such as an env file. The error is fs.ErrNotExist if there is none.
func (d Dir) ReadFile(name string) ([]byte, error) {
	if !filepath.IsLocal(name) {
		return nil, refuse(name+" is not below "+d.Path, "move the file into that directory")
	}

	dir, err := openRoot(d.Path)
	if err != nil {
		return nil, err
	}
	defer dir.Close()

	content, err := dir.readFile(filepath.Clean(name), maxEnvFile)
	switch {
	case errors.Is(err, unix.ENOTDIR):
		return nil, &fs.PathError{Op: "open", Path: dir.path(name), Err: fs.ErrNotExist}
	case errors.Is(err, unix.ELOOP):
		return nil, refuse("the path "+dir.path(name)+" has a symbolic link, which a container could have made",
			"replace the link by a copy of its target")
	case errors.Is(err, errNotRegular):
		return nil, refuse(dir.path(name)+" is not a regular file", "replace it by a file")
	case errors.Is(err, errTooLarge):
		return nil, refuse(dir.path(name)+" is larger than 1 MiB", "shorten it")
	}
	return content, err
}
