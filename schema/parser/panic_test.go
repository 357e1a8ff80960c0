package parser

import (
	"strings"
	"testing"

	"github.com/poplin-net/poplin/schema"
)

// TestPanicRejectsTheTree damages the parser, because no input is known to cause a panic.
func TestPanicRejectsTheTree(t *testing.T) {
	tree := []schema.File{
		{Path: "a.yaml", Content: []byte(`{apiVersion: poplin/v1alpha1, kind: Cluster, metadata: {name: test},
  spec: {podCIDRs: [10.244.0.0/16], serviceCIDRs: [10.96.0.0/16]}}`)},
		{Path: "b.yaml", Content: []byte(`{apiVersion: v1, kind: Service, metadata: {name: web}, spec: {ports: [{port: 80}]}}`)},
	}
	wantRejected := func(p *Parser, file string) {
		t.Helper()
		config, diagnostics := p.Parse(tree)
		for _, d := range diagnostics {
			if config == nil && d.File == file && strings.HasPrefix(d.Message, "internal error") {
				return
			}
		}
		t.Fatalf("no internal error in %q: %v", file, diagnostics)
	}

	// In the goroutines that parse the files.
	wantRejected(&Parser{}, "b.yaml")

	// In the rules across documents.
	p := New()
	p.Parse(tree[:1])
	p.checker.config = nil
	wantRejected(p, "")
	if n := p.Counts().Documents; n != 2 {
		t.Errorf("%d documents are counted", n)
	}
	if config, diagnostics := p.Parse(tree); config == nil || len(config.Services) != 1 {
		t.Errorf("the next tree is not read: %v", diagnostics)
	}
}
