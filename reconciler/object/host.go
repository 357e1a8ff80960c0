package object

import (
	"crypto/sha256"
	"fmt"
	"strings"

	"github.com/poplin-net/poplin/reconciler"
)

// Namespace is the network namespace of a pod, mounted at /run/netns/Name. Its
// loopback link is up.
type Namespace struct {
	Name string // see NamespaceName
	// Damage says what is wrong with the namespace, such as loopback being down.
	// It is empty in every desired state. It is repaired in place.
	Damage string
}

// NamespaceName returns the file name of a pod's network namespace in /run/netns.
// Neither argument can contain an underscore (both are DNS names), so names are
// unique.
func NamespaceName(namespace, pod string) string { return namespace + "_" + pod }

func (n Namespace) Kind() reconciler.Kind   { return reconciler.KindNamespace }
func (n Namespace) Key() reconciler.Key     { return Namespace{Name: n.Name} }
func (n Namespace) Needs() []reconciler.Key { return nil }

func (n Namespace) String() string {
	if n.Damage != "" {
		return "netns " + n.Name + " damaged: " + n.Damage
	}
	return "netns " + n.Name
}

// Sysctl is a kernel parameter below /proc/sys and the value that poplin needs. For some
// parameters the value is a minimum; see IsMinimum.
type Sysctl struct {
	Netns string // "" for the host
	Link  string // the link that the parameter belongs to, if any
	Name  string // path below /proc/sys: net/ipv4/ip_forward
	Value string
}

func (s Sysctl) Kind() reconciler.Kind { return reconciler.KindSysctl }
func (s Sysctl) Key() reconciler.Key   { return Sysctl{Netns: s.Netns, Name: s.Name} }

func (s Sysctl) Needs() []reconciler.Key {
	if s.Link != "" {
		return []reconciler.Key{Link{Netns: s.Netns, Name: s.Link}}
	}
	if s.Netns != "" {
		return []reconciler.Key{Namespace{Name: s.Netns}}
	}
	return nil
}

func (s Sysctl) String() string {
	text := "sysctl " + inNetns(s.Netns) + s.Name
	if s.Value != "" {
		text += "=" + s.Value
	}
	return text + flag("or more", s.Value != "" && s.IsMinimum()) + option("dev", s.Link)
}

// IsMinimum reports whether a higher value is as good as Value. That is true for the sizes of the
// host's neighbour and conntrack tables, and for its conntrack timeouts.
func (s Sysctl) IsMinimum() bool {
	conntrack, isConntrack := strings.CutPrefix(s.Name, "net/netfilter/nf_conntrack_")
	isLimit := isConntrack && (conntrack == "max" || conntrack == "buckets" || strings.Contains(conntrack, "_timeout"))

	return s.Netns == "" && (isLimit || strings.Contains(s.Name, "/neigh/default/gc_thresh"))
}

// Conntrack says which settings of connection tracking poplin can change on a host. It is an
// input of the desired state. No setting exists before the kernel has loaded nf_conntrack.
type Conntrack struct {
	// Tunable says that the settings of the host's network namespace are writable.
	Tunable bool
	// Resizable says that the size of the table is writable. All network namespaces share
	// the table, and only the initial one may resize it.
	Resizable bool
	// Timestamps says that the kernel can be made to record when each connection began.
	Timestamps bool `json:",omitempty"`
	// CPUs is the number of processors, if Resizable is set.
	CPUs int
}

// File is a file that poplin writes as a whole. Missing parent directories are
// created, and removed with the last file below them.
//
// Content is part of the object, so that two objects are equal if and only if
// the files are; the text form shows its digest. It starts with FileMark, which
// distinguishes poplin's files from others. The format must therefore allow comments
// that start with #.
type File struct {
	Path    string // absolute, clean
	Mode    uint32 // permission bits
	Content string
}

// FileMark returns the first line of a file that poplin owns, with its newline.
// name says what the file is for.
func FileMark(cluster, name string) string { return "# poplin " + cluster + "/" + name + "\n" }

func (f File) Kind() reconciler.Kind   { return reconciler.KindFile }
func (f File) Key() reconciler.Key     { return File{Path: f.Path} }
func (f File) Needs() []reconciler.Key { return nil }

func (f File) String() string {
	if f == f.Key() {
		return "file " + f.Path
	}
	sum := sha256.Sum256([]byte(f.Content))
	return fmt.Sprintf("file %s mode %04o sha256 %x", f.Path, f.Mode, sum[:6])
}
