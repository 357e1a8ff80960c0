package compat

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/tools/txtar"

	"github.com/poplin-net/poplin/overlay/ledger"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/parser"
	"github.com/poplin-net/poplin/schema/source"
)

// values returns the scalars of a JSON text and the lengths of its arrays, by path.
func values(t *testing.T, text []byte) map[string]string {
	var root any
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	must(t, decoder.Decode(&root))

	out := map[string]string{}
	var walk func(string, any)
	walk = func(path string, value any) {
		switch v := value.(type) {
		case nil:
		case map[string]any:
			for key, x := range v {
				walk(path+"."+key, x)
			}
		case []any:
			out[path] = fmt.Sprint(len(v), " elements")
			for i, x := range v {
				walk(fmt.Sprintf("%s[%d]", path, i), x)
			}
		default:
			out[path] = fmt.Sprint(v)
		}
	}
	walk("", root)
	return out
}

// keepsValues checks that a JSON text has all values of a saved one.
func keepsValues(t *testing.T, what string, saved, now []byte) {
	t.Helper()
	got := values(t, now)
	for path, want := range values(t, saved) {
		if got[path] != want {
			t.Errorf("%s: %s is %q, and was %q", what, path, got[path], want)
		}
	}
}

// TestCompatibleDocuments checks that trees stay valid and keep their meaning, which includes
// defaults and automatic addresses. In the fixture, the file NAME.config ends each tree.
func TestCompatibleDocuments(t *testing.T) {
	Each(t, "documents.txtar", func() []byte { return validTrees(t) }, func(t *testing.T, saved []byte) {
		var files []schema.File
		for _, f := range txtar.Parse(saved).Files {
			if !strings.HasSuffix(f.Name, ".config") {
				files = append(files, schema.File{Path: f.Name, Content: f.Data})
				continue
			}

			config, diagnostics := configOf(t, files)
			if config == nil {
				t.Fatalf("%s: %v", f.Name, diagnostics)
			}
			keepsValues(t, f.Name, f.Data, config)
			files = nil
		}
	})
}

func configOf(t *testing.T, files []schema.File) ([]byte, schema.Diagnostics) {
	c, diagnostics := parser.New().Parse(files)
	if c == nil {
		return nil, diagnostics
	}

	text, err := json.Marshal(map[string]any{
		"cluster": c.Cluster, "nodes": c.Nodes, "subnets": c.Subnets, "pods": c.Pods, "services": c.Services, "slices": c.Slices,
	})
	must(t, err)
	return text, nil
}

// validTrees returns the fixture for the trees of the examples and of the lab.
func validTrees(t *testing.T) []byte {
	var out txtar.Archive
	for _, pattern := range []string{"examples/*", "cmd/poplin/testdata/trees/*", "cmd/poplin/testdata/lab/*.txtar"} {
		paths, _ := filepath.Glob(filepath.Join(Root(t), pattern))
		for _, path := range paths {
			tree, _ := source.Read(path)
			if script, err := txtar.ParseFile(path); err == nil {
				for _, f := range script.Files {
					if name, found := strings.CutPrefix(f.Name, "tree/"); found {
						tree.Files = append(tree.Files, schema.File{Path: name, Content: f.Data})
					}
				}
			}

			if config, _ := configOf(t, tree.Files); config != nil && hasNewField(out, tree.Files) {
				for _, f := range tree.Files {
					out.Files = append(out.Files, txtar.File{Name: f.Path, Data: f.Content})
				}
				out.Files = append(out.Files, txtar.File{Name: filepath.Base(path) + ".config", Data: config})
			}
		}
	}
	return txtar.Format(&out)
}

// hasNewField reports whether files have the name of a field that the archive lacks.
func hasNewField(archive txtar.Archive, files []schema.File) bool {
	have := txtar.Format(&archive)
	return slices.ContainsFunc(files, func(f schema.File) bool {
		return slices.ContainsFunc(bytes.Fields(f.Content), func(word []byte) bool {
			return bytes.HasSuffix(word, []byte(":")) && !bytes.Contains(have, bytes.TrimLeft(word, "[{"))
		})
	})
}

// fieldSchema is the part of a JSON Schema on which documents rely.
type fieldSchema struct {
	Ref         string                 `json:"$ref"`
	Class       string                 `json:"x-class"`
	Definitions map[string]fieldSchema `json:"$defs"`
	Properties  map[string]fieldSchema
	Items       *fieldSchema
	Required    []string
	Enum        []any
	Default     any
}

// TestCompatibleFields covers the fields that no saved tree uses.
func TestCompatibleFields(t *testing.T) {
	var root fieldSchema
	must(t, json.Unmarshal(schema.Schema(), &root))

	var lines []string
	var walk func(string, fieldSchema)
	walk = func(path string, s fieldSchema) {
		if s.Ref != "" {
			walk(path, root.Definitions[filepath.Base(s.Ref)])
		}
		if s.Items != nil {
			walk(path+"[]", *s.Items)
		}
		if s.Default != nil {
			lines = append(lines, fmt.Sprintf("%s default %v", path, s.Default))
		}
		for _, value := range s.Enum {
			lines = append(lines, fmt.Sprintf("%s value %#v", path, value))
		}

		for name, field := range s.Properties {
			if field.Class == "refused" {
				continue
			}
			lines = append(lines, path+"."+name)
			if !slices.Contains(s.Required, name) {
				lines = append(lines, path+"."+name+" optional")
			}
			walk(path+"."+name, field)
		}
	}

	for name, s := range root.Definitions {
		if _, isKind := s.Properties["apiVersion"]; isKind {
			walk(name, s)
		}
	}
	Keeps(t, "fields.txt", lines)
}

// TestCompatibleGossip checks that this build accepts the messages of each release, and sends
// them in a form that the release reads. A line has the first two bytes in hexadecimal, then the rest.
func TestCompatibleGossip(t *testing.T) {
	Each(t, "gossip.txt", everyMessage, func(t *testing.T, saved []byte) {
		for line := range bytes.Lines(saved) {
			var header, body []byte
			_, err := fmt.Sscanf(string(line), "%x %s", &header, &body)
			must(t, err)

			message, err := record.Decode(slices.Concat(header, body))
			must(t, err)

			sent, found := bytes.CutPrefix(record.Encode(message), header)
			if !found {
				t.Fatalf("%T does not start with %x", message, header)
			}
			keepsValues(t, fmt.Sprintf("%T", message), body, sent)
		}
	})
}

// everyMessage returns the fixture with a message of each kind, in which all fields are set.
func everyMessage() (out []byte) {
	const stamp = 1_800_000_000_000<<16 + 1
	addresses := []netip.Addr{netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("2001:db8::1")}
	state := ledger.State{Node: "node-1", ID: strings.Repeat("1", ledger.IDLength), Generation: 2, Version: 3}
	head := record.Head{
		Entry: ledger.Entry{
			State: state, Birth: stamp, Boot: "01020304", Stamp: stamp, Replaces: []string{"222222222222"},
			Claims: []ledger.Claim{{Prefix: netip.MustParsePrefix("10.244.1.0/24"), Epoch: stamp, Confirmed: true}},
		},
		Info: record.Info{
			Underlay: addresses, Backend: record.Backend{Kind: "vxlan", Port: 8472, VNI: 7, MAC: [6]byte{2, 1}, Direct: true},
			PublicKey: base64.StdEncoding.EncodeToString(make([]byte, 32)), MTU: 1450, Revision: "main@4f2c9e1", Digest: "sha256:01",
			Rejected: &record.Rejection{Revision: "r2", Error: "invalid"}, HasHostPods: true,
		},
		Gossip: netip.AddrPortFrom(addresses[0], 8286), Keys: []string{"0a"}, Ledger: "0b", Stopping: stamp,
	}
	pods := []record.Pod{{Namespace: "shop", Name: "web", Addresses: addresses, Ready: true, Engine: "cni", Labels: map[string]string{"a": "b"}}}
	tombstones := []ledger.Tombstone{{What: "node-9", Clock: stamp}}

	for _, message := range []any{
		record.Delta{State: state, Head: &head, Set: pods, Removed: []string{"shop/db"}},
		record.Delta{State: state, Jump: true},
		record.Request{From: "node-2", Nodes: []string{"node-1"}},
		record.Records{From: "node-2", Records: []record.Record{{Head: head, Pods: pods}}, More: true, Push: true, Tombstones: tombstones},
		record.Proposal{Head: head},
		record.Ack{From: "node-2", Proposal: state, Entries: []ledger.Entry{head.Entry}, Tombstones: tombstones},
		record.Summary{From: "node-2", Have: []ledger.State{state}, Tombstones: tombstones},
		state, tombstones[0],
	} {
		data := record.Encode(message)
		out = fmt.Appendf(out, "%x %s\n", data[:2], data[2:])
	}
	return out
}
