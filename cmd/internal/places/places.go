// Package places names the places in which projects keep data, and has the rules that protect them. It is pure.
//
// `poplin plan` and `poplin validate` apply the rules to compose files. A host applies the same rules to its containers, and also
// knows which places have data; see package inventory of poplin-deploy.
package places

import (
	"slices"
	"strconv"
	"strings"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// The annotations of a Project. Each has a List. They lack the prefix poplin/, so that hosts of release 0.5.0 accept them.
const (
	// LeaveBehind names the places without whose data the project may start.
	LeaveBehind = "data.poplin/leave-behind"
	// SkipExport names the places that an export may lack.
	SkipExport = "data.poplin/skip-export"
)

// SharedLabel is the label with which a service allows start-first despite a writable mount. Its value is "true".
const SharedLabel = "net.poplin.shared-data"

// Place is a place for data as messages print it and annotations name it: a Kind, a colon and a name.
type Place string

// Kind is the first part of a Place.
type Kind string

// The kinds, each with an example of a name.
const (
	Volume    Kind = "volume"    // shop_db, the name in Docker
	Path      Kind = "path"      // /srv/poplin/shop/data
	Anonymous Kind = "anonymous" // shop/db:/var/lib/mysql, which has the project, the service and the path in the container
	Container Kind = "container" // db, the service whose containers have files outside of their mounts
	Project   Kind = "project"   // shop, a former name in Docker with all its places
	Node      Kind = "node"      // alpha, with all places of the project on it
)

// Kinds lists all kinds.
var Kinds = []Kind{Volume, Path, Anonymous, Container, Project, Node}

// Named returns the place of this kind with a name.
func (k Kind) Named(name string) Place { return Place(string(k) + ":" + name) }

// AnonymousAt returns the place of an anonymous volume. Docker's name for it would tell a reader nothing.
func AnonymousAt(project, service, target string) Place {
	return Anonymous.Named(project + "/" + service + ":" + target)
}

// Kind returns the part before the colon.
func (p Place) Kind() Kind {
	kind, _, _ := strings.Cut(string(p), ":")
	return Kind(kind)
}

// Name returns the part after the colon.
func (p Place) Name() string {
	_, name, _ := strings.Cut(string(p), ":")
	return name
}

// IsValid reports whether a place has a known kind and a name.
func (p Place) IsValid() bool { return slices.Contains(Kinds, p.Kind()) && p.Name() != "" }

// List is the value of an annotation. Commas or line breaks separate its places, and %2C stands for a comma in a name.
type List []Place

// ListOf returns the places in an annotation of a Project.
func ListOf(p *schema.Project, annotation string) List { return Parse(p.Meta.Annotations[annotation]) }

// GiveUp returns the words of a remedy that lets a Project start without the data of more places.
func GiveUp(p *schema.Project, added ...Place) string {
	return ListOf(p, LeaveBehind).GiveUp(p.Meta.Name, added...)
}

// GiveUp is like the function GiveUp, for a Project whose annotation LeaveBehind has this list. An entry that is there already has not
// counted, because the version that has the data was deployed with it.
func (l List) GiveUp(project schema.Name, added ...Place) string {
	if spent := lists.First(added, l.Has); spent != "" {
		return "run `poplin project start " + strings.TrimPrefix(project.String(), "default/") + " --force`; the entry " + string(spent) +
			" in " + LeaveBehind + " has counted only for an earlier deployment"
	}
	return l.Annotate(LeaveBehind, added...)
}

// Parse returns the places in a text. It does not check them, because a wrong one matches no place.
func Parse(text string) (list List) {
	for word := range strings.FieldsFuncSeq(text, func(r rune) bool { return r == ',' || r == '\n' }) {
		if word = strings.TrimSpace(word); word != "" {
			list = append(list, Place(strings.ReplaceAll(word, "%2C", ",")))
		}
	}
	return list
}

// Has reports whether the list names a place.
func (l List) Has(p Place) bool { return slices.Contains(l, p) }

// String returns the list as an annotation has it.
func (l List) String() string {
	var words []string
	for _, p := range l {
		words = append(words, strings.ReplaceAll(string(p), ",", "%2C"))
	}
	return strings.Join(words, ", ")
}

// Annotate returns the words of a remedy that adds places to an annotation that has this list. They quote the whole new value,
// because users replace the line.
func (l List) Annotate(annotation string, added ...Place) string {
	all := List(lists.AppendNew(slices.Clone(l), added...))
	return "give the Project the annotation `" + annotation + ": " + strconv.Quote(all.String()) + "`"
}
