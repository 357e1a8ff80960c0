package compose

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/internal/places"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
	"github.com/poplin-net/poplin/schema/parser"
)

// Finding is a diagnostic about the data of a Project.
type Finding struct {
	schema.Diagnostic

	Project *schema.Project
	// Nodes are those that the finding concerns.
	Nodes []string
}

// CheckData finds the places that two containers would write by accident, and mistakes in the annotations about data.
// Hosts refuse the next change of a Project with an error.
func CheckData(projects []*schema.Project, read ReadFile) (findings []Finding) {
	layouts := lists.Map(projects, func(p *schema.Project) Layout { return ReadLayout(p, read) })

	for i, p := range projects {
		c := &dataChecker{projectChecker: newProjectChecker(p, nil), layout: layouts[i]}
		c.checkAnnotations()
		c.checkStartFirst()
		for _, d := range c.found {
			findings = append(findings, Finding{Diagnostic: d, Project: p, Nodes: p.Nodes})
		}

		findings = append(findings, c.findContested(projects, layouts)...)
	}
	return findings
}

type dataChecker struct {
	*projectChecker
	layout Layout
}

// refuseAt reports an error. If the files of a host may avoid the error, it only warns.
func (c *dataChecker) refuseAt(o origin, fault, remedy string) {
	at := c.place(o.File, o.Node)
	if !o.isGuess {
		c.refuse(at, "%s; %s", fault, remedy)
		return
	}

	at.Advisory = true
	c.warn(at, "%s, unless the host's variables or files change that; %s", fault, remedy)
}

func (c *dataChecker) checkStartFirst() {
	const remedy = "remove start-first, make the mount read-only (:ro), or, if two containers can safely share these files, " +
		"give the service the label " + places.SharedLabel + `: "true"`

	for _, service := range slices.Sorted(maps.Keys(c.layout.overlapping)) {
		order := c.layout.overlapping[service]

		m, isFound := places.Layout{Mounts: c.layout.certainMounts()}.Writable(service)
		if !isFound {
			m, isFound = c.layout.Writable(service)
			order.isGuess = true
		}

		if isFound {
			fault := fmt.Sprintf("with start-first, two containers of service %s write %s at the same time", service, m.Place)
			c.refuseAt(order, fault, remedy)
		}
	}
}

// certainMounts returns the mounts that every host has.
func (l Layout) certainMounts() []places.Mount {
	return lists.Filter(l.Mounts, func(m places.Mount) bool { return !l.origins[m].isGuess })
}

// likelyMounts returns the mounts whose places have known names, if only by the defaults of variables.
func (l Layout) likelyMounts() []places.Mount {
	return lists.Filter(l.Mounts, func(m places.Mount) bool { return !strings.Contains(m.Volume+string(m.Place)+m.Subpath, "${") })
}

// findContested returns at most one finding: a volume that the Project and another one write on the same host.
func (c *dataChecker) findContested(projects []*schema.Project, layouts []Layout) []Finding {
	for _, isGuess := range []bool{false, true} {
		mountsOf := Layout.certainMounts
		if isGuess {
			mountsOf = Layout.likelyMounts
		}
		own := mountsOf(c.layout)

		for i, other := range projects {
			nodes := lists.Filter(c.project.Nodes, func(node string) bool { return slices.Contains(other.Nodes, node) })
			if other == c.project || len(nodes) == 0 {
				continue
			}

			if m, isFound := places.Contested(own, mountsOf(layouts[i])); isFound {
				fault := fmt.Sprintf("service %s writes %s, and so does Project %s on %s",
					m.Service, m.Place, other.Meta.Name, record.JoinNames(nodes))
				c.refuseAt(origin{Value: c.layout.origins[m].Value, isGuess: isGuess}, fault, contestedRemedy(m))
				return []Finding{{Diagnostic: c.found[len(c.found)-1], Project: c.project, Nodes: nodes}}
			}
		}
	}
	return nil
}

func contestedRemedy(m places.Mount) string {
	field := "name"
	if m.Place.Kind() == places.Path {
		field = "name and device"
	}
	return "give the volume of the newer Project another " + field + ", or declare it with `external: true` there to share it on purpose"
}

func (c *dataChecker) checkAnnotations() {
	known := []string{places.LeaveBehind, places.SkipExport}
	prefix, _ := path.Split(places.LeaveBehind)
	at := c.field("metadata.annotations")

	for _, key := range slices.Sorted(maps.Keys(c.project.Meta.Annotations)) {
		if strings.HasPrefix(key, prefix) && !slices.Contains(known, key) {
			hint := parser.DidYouMean(key, known)
			if hint == "" {
				hint = "; use " + strings.Join(known, " or ")
			}
			c.warn(at, "the annotation %.80q is unknown, and has no effect%s", key, hint)
		}
	}

	for _, key := range known {
		for _, place := range places.ListOf(c.project, key) {
			c.checkPlace(key, place)
		}
	}
}

func (c *dataChecker) checkPlace(annotation string, place places.Place) {
	at := c.field("metadata.annotations")

	switch name := place.Name(); {
	case !place.IsValid():
		kinds := lists.Map(places.Kinds, func(k places.Kind) string { return string(k) })
		c.warn(at, "%.80q in %s is not a place; write KIND:NAME, with one of the kinds %s", place, annotation, strings.Join(kinds, ", "))
	case place.Kind() == places.Path && (!path.IsAbs(name) || path.Clean(name) != name):
		c.warn(at, "%.80q in %s matches no place; write the path as hosts name it, such as path:/srv/poplin/%s/data",
			place, annotation, c.project.NameOnHost())
	case annotation == places.LeaveBehind && place.Kind() == places.Node && slices.Contains(c.project.Nodes, name):
		// A host that is down cannot tell that the entry is spent.
		at.Advisory = true // a host that was installed again needs the entry
		c.warn(at, "%s names %s, which the project uses now, so its data would be given up unasked if that host fails; "+
			"remove the entry after the deployment", annotation, place)
	}
}
