package linux

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/object"
)

// containerState is what the target knows about the objects of container engines.
type containerState struct {
	namespaces    map[string]ContainerNamespace // by the names of their objects
	links         containerLinks
	hairpinBridge string
}

// ContainerNamespace is a network namespace that a container engine has created.
type ContainerNamespace struct {
	Path  string
	Inode uint64
}

// SetContainerNamespaces says which objects of the kind namespace belong to containers, by name.
// Apply binds these instead of creating new ones. The call itself changes nothing on the host.
func (t *Target) SetContainerNamespaces(all map[string]ContainerNamespace) {
	t.mu.Lock()
	defer t.mu.Unlock()

	for name, p := range t.pods {
		if all[name] != t.containers.namespaces[name] {
			p.group, p.unreadable = nil, nil
		}
	}
	t.containers.namespaces = all
}

// CheckNamespace returns the inode of the network namespace at a path, if a pod can have it.
func (t *Target) CheckNamespace(path string) (inode uint64, err error) {
	ns, err := t.mounts.openPath(path)
	if err != nil {
		return 0, err
	}
	defer ns.Close()

	return checkNamespace(ns, path)
}

func checkNamespace(ns *os.File, path string) (inode uint64, err error) {
	if kind, err := unix.IoctlRetInt(int(ns.Fd()), unix.NS_GET_NSTYPE); err != nil || kind != unix.CLONE_NEWNET {
		return 0, fmt.Errorf("%s is no network namespace", path)
	}

	var own, st unix.Stat_t
	if err := errors.Join(unix.Stat("/proc/self/ns/net", &own), unix.Fstat(int(ns.Fd()), &st)); err != nil {
		return 0, err
	}
	if own.Ino == st.Ino {
		return 0, fmt.Errorf("%s is the host's network namespace", path)
	}
	return st.Ino, nil
}

// Adopt makes the network namespace at a path that of a pod. A container engine has
// created it. No round may run meanwhile. Adopt returns the inode of the namespace.
func (t *Target) Adopt(name, path string) (inode uint64, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()

	return t.adopt(name, path)
}

func (t *Target) adopt(name, path string) (inode uint64, err error) {
	if !podName(name) {
		return 0, fmt.Errorf("invalid name of a network namespace: %q", name)
	}
	ns, err := t.mounts.openPath(path)
	if err != nil {
		return 0, err
	}
	defer ns.Close()

	if inode, err = checkNamespace(ns, path); err != nil {
		return 0, err
	}

	if p := t.pods[name]; p != nil {
		if p.inode == inode {
			return inode, nil
		}
		// The engine has created another one for the same container.
		if err := t.deleteNamespace(name); err != nil {
			return 0, err
		}
	}
	if err := inNetnsFile(ns, disableDAD); err != nil {
		return 0, err
	}
	return inode, t.bindNamespace(name, ns)
}

// EnterContainer is like Enter for the namespace at a path, which need not be a pod's yet.
func (t *Target) EnterContainer(path string, fn func() error) error {
	return t.mounts.enter(path, fn)
}

// Inodes returns the inodes of the namespaces at paths, 0 if there is none. After an error,
// the result has the paths that it could read.
func (t *Target) Inodes(paths ...string) (map[string]uint64, error) {
	out := map[string]uint64{}
	err := t.mounts.inMountNamespace(func() error {
		var errs []error
		for _, path := range paths {
			if inode, err := namespaceInode(path); err == nil || errors.Is(err, os.ErrNotExist) {
				out[path] = inode
			} else {
				errs = append(errs, err)
			}
		}
		return errors.Join(errs...)
	})
	return out, err
}

// readHairpin returns the object.Hairpin that was applied, if there is one.
func (t *Target) readHairpin(links []kernelLink) []reconciler.Object {
	o := object.Hairpin{Bridge: t.containers.hairpinBridge}
	if o.Bridge == "" {
		return nil
	}

	names := indexNames(links)
	for _, l := range links {
		if names[l.masterIndex] == o.Bridge && !l.hairpin {
			o.Missing++
		}
		if l.name == o.Bridge {
			o.NoNetfilter = l.bypassesNetfilter()
		}
	}
	return []reconciler.Object{o}
}

func (t *Target) applyHairpin(o object.Hairpin, remove bool) error {
	if !remove {
		t.containers.hairpinBridge = o.Bridge
		return EnableHairpin(o.Bridge)
	}

	if t.containers.hairpinBridge == o.Bridge {
		t.containers.hairpinBridge = ""
	}
	return nil
}

// bypassesNetfilter reports whether br_netfilter is loaded, but a bridge depends on the sysctls to use it.
func (l kernelLink) bypassesNetfilter() bool {
	return l.Type() == string(object.LinkBridge) && !(l.callIPTables && l.callIP6Tables) && bridgeNetfilter()
}
