package parser

import (
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
	"sync"
	"unicode"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/internal/syntax"
	"github.com/poplin-net/poplin/schema/lists"
)

var projectKind = documentKind{
	apiVersion: "poplin/v1alpha1", name: "Project", namespaced: true, converter: projectConverter{}, wasForeign: true,
}

type projectConverter struct{}

func (projectConverter) convert(c *conversion, doc *document) {
	doc.standalone = c.project(c.root.Get("spec"))
}

// projectDraft is a Project whose nodes are not chosen yet.
type projectDraft struct {
	project      *schema.Project // has the nodes of the last tree
	nodeName     string
	nodeSelector map[string]string
}

func (*projectDraft) isDraft() {}

// These are compiled on demand, because their long repetitions would delay the start of every command.
var (
	composeProjectName = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`^[a-z0-9][-_a-z0-9]{0,126}$`) })
	composeWord        = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`^[._A-Za-z0-9][-._A-Za-z0-9]{0,252}$`) })
)

// project converts a Project.
func (c *conversion) project(spec *syntax.Node) *projectDraft {
	p := &schema.Project{
		Meta:        c.meta,
		Path:        c.pathBelow("/spec/path", spec.String("path"), "the directory of the documents", "write it like compose/shop"),
		Profiles:    c.composeWords("/spec/profiles", spec.Texts("profiles")),
		ComposeName: spec.String("composeName"),
		Pods:        c.composeWords("/spec/pods", spec.Texts("pods")),
		Jobs:        c.composeWords("/spec/jobs", spec.Texts("jobs")),
		Decrypt:     spec.Bool("decrypt", false),
		Secrets:     c.projectSecrets(spec),
	}

	for i, file := range spec.Texts("files") {
		at := syntax.Pointer("/spec/files").Item(i)
		p.Files = append(p.Files, c.pathBelow(at, file, "spec.path", "set spec.path to the common parent of the project's files"))
	}

	if !schema.IsDNSLabel(c.meta.Name.Name) {
		c.Refuse("/metadata/name", "the name of a Project cannot have a dot, because compose refuses it; use a hyphen")
	}
	if p.ComposeName != "" && !composeProjectName().MatchString(p.ComposeName) {
		c.Refuse("/spec/composeName", "%q must have 1 to 127 characters of a-z, 0-9, - and _, and start with a letter or digit", p.ComposeName)
	}

	draft := &projectDraft{project: p, nodeName: spec.String("nodeName"), nodeSelector: spec.Strings("nodeSelector")}
	switch {
	case draft.nodeName == "" && draft.nodeSelector == nil:
		c.Refuse("/spec", "a Project requires nodeName or nodeSelector; nodeSelector: {} chooses all Nodes")
	case draft.nodeName != "" && draft.nodeSelector != nil:
		c.Refuse("/spec/nodeSelector", "a Project cannot have both nodeName and nodeSelector; remove one")
	}

	return draft
}

// projectSecrets refuses nothing, because a node of release 0.5.0 accepts any text in these annotations.
func (c *conversion) projectSecrets(spec *syntax.Node) schema.ProjectSecrets {
	annotations := c.root.Get("metadata").Strings("annotations")
	known := []string{schema.PublicAnnotation, schema.HostFilesAnnotation, schema.KeepEncryptedAnnotation}

	for _, key := range lists.Without(slices.Sorted(maps.Keys(annotations)), known) {
		if strings.HasPrefix(key, "secrets.poplin/") || strings.HasPrefix(key, "secret.poplin/") {
			c.Warn(syntax.Pointer("/metadata/annotations").Field(key), "unknown annotation %q%s", key, DidYouMean(key, known))
		}
	}

	list := func(key string) []string {
		entries := strings.FieldsFunc(annotations[key], func(r rune) bool { return r == ',' || r == '\n' })
		return lists.Filter(lists.Map(entries, strings.TrimSpace), func(entry string) bool { return entry != "" })
	}
	return schema.ProjectSecrets{
		Public:          list(schema.PublicAnnotation),
		HostFiles:       lists.Map(list(schema.HostFilesAnnotation), path.Clean),
		KeepEncrypted:   lists.Map(list(schema.KeepEncryptedAnnotation), path.Clean),
		DecryptsNothing: !spec.Bool("decrypt", true),
	}
}

// pathBelow cleans a path, and refuses it unless it stays below a directory, which messages call parent.
func (c *conversion) pathBelow(at syntax.Pointer, written, parent, remedy string) string {
	clean := path.Clean(written)
	first, _, _ := strings.Cut(clean, "/")

	switch {
	case strings.ContainsFunc(written, unicode.IsControl) || strings.Contains(written, `\`):
		c.Refuse(at, "%q must not have backslashes or control characters", written)
	case first == "" || first == "." || first == "..":
		c.Refuse(at, "%q must be a relative path below %s; %s", written, parent, remedy)
	}

	return clean
}

// composeWords checks and returns the names of services or profiles. They become arguments of compose.
func (c *conversion) composeWords(at syntax.Pointer, names []string) []string {
	for i, name := range names {
		if !composeWord().MatchString(name) {
			c.Refuse(at.Item(i), "%q must have only letters, digits and - _ . and must not start with a hyphen", name)
		}
	}

	return names
}

// check chooses the nodes of the Projects, and puts these into the Config.
func (projectConverter) check(r *reporter, config *schema.Config, docs []*document) {
	type directory struct{ node, name string }
	owners := map[directory]*document{}
	var projects []*schema.Project

	for _, doc := range docs {
		draft := doc.standalone.(*projectDraft)
		if nodes := nodesOfProject(r, doc, config.Nodes); !slices.Equal(nodes, draft.project.Nodes) {
			moved := *draft.project
			moved.Nodes = nodes
			draft.project = &moved
		}
		p := draft.project
		projects = append(projects, p)

		if len(owners)+len(p.Nodes) > maxSelected {
			r.refuse(doc, "/spec/nodeSelector", "the nodeSelectors of all Projects match more than %d nodes; select fewer", maxSelected)
			return
		}

		name := p.NameOnHost()
		for _, node := range p.Nodes {
			if first := owners[directory{node, name}]; first != nil {
				r.refuse(doc, "/spec/composeName",
					"the compose name %s is already used on %s by %s at %s; give the newer one another composeName",
					name, node, first.object(), first.meta.Place)
				break
			}
			owners[directory{node, name}] = doc
		}

		if len(p.Pods) > 0 && !slices.Contains(config.Cluster.RuntimePods, schema.Docker) {
			r.warn(doc, "/spec/pods", "the project is not deployed, because Docker's containers cannot be pods; "+
				"add docker to spec.runtimePods of the Cluster")
		}
	}

	if !slices.Equal(config.Projects, projects) {
		config.Projects = projects
	}
}

// nodesOfProject returns the sorted names of the nodes that run a Project. A Project without a node is no error,
// because that would hold back the commit that revokes its Node.
func nodesOfProject(r *reporter, doc *document, nodes []*schema.Node) []string {
	draft := doc.standalone.(*projectDraft)
	if draft.nodeName != "" {
		return namedNodeOfProject(r, doc, draft.nodeName, nodes)
	}

	var names []string
	for _, n := range nodes {
		if !n.External && selects(draft.nodeSelector, n.Labels) {
			names = append(names, n.Name.Name)
		}
	}

	switch {
	case len(nodes) == 0:
		r.warn(doc, "/spec/nodeSelector", "nodeSelector matches no Node, so no host runs the project; add Node documents, or use nodeName")
	case len(names) == 0:
		r.warn(doc, "/spec/nodeSelector", "nodeSelector %s matches no Node with a daemon, so no host runs the project",
			schema.SelectorText(draft.nodeSelector))
	}

	return names
}

func namedNodeOfProject(r *reporter, doc *document, name string, nodes []*schema.Node) []string {
	switch n := lists.Search(nodes, schema.Name{Name: name}); {
	case n == nil && len(nodes) > 0:
		var known []string
		for _, other := range nodes {
			known = append(known, other.Name.Name)
		}
		r.warn(doc, "/spec/nodeName", "Node %s does not exist, so no host runs the project%s", name, DidYouMean(name, known))
	case n != nil && n.External:
		r.warn(doc, "/spec/nodeName", "node %s is external, so no host runs the project", name)
	default:
		return []string{name}
	}

	return nil
}
