package round_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/netip"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"
	"golang.org/x/tools/txtar"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/parser"
	"github.com/poplin-net/poplin/schema/source"
)

// absent stands for a field that is left out.
type absent struct{}

// TestEveryPosition puts null, empty values and wrong types into every position of valid
// documents, including the fields of the schema that they leave out. The tree must be
// refused with a reason, or be planned; an Ingress is no such reason. A null field means the same as an
// absent one, and a null label or annotation of an Ingress the same as an empty one.
func TestEveryPosition(t *testing.T) {
	t.Parallel()
	var root map[string]any
	if err := json.Unmarshal(schema.Schema(), &root); err != nil {
		t.Fatal(err)
	}
	definitions := root["$defs"].(map[string]any)

	random := rand.New(rand.NewPCG(1, 2))
	wrong := []any{0, -1, 1.5, 1 << 40, true, "x", []any{nil}, []any{[]any{}}, map[string]any{"x": nil}}
	isLabel := regexp.MustCompile(`/(metadata/labels|spec/selector|spec/nodeSelector)/|^Ingress.*/metadata/annotations/`)
	// An element cannot be absent. The kind null is a foreign one, as in release 0.1.0.
	// So is a Project with the apiVersion null, as in release 0.3.0.
	notComparable := regexp.MustCompile(`\[\]$|^[^/]*/kind$|^Project[^/]*/apiVersion$`)
	// Without one of these fields, an entry of the firewall opens more. So null is refused, and does not count as absent.
	mustHaveValue := regexp.MustCompile(`/firewall/allow\[\]/[a-z]+$`)
	seen := map[string]bool{}

	for _, tree := range validTrees(t) {
		m := newMutator(t, tree)
		m.outcome(0)
		readsIngresses := m.parser.Counts().ByKind["Ingress"] > 0

		for i, document := range tree {
			kind, _ := document["kind"].(string)
			spec, _ := document["spec"].(map[string]any)

			if kind == "Ingress" && !readsIngresses { // another tree has these positions
				continue
			}

			// Some fields are read only for one type of Service.
			eachPosition(definitions, definitions[kind], document, fmt.Sprint(kind, spec["type"]), func(path string, set func(any)) {
				if seen[path] {
					return
				}
				seen[path] = true
				try := func(value any) string { set(value); return m.outcome(i) }

				for _, value := range []any{"", []any{}, map[string]any{}, wrong[random.IntN(len(wrong))], wrong[random.IntN(len(wrong))]} {
					if try(value) == "refused" && kind == "Ingress" && !strings.HasSuffix(path, "/kind") {
						t.Errorf("%s: %#v rejects the tree", path, value)
					}
				}

				var same any = absent{}
				if isLabel.MatchString(path) {
					same = ""
				}
				switch got := try(nil); {
				case mustHaveValue.MatchString(path):
					if got != "refused" {
						t.Errorf("%s: null is accepted", path)
					}
				case !notComparable.MatchString(path) && got != try(same):
					t.Errorf("%s: null differs from %#v", path, same)
				}
			})
			m.encode(i)
		}
	}

	t.Logf("%d positions", len(seen))
	if !seen["ServiceLoadBalancer/metadata/annotations/metallb.io/loadBalancerIPs"] || !seen["Ingress<nil>/spec/tls[]/hosts"] ||
		len(seen) < 500 {
		t.Error("positions are missing")
	}
}

// eachPosition calls visit for every field and element below value, and restores it afterwards.
func eachPosition(definitions map[string]any, definition, value any, path string, visit func(path string, set func(any))) {
	rules, _ := definition.(map[string]any)
	if ref, ok := rules["$ref"].(string); ok {
		rules, _ = definitions[filepath.Base(ref)].(map[string]any)
	}
	if rules == nil {
		return
	}

	switch v := value.(type) {
	case []any:
		for i, old := range v {
			eachPosition(definitions, rules["items"], old, path+"[]", visit)
			visit(path+"[]", func(x any) { v[i] = x })
			v[i] = old
		}
	case map[string]any:
		properties, _ := rules["properties"].(map[string]any)
		fields := map[string]any{}
		for name := range properties {
			fields[name] = absent{}
		}
		maps.Copy(fields, v)

		for _, name := range slices.Sorted(maps.Keys(fields)) {
			set := func(x any) {
				if v[name] = x; x == (absent{}) {
					delete(v, name)
				}
			}
			if v[name] == nil {
				set(map[string]any{}) // to reach the fields below
			}
			eachPosition(definitions, properties[name], v[name], path+"/"+name, visit)
			visit(path+"/"+name, set)
			set(fields[name])
		}
	}
}

// validTrees returns the documents of the examples and of the valid golden cases, the small trees first.
func validTrees(t *testing.T) (trees [][]map[string]any) {
	var all [][]schema.File
	cases, _ := filepath.Glob("../../../../schema/parser/testdata/*.txtar")
	for _, path := range cases {
		all = append(all, readParserCase(t, path))
	}
	examples, _ := filepath.Glob("../../../../examples/*")
	for _, path := range examples {
		tree, err := source.Read(path)
		if err != nil && filepath.Base(path) != "cloud-init" { // it has no documents
			t.Fatal(err)
		}
		all = append(all, tree.Files)
	}

	for _, files := range all {
		var tree []map[string]any
		for _, f := range files {
			for decoder := yaml.NewDecoder(bytes.NewReader(f.Content)); ; {
				var document map[string]any
				if decoder.Decode(&document) != nil {
					break
				}
				tree = append(tree, document)
			}
		}
		if len(tree) > 0 && newMutator(t, tree).outcome(0) != "refused" {
			trees = append(trees, tree)
		}
	}

	slices.SortStableFunc(trees, func(a, b []map[string]any) int { return len(a) - len(b) })
	return trees
}

// readParserCase returns the documents of a golden case of the parser. A case without a Cluster gets one,
// unless it has the file no-cluster.
func readParserCase(t *testing.T, path string) []schema.File {
	const cluster = `{apiVersion: poplin/v1alpha1, kind: Cluster, metadata: {name: test},
  spec: {podCIDRs: [10.244.0.0/16], serviceCIDRs: [10.96.0.0/16], overlay: {backend: udp}}}`

	archive, err := txtar.ParseFile(path)
	if err != nil {
		t.Fatal(err)
	}

	files := []schema.File{{Path: "cluster.yaml", Content: []byte(cluster)}}
	for _, f := range archive.Files {
		switch f.Name {
		case "no-cluster":
			files = files[1:]
		case "cluster.yaml":
			files[0].Content = f.Data
		case "diagnostics", "missing", "routes": // the expected output
		default:
			files = append(files, schema.File{Path: f.Name, Content: f.Data})
		}
	}
	return files
}

// mutator parses a tree with one file for each document.
type mutator struct {
	t      *testing.T
	tree   []map[string]any
	files  []schema.File
	parser *parser.Parser
}

func newMutator(t *testing.T, tree []map[string]any) *mutator {
	m := &mutator{t, tree, make([]schema.File, len(tree)), parser.New()}
	for i := range tree {
		m.encode(i)
	}
	return m
}

func (m *mutator) encode(i int) {
	text, _ := json.Marshal(m.tree[i]) // a document that is not JSON becomes an empty file
	m.files[i] = schema.File{Path: fmt.Sprintf("%03d.%s", i, []string{"yaml", "json"}[i%2]), Content: text}
}

var columns = regexp.MustCompile(`"[cC]olumn":\d+`)

// outcome parses and plans the tree after a change of one document. It returns the Config as text.
func (m *mutator) outcome(changed int) string {
	m.encode(changed)
	config, diagnostics := m.parser.Parse(m.files)
	for _, d := range diagnostics {
		if d.Message == "" || strings.Contains(d.Message, "internal error") {
			m.t.Errorf("%s: %q", m.files[changed].Content, d.Message)
		}
	}
	if config == nil {
		return "refused"
	}

	underlay := compile.Underlay{Link: "eth0", MTU: 1500, Addresses: []netip.Addr{netip.MustParseAddr("192.0.2.1")}}
	host := compile.Host{Node: "node-1", Underlay: underlay}
	result := round.Compute(round.Inputs{Host: host, Revision: &revision.Revision{Config: config}}, compile.New())
	if err := result.State.Check(); err != nil {
		m.t.Errorf("%s: %v", m.files[changed].Content, err)
	}

	text, err := json.Marshal(config)
	if err != nil {
		m.t.Fatal(err)
	}
	return columns.ReplaceAllString(string(text), "")
}
