package ingress

import (
	"cmp"
	"fmt"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/internal/conform"
	"github.com/poplin-net/poplin/schema/internal/syntax"
	"github.com/poplin-net/poplin/schema/lists"
)

// Tree has the Ingresses of a tree, and what their routes depend on.
type Tree struct {
	Cluster   *schema.Cluster
	Ingresses []*Document // sorted by name; a name may be there twice
	Services  Services
	HasPod    PodFinder
	// UnusableSecrets has the reason for each of NamedSecrets that is in the tree, but gives no users.
	UnusableSecrets map[schema.Name]string
	// IgnoresOtherClasses turns off the warnings about Ingresses whose class the Cluster lacks.
	IgnoresOtherClasses bool
}

// Result is what the Ingresses of a tree amount to.
type Result struct {
	// These are for the fields of schema.Config with the same names.
	Ingresses    []*schema.Ingress
	Classless    []*schema.Ingress
	Routes       []*schema.Route
	Certificates []schema.RouteCertificate
	Bypasses     []schema.RouteBypass

	// Backends has the names of the Services that the routes depend on, including those that do not exist.
	Backends map[schema.Name]bool
	// Mistakes are those that Read has found in the Ingresses of the Cluster's classes.
	Mistakes schema.Diagnostics
	Warnings []Warning
}

// Warning is a finding of a rule across documents. The caller finds its line, because a Document does not keep its text.
type Warning struct {
	conform.Finding
	Ingress  *Document // nil: the warning is about the Cluster
	IsUnsafe bool      // the finding is for schema.Config.Unsafe
}

// warnings collects the findings of rules across documents.
type warnings []Warning

func (w *warnings) warn(doc *Document, at syntax.Pointer, format string, args ...any) {
	*w = append(*w, Warning{Finding: conform.Finding{At: at, Message: fmt.Sprintf(format, args...)}, Ingress: doc})
}

// flagUnsafe is diagnose.Findings.FlagUnsafe for a rule across documents. doc is nil for the Cluster.
func (w *warnings) flagUnsafe(doc *Document, at syntax.Pointer, format string, args ...any) {
	w.warn(doc, at, format, args...)
	(*w)[len(*w)-1].IsUnsafe = true
}

func (w *warnings) warnOfCluster(at syntax.Pointer, format string, args ...any) {
	w.warn(nil, at, format, args...)
}

// resolver compares the routes of all Ingresses with their classes and with each other.
type resolver struct {
	warnings
	settings        *schema.IngressSettings
	backends        *backendFinder
	hasPod          PodFinder
	unusableSecrets map[schema.Name]string
}

// Resolve returns the routes and certificates of a tree, and warns of those that are not served.
func Resolve(tree Tree) Result {
	c := &resolver{
		settings:        &tree.Cluster.Ingress,
		backends:        &backendFinder{services: tree.Services, domain: tree.Cluster.DNS.Domain, needed: map[schema.Name]bool{}},
		hasPod:          tree.HasPod,
		unusableSecrets: tree.UnusableSecrets,
	}
	out := Result{Ingresses: firstOfEachName(tree.Ingresses)}

	served, others := c.servedIngresses(tree.Ingresses)
	for _, doc := range served {
		out.Mistakes = append(out.Mistakes, doc.diagnostics...)
	}
	if !tree.IgnoresOtherClasses {
		c.warnOfOtherClasses(others)
		isClassless := func(in *schema.Ingress) bool { return others[cmp.Or(in.Class, defaultClass(c.settings))] != nil }
		out.Classless = lists.Filter(out.Ingresses, isClassless)
	}

	out.Certificates = c.certificatesOf(served)
	winners := c.winners(c.candidates(served, out.Certificates))
	c.followTargets(winners)
	out.Routes = lists.Map(winners, func(x candidate) *schema.Route { return x.route })
	out.Bypasses = c.checkBypasses(out.Routes, winners)

	out.Backends = c.backends.needed
	out.Warnings = c.warnings

	return out
}
