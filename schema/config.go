// Package schema has the documents that configure a cluster, as Go types and as
// a JSON Schema. Package parser reads them.
package schema

import (
	"bytes"
	_ "embed"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

//go:embed poplin.schema.json
var schemaJSON []byte

// Schema returns the JSON Schema (draft 2020-12) of all documents.
func Schema() []byte { return bytes.Clone(schemaJSON) }

// Config is the documents of one valid tree. It must not be changed. A document
// whose file did not change is the same pointer in the next Config.
type Config struct {
	Cluster  *Cluster
	Nodes    []*Node          // sorted by name; if there are any, they are the only members of the cluster
	Subnets  []*Subnet        // sorted by name
	Pods     []*Pod           // sorted by namespace and name
	Services []*Service       // sorted by namespace and name
	Slices   []*EndpointSlice // sorted by namespace and name; includes Endpoints documents
	// Policies and Namespaces are sorted by namespace and name. They are empty unless PolicyMode is active.
	Policies   []*NetworkPolicy
	Namespaces []*Namespace
	// Ingresses are sorted by namespace and name, and include those of other classes. They are empty without Cluster.Ingress.Classes.
	Ingresses []*Ingress
	// Classless are those of the Ingresses whose class the Cluster lacks. It is empty if ignoreKinds names the kind.
	Classless []*Ingress `json:"-"`
	// Routes are the HTTP routes of the Cluster's ingress classes, sorted by class, host, path and match. No two agree in all four.
	Routes []*Route
	// Bypasses are the ways around the restrictions of Routes, including the intended ones.
	Bypasses []RouteBypass
	// Certificates are those that the routes need, sorted by class and name, without duplicates.
	Certificates []RouteCertificate
	// Secrets are those that Ingresses of the Cluster's classes name, sorted by namespace and name. An unusable one has no users.
	Secrets []*Secret
	// Projects are sorted by namespace and name.
	Projects []*Project
	// Expectations are sorted by namespace and name.
	Expectations []*Expectation `json:",omitempty"`
	// Unenforced is the number of NetworkPolicy documents that restrict nothing, because of Cluster.NetworkPolicy.
	// It is 0 if ignoreKinds names the kind.
	Unenforced int
	// UnknownKinds are the kinds of the group poplin that this release ignores, except those that ignoreKinds names.
	UnknownKinds []string
	// SkippedKinds are the kinds that were not read, because they make a tree invalid that another release has accepted.
	SkippedKinds []string
	// ListErrors are the errors because of which a ServiceList or PodList is ignored, each with its place.
	ListErrors []string
	// Unapplied are the warnings about documents that a kustomization adds, and about Services that are closed to all clients.
	Unapplied []string
	// Unsafe are the errors about what is open although the documents do not ask for that, such as a restriction without
	// effect. They are sorted by place, and their Object and Path stay the same while other documents change.
	// Nodes can run such documents, so that a revocation never waits for a correction.
	Unsafe Diagnostics
	// BarredPolicies name the policies and Namespaces that are not read because of their errors in Unsafe. They are sorted.
	BarredPolicies []string

	Counts

	PodsByNode map[string][]*Pod // nil: PodsOn searches Pods
}

// Node returns the Node document with a name, or nil.
func (c *Config) Node(name string) *Node {
	for _, n := range c.Nodes {
		if n.Meta.Name.Name == name {
			return n
		}
	}
	return nil
}

// Secret returns the Secret with a name, or nil.
func (c *Config) Secret(name Name) *Secret {
	i, found := slices.BinarySearchFunc(c.Secrets, name, func(s *Secret, name Name) int { return s.Meta.Name.Compare(name) })
	if !found {
		return nil
	}
	return c.Secrets[i]
}

// PodsOn returns the pods on a node, sorted by namespace and name.
func (c *Config) PodsOn(node string) []*Pod {
	if c.PodsByNode != nil {
		return c.PodsByNode[node]
	}
	return slices.DeleteFunc(slices.Clone(c.Pods), func(p *Pod) bool { return p.NodeName != node })
}

// Counts is the number of files and documents in a tree.
type Counts struct {
	Files     int            `json:"files"`
	Documents int            `json:"documents"`
	ByKind    map[string]int `json:"byKind"`
	Ignored   map[string]int `json:"ignored"`   // ignored documents by kind
	Automatic int            `json:"automatic"` // addresses and node ports that no document specifies
}

// File is one file of a tree.
type File struct {
	Path    string `json:"path"` // below the root, with slashes
	Content []byte `json:"content"`
}

// Name is the namespace and the name of a document.
type Name struct{ Namespace, Name string }

// String formats the name as NAMESPACE/NAME.
func (n Name) String() string { return n.Namespace + "/" + n.Name }

// Compare orders names by namespace, then name.
func (n Name) Compare(o Name) int {
	if n.Namespace != o.Namespace {
		return strings.Compare(n.Namespace, o.Namespace)
	}
	return strings.Compare(n.Name, o.Name)
}

// MarshalText formats the name like String, so that it can be a key of a JSON
// object.
func (n Name) MarshalText() ([]byte, error) { return []byte(n.String()), nil }

// UnmarshalText parses the name like ParseName.
func (n *Name) UnmarshalText(text []byte) error {
	parsed, err := ParseName(string(text))
	*n = parsed
	return err
}

// ParseName parses NAMESPACE/NAME, or NAME for the namespace default.
func ParseName(text string) (Name, error) {
	namespace, name, found := strings.Cut(text, "/")
	if !found {
		namespace, name = "default", text
	}
	if namespace == "" || name == "" || strings.Contains(name, "/") {
		return Name{}, fmt.Errorf("%q is not a name: NAMESPACE/NAME", text)
	}
	return Name{namespace, name}, nil
}

// Place is the place of a document, or of a part of one.
type Place struct {
	File   string // path below the root of the tree, with slashes
	Line   int    // from 1
	Column int    // from 1, in characters
}

// String formats the place as FILE:LINE. A container has no line: docker:NAME.
func (p Place) String() string {
	if p.Line == 0 {
		return p.File
	}
	return p.File + ":" + strconv.Itoa(p.Line)
}

// Group is the API group of Poplin's own kinds.
const Group = "poplin"

// AnnotationPrefix is the prefix of Poplin's own annotations.
const AnnotationPrefix = Group + "/"

// PushHostAnnotation of a Node has the login with which `poplin push` reaches its host. It lacks AnnotationPrefix,
// so that hosts of release 0.5.0 accept it.
const PushHostAnnotation = "push.poplin/host"

// Meta is the metadata of a document.
type Meta struct {
	Name        // Namespace is "default" if not specified, and "" for Cluster, Node, Subnet and Namespace
	Labels      map[string]string
	Annotations map[string]string // those that start with poplin/ or data.poplin/, and PushHostAnnotation
	Place       Place             // of the document's first key
}
