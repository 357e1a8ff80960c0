//go:build linux

package lab

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"

	"go.yaml.in/yaml/v4"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/parser"
	"github.com/poplin-net/poplin/schema/source"
	"github.com/poplin-net/poplin/schema/text"
)

// readSource reads a directory, and follows its links within the git clone. The lab also runs files that git ignores.
func readSource(dir string) (source.Tree, error) {
	return source.ReadInClone(dir, func(string, string) error { return nil })
}

// hasSharedFiles reports whether links lead out of the tree of a host. Its daemon would not follow them, so it needs a copy.
func (l *Lab) hasSharedFiles() bool {
	seen := map[string]bool{"": true}
	for _, h := range l.Hosts {
		if seen[h.Tree] {
			continue
		}

		seen[h.Tree] = true
		if tree, _ := readSource(h.Tree); len(tree.Shared) > 0 { // the daemon reports an error
			return true
		}
	}
	return false
}

// readTree reads a directory of documents. It returns an empty Config for an
// empty directory, because documents may come later, and an *api.InvalidError
// for invalid documents.
func readTree(dir string) (*schema.Config, error) {
	if dir == "" {
		return &schema.Config{}, nil
	}
	tree, err := readSource(dir)
	if errors.Is(err, source.ErrEmpty) {
		return &schema.Config{}, nil
	}
	if err != nil {
		return nil, err
	}
	config, diagnostics := parser.New().Parse(tree.Files)
	if config == nil {
		return nil, &api.InvalidError{Diagnostics: diagnostics}
	}
	return config, nil
}

// override copies the hosts' trees into the lab's directory and sets the
// backend of the Cluster and the keys of the Nodes there. Hosts that share a tree share its copy.
func (l *Lab) override() error {
	copies := map[string]string{"": ""}
	for i := range l.Hosts {
		tree := l.Hosts[i].Tree
		target, done := copies[tree]
		if !done {
			// openTreeParent mounts the parent directory, so each copy needs its own.
			target = filepath.Join(l.Dir, "tree-"+strconv.Itoa(len(copies)), "config")
			if err := l.copyTree(tree, target); err != nil {
				return fmt.Errorf("copy %s: %w", tree, err)
			}
			copies[tree] = target
		}
		l.Hosts[i].Tree = target
	}
	return nil
}

// copyTree copies the documents of a tree with the lab's backend and keys.
func (l *Lab) copyTree(from, to string) error {
	tree, err := readSource(from)
	if err != nil && !errors.Is(err, source.ErrEmpty) {
		return err
	}
	if err := os.MkdirAll(to, 0o755); err != nil {
		return err
	}
	for _, f := range tree.Files {
		content := l.replaceKeys(text.Decode(f.Content))
		if l.Backend != "" {
			content, err = setBackend(f.Path, content, l.Backend)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", f.Path, err)
		}
		target := filepath.Join(to, f.Path)
		if err := os.MkdirAll(filepath.Dir(target), 0o755); err != nil {
			return err
		}
		if err := os.WriteFile(target, content, 0o644); err != nil {
			return err
		}
	}
	return nil
}

// setBackend sets spec.overlay.backend of a Cluster document and removes the
// port, which belongs to the old backend. It returns content itself if the file
// has no Cluster.
func setBackend(name string, content []byte, backend string) ([]byte, error) {
	decoder := yaml.NewDecoder(bytes.NewReader(text.Decode(content))) // JSON is YAML
	var documents []map[string]any
	changed := false
	for {
		var document map[string]any
		err := decoder.Decode(&document)
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return content, nil // the daemon reports the error
		}
		if document["kind"] == "Cluster" {
			overlay := mapAt(mapAt(document, "spec"), "overlay")
			overlay["backend"] = backend
			delete(overlay, "port")
			changed = true
		}
		if document != nil {
			documents = append(documents, document)
		}
	}
	if !changed {
		return content, nil
	}
	if filepath.Ext(name) == ".json" {
		return json.Marshal(documents[0])
	}
	var out bytes.Buffer
	encoder := yaml.NewEncoder(&out)
	for _, d := range documents {
		if err := encoder.Encode(d); err != nil {
			return nil, err
		}
	}
	return out.Bytes(), encoder.Close()
}

// mapAt returns the map at a key, and creates it if it is missing.
func mapAt(parent map[string]any, key string) map[string]any {
	m, ok := parent[key].(map[string]any)
	if !ok {
		m = map[string]any{}
		parent[key] = m
	}
	return m
}
