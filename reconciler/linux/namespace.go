package linux

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema/text"
)

// loopback is the index of lo in every network namespace.
const loopback = 1

// loopbackDown is the damage of a namespace whose loopback is down.
const loopbackDown = "loopback is down"

// maxPodObjects limits the managed objects in a pod's namespace, together with the
// operations on them since the last read of all pods. A pod needs about ten.
const maxPodObjects = 1000

// pod is a managed network namespace of a pod. The open file keeps the
// namespace alive.
type pod struct {
	name       string
	inode      uint64
	file       *os.File
	conn       *conn
	nsid       int               // its id as seen from the host's namespace; -1: none
	links      map[int]string    // names of all its links by index
	group      *reconciler.Group // its objects; nil: not read yet
	operations int               // on its objects since the last read of all pods
	// unreadable says why the namespace could not be read. Then group has what is
	// desired, until the next read of all pods.
	unreadable error
}

// findPods updates t.pods from the directory of namespaces. It returns a
// conflict for each foreign namespace whose name has the form of a pod's.
func (t *Target) findPods() ([]reconciler.Conflict, error) {
	list, err := t.mounts.list()
	if err != nil {
		return nil, fmt.Errorf("namespaces: %w", err)
	}
	var conflicts []reconciler.Conflict
	podInodes := map[string]uint64{}
	for _, b := range list {
		if !podName(b.name) {
			continue
		}
		managed, err := t.isManagedNamespace(b)
		if err != nil {
			return nil, fmt.Errorf("netns %s: %w", b.name, err)
		}
		if managed {
			podInodes[b.name] = b.inode
		} else if _, leftover := t.records.namespaces.Inodes[b.name]; b.inode != 0 || !leftover {
			conflicts = append(conflicts, t.namespaceConflict(b))
		}
	}
	for name, p := range t.pods {
		if podInodes[name] != p.inode {
			t.closePod(name)
		}
	}
	for name, inode := range podInodes {
		if t.pods[name] == nil {
			if err := t.openPod(name, inode); err != nil {
				return nil, fmt.Errorf("netns %s: %w", name, err)
			}
		}
	}
	return conflicts, nil
}

// podName reports whether name has the form NAMESPACE_POD.
func podName(name string) bool {
	namespace, pod, ok := strings.Cut(name, "_")
	return ok && namespace != "" && pod != "" && !strings.Contains(pod, "_")
}

// isManagedNamespace reports whether a bound namespace is managed. It is if
// there is a record of it or, in case the state directory was lost, if a link
// in it has poplin's alias.
func (t *Target) isManagedNamespace(b boundNamespace) (bool, error) {
	// The record comes first: the kernel may reuse the inode number of a foreign
	// namespace.
	if b.inode != 0 && t.records.namespaces.Inodes[b.name] == b.inode {
		return true, nil
	}
	if b.inode == 0 || t.foreignNamespaces[b.name] == b.inode {
		return false, nil
	}
	f, err := t.mounts.open(b.name)
	if errors.Is(err, os.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	defer f.Close()
	hasManagedLink, err := t.hasManagedLink(f)
	if err != nil {
		return false, err
	}
	if !hasManagedLink {
		t.foreignNamespaces[b.name] = b.inode
		return false, nil
	}
	t.log.Info("adopted a network namespace", "netns", b.name)
	if t.options.ReadOnly {
		return true, nil
	}
	return true, t.records.putNamespace(b.name, b.inode)
}

// hasManagedLink reports whether a link in a namespace has poplin's alias.
func (t *Target) hasManagedLink(ns *os.File) (bool, error) {
	c, err := connectTo(ns)
	if err != nil {
		return false, err
	}
	defer c.Close()
	links, err := c.links()
	return slices.ContainsFunc(links, t.isManagedLink), err
}

func connectTo(ns *os.File) (*conn, error) {
	var c *conn
	err := inNetnsFile(ns, func() (err error) {
		c, err = newConn()
		return err
	})
	return c, err
}

func (t *Target) namespaceConflict(b boundNamespace) reconciler.Conflict {
	what := fmt.Sprintf("network namespace %s already exists and was not created by poplin", b.name)
	if b.inode == 0 {
		what = fmt.Sprintf("%s/%s exists and is no network namespace", t.options.NetnsDir, b.name)
	}
	return reconciler.Conflict{
		Key: object.Namespace{Name: b.name}, What: what, Remedy: text.Command("ip netns delete %s", b.name),
	}
}

// openPod opens a pod's namespace and assigns an id to it, without which the
// event socket would not receive its events.
func (t *Target) openPod(name string, inode uint64) error {
	f, err := t.mounts.open(name)
	if err != nil {
		return err
	}
	c, err := connectTo(f)
	if err != nil {
		f.Close()
		return err
	}
	p := &pod{name: name, inode: inode, file: f, conn: c}
	t.pods[name] = p
	delete(t.orphans, inode) // the kernel may reuse an inode number
	p.nsid, err = t.host.GetNetNsIdByFd(int(f.Fd()))
	if err == nil && p.nsid < 0 && !t.options.ReadOnly {
		// The kernel picks the number.
		if err = t.host.SetNetNsIdByFd(int(f.Fd()), -1); err == nil || errors.Is(err, unix.EEXIST) {
			p.nsid, err = t.host.GetNetNsIdByFd(int(f.Fd()))
		}
	}
	if err != nil {
		t.closePod(name)
		return fmt.Errorf("namespace id: %w", err)
	}
	return nil
}

// closePod closes a pod's descriptors.
func (t *Target) closePod(name string) {
	p := t.pods[name]
	delete(t.pods, name)
	p.conn.Close()
	p.file.Close()
}

// readPod reads a pod's namespace.
func (t *Target) readPod(p *pod) error {
	links, err := p.conn.links()
	if err != nil {
		return err
	}
	p.links = indexNames(links)
	self := object.Namespace{Name: p.name, Damage: loopbackDown}
	var objects []reconciler.Object
	for _, l := range links {
		if l.index == loopback && l.Attrs().RawFlags&unix.IFF_UP != 0 {
			self.Damage = ""
		}
		if t.isManagedLink(l) {
			objects = append(objects, l.object(p.name, p.links))
		}
	}
	if c, ok := t.containers.namespaces[p.name]; ok && c.Inode != p.inode {
		self.Damage = "it belongs to an earlier container"
	}
	rest, err := t.readLayer3(p.conn, p.name, links)
	if err != nil {
		return err
	}
	objects = append(append(objects, self), rest...)
	if len(objects)+p.operations > maxPodObjects {
		return errors.New("it has too many addresses, or changes them all the time")
	}
	objects = t.hideContainerChanges(p, append(objects, t.readSysctls(p.name)...))
	p.group = &reconciler.Group{Name: "linux netns " + p.name, Objects: objects}
	return nil
}

// assumePod makes a pod whose namespace is unreadable match the desired state. A pod that
// changes its network all the time must not keep the others from being updated.
func (t *Target) assumePod(p *pod) {
	self := object.Namespace{Name: p.name}
	objects := []reconciler.Object{self}
	for _, o := range t.desired.Objects() {
		if podOf(o) == p.name && o != self {
			objects = append(objects, o)
		}
	}
	p.group = &reconciler.Group{Name: "linux netns " + p.name, Objects: objects}
}

// podOf returns the namespace of the pod that an object belongs to, or "".
func podOf(o reconciler.Object) (netns string) {
	for _, key := range append(o.Needs(), o.Key()) {
		switch key := key.(type) {
		case object.Namespace:
			netns = key.Name
		case object.Link:
			netns = cmp.Or(netns, key.Netns)
		}
	}
	return netns
}

// Unreadable returns the pods' namespaces that are left as they are, because they cannot
// be read, with the reasons.
func (t *Target) Unreadable() map[string]error {
	t.mu.Lock()
	defer t.mu.Unlock()
	out := map[string]error{}
	for name, p := range t.pods {
		if p.unreadable != nil {
			out[name] = p.unreadable
		}
	}
	return out
}

// addNamespace creates a pod's namespace, binds that of a container, or sets up loopback in an old one.
func (t *Target) addNamespace(name string) error {
	if c, ok := t.containers.namespaces[name]; ok {
		if _, err := t.adopt(name, c.Path); err != nil {
			return err
		}
	}
	if p := t.pods[name]; p != nil {
		return p.conn.LinkSetUp(&netlink.Device{LinkAttrs: netlink.LinkAttrs{Index: loopback}})
	}
	ns, err := newNetns()
	if err != nil {
		return err
	}
	defer ns.Close()
	if err := inNetnsFile(ns, disableDAD); err != nil {
		return err
	}
	return t.bindNamespace(name, ns)
}

// bindNamespace makes a namespace that of a pod.
func (t *Target) bindNamespace(name string, ns *os.File) error {
	inode, err := t.mounts.inode(name)
	if err == nil {
		if _, leftover := t.records.namespaces.Inodes[name]; inode != 0 || !leftover {
			return &reconciler.ConflictError{Conflict: t.namespaceConflict(boundNamespace{name, inode})}
		}
		// The file is left over from before a reboot.
		err = t.mounts.unbind(name)
	}
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	var st unix.Stat_t
	if err := unix.Fstat(int(ns.Fd()), &st); err != nil {
		return err
	}
	// Write the record first: a namespace without one would stay foreign.
	if err := t.records.putNamespace(name, st.Ino); err != nil {
		return err
	}
	made, err := t.mounts.share()
	if made {
		t.records.namespaces.Mounted = true
		err = errors.Join(err, t.records.saveNamespaces())
	}
	if err != nil {
		return err
	}
	if err := t.mounts.bind(ns, name); err != nil {
		return err
	}
	return t.openPod(name, st.Ino)
}

// disableDAD disables duplicate address detection for links created later. A
// pod that replaces another gets its addresses, including link-local ones. It
// would lose them for good if the old link still answered.
func disableDAD() error {
	for _, name := range []string{"all", "default"} { // the kernel uses the larger value
		err := writeSysctl("net/ipv6/conf/"+name+"/accept_dad", "0")
		if err != nil && !errors.Is(err, os.ErrNotExist) { // missing without IPv6
			return err
		}
	}
	return nil
}

// newNetns creates a network namespace with loopback up.
func newNetns() (*os.File, error) {
	var f *os.File
	err := OnThread(func() error {
		if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
			return fmt.Errorf("making a network namespace: %w", err)
		}
		c, err := newConn()
		if err != nil {
			return err
		}
		defer c.Close()
		if err := c.LinkSetUp(&netlink.Device{LinkAttrs: netlink.LinkAttrs{Index: loopback}}); err != nil {
			return fmt.Errorf("loopback: %w", err)
		}
		f, err = os.Open("/proc/thread-self/ns/net")
		return err
	})
	return f, err
}

// deleteNamespace removes a pod's namespace. Processes in it keep running
// without network; Orphans lists them. A missing namespace is success.
func (t *Target) deleteNamespace(name string) error {
	p := t.pods[name]
	if p == nil {
		return nil
	}
	if err := t.mounts.unbind(name); err != nil {
		return err
	}
	t.orphans[p.inode] = name
	t.closePod(name)
	delete(t.records.namespaces.Inodes, name)
	return t.records.saveNamespaces()
}
