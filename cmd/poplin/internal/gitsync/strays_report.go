package gitsync

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/internal/syncstate"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

const (
	// strayListFile names all strays for people, because the status has room for only a few.
	strayListFile = "stray-files"
	// maxStrayWarnings keeps the status below the size that the daemon reads.
	maxStrayWarnings = 12
)

// strayPlace is a directory with strays.
type strayPlace struct {
	dir   string
	names []string // as describeStrays returns them
}

// describeStrays describes entries of dir for people, a directory with the first of its files. It leaves out those without files.
func describeStrays(dir string, names []string) []string {
	var described []string
	for _, name := range names {
		top := filepath.Join(dir, name)

		_ = filepath.WalkDir(top, func(file string, entry fs.DirEntry, err error) error {
			switch {
			case errors.Is(err, fs.ErrNotExist), err == nil && entry.IsDir():
				return nil
			case err != nil:
				described = append(described, name+"/ (unreadable)")
			case file == top:
				described = append(described, name)
			default:
				described = append(described, fmt.Sprintf("%s/ (has %s)", name, strings.TrimPrefix(file, top+"/")))
			}
			return fs.SkipAll
		})
	}
	return described
}

// entryNames returns the names in a directory, which need not exist.
func entryNames(dir string) []string {
	entries, _ := os.ReadDir(dir)
	return lists.Map(entries, fs.DirEntry.Name)
}

// keptNames returns the first files in keptDir, and then the directories that it has not looked into.
func keptNames(dir string) []string {
	const maxListed = 100

	var names []string
	_ = fs.WalkDir(os.DirFS(dir), ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil || !entry.IsDir():
			names = append(names, name)
		case len(names) >= maxListed:
			names = append(names, name)
			return fs.SkipDir
		}
		return nil
	})
	return names
}

// findStrays returns all places that have strays. scanned says that install has just scanned all checkouts.
func (s *store) findStrays(scanned bool) []strayPlace {
	s.findCurrent()
	_ = s.findSpares() // tidy reports the error

	var places []strayPlace
	add := func(dir string, names []string) {
		if described := describeStrays(dir, names); len(described) > 0 {
			places = append(places, strayPlace{dir, described})
		}
	}

	for _, c := range s.checkouts() {
		switch {
		case (!scanned || len(c.files) == 0) && c.rescan() != nil:
			add(s.path(""), []string{filepath.Base(c.dir)})
		case c == s.current:
			add(filepath.Join(s.dir, syncstate.Link), c.strays())
		default:
			add(c.dir, c.strays())
		}
	}

	kept := filepath.Join(s.dir, keptDir)
	add(kept, keptNames(kept))

	// A container goes on writing to a mounted directory that a revision has removed.
	removed := filepath.Join(s.dir, removedDir)
	add(removed, entryNames(removed))

	slices.SortFunc(places, func(a, b strayPlace) int { return strings.Compare(a.dir, b.dir) })
	return places
}

// reportStrays returns a warning for each place with strays, and updates strayListFile.
func (s *store) reportStrays(scanned bool) []syncstate.Warning {
	places := s.findStrays(scanned)
	list := filepath.Join(s.dir, strayListFile)

	outdated := strayPlace{dir: filepath.Join(s.dir, syncstate.Link)}
	for _, file := range s.outdated {
		outdated.names = append(outdated.names, file+" (outdated)") // poplin-compose looks for this
	}
	_ = writeStrayList(list, append(slices.Clone(places), outdated)) // the warnings name the places, and the next fetch tries again

	remedy := "before any restart, `grep -h /revisions/ /proc/*/mountinfo` shows the copies in use; then stop their containers, " +
		"move the data to /srv/NAME, and mount that. " + list + " lists all files"

	var warnings []syncstate.Warning
	if len(s.outdated) > 0 {
		warnings = append(warnings, syncstate.Warning{
			Code: syncstate.Incomplete,
			What: fmt.Sprintf("in %s, poplin sync cannot update %s", outdated.dir, strings.Join(s.outdated, ", ")),
			Remedy: fmt.Sprintf("mount them read-only, give their directories back to the user of poplin sync, and save and empty %s",
				filepath.Join(s.dir, keptDir)),
		})
	}

	for i, place := range places[:min(len(places), maxStrayWarnings)] {
		what := place.dir + " has files that poplin sync did not write: " + strings.Join(place.names, ", ")
		if strings.HasPrefix(filepath.Base(place.dir), sparePrefix) {
			what = place.dir + " has files that poplin sync did not write, and that a restarted container will not find: " +
				strings.Join(place.names, ", ")
		}
		if i == maxStrayWarnings-1 && len(places) > maxStrayWarnings {
			what = fmt.Sprintf("%d more checkouts in %s have files that poplin sync did not write", len(places)-i, s.path(""))
		}
		warnings = append(warnings, syncstate.Warning{Code: syncstate.StrayFiles, What: what, Remedy: remedy})
	}
	return warnings
}

func writeStrayList(file string, places []strayPlace) error {
	var list []byte
	for _, place := range places {
		for _, name := range place.names {
			list = fmt.Appendln(list, schema.Printable(place.dir+"/"+name))
		}
	}

	if former, _ := os.ReadFile(file); slices.Equal(former, list) {
		return nil
	}
	return durable.WriteFile(file, list, 0o600)
}
