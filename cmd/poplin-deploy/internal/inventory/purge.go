package inventory

import (
	"fmt"
	"path/filepath"
	"strings"

	"github.com/prometheus/procfs"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/internal/places"
)

// UserOf returns another project or a container that mounts a directory or a part of it, or "".
func (d *Data) UserOf(dir string) string {
	for _, u := range d.usersOf(dir) {
		return u.name
	}
	return ""
}

// unescapeMountPoint undoes the escapes of the kernel's list of mounts.
var unescapeMountPoint = strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`)

// CheckUnmounted refuses to delete a project's directory and the directories of volumes if a file system is mounted in one of them.
// The project's directory may itself be a mount point. A bind mount has the device of its origin, so only the kernel's list shows it.
func CheckUnmounted(dir string, volumeDirs []string) error {
	mounts, err := procfs.GetMounts()
	if err != nil {
		return fmt.Errorf("cannot read the mounts of the host: %w", err)
	}

	roots := []string{Resolve(dir)}
	for _, volume := range volumeDirs {
		roots = append(roots, Resolve(volume))
		if filepath.Base(volume) == "_data" { // Docker deletes the parent
			roots = append(roots, Resolve(filepath.Dir(volume)))
		}
	}

	for _, m := range mounts {
		point := unescapeMountPoint.Replace(m.MountPoint)
		for _, root := range roots {
			if places.IsBelow(root, point) && point != roots[0] {
				return deploy.Error{
					What:   "nothing was deleted, because a file system is mounted at " + point,
					Remedy: "unmount it on the host, which keeps its files, and repeat the command",
				}
			}
		}
	}
	return nil
}
