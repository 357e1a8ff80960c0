package parser

import (
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/internal/syntax"
)

// maxSelected is how many nodes the nodeSelectors of all Pods may match. Each match
// takes 1 kB, and two small files can ask for millions.
const maxSelected = 100_000

// selectNodes adds to a change the pods of documents with a nodeSelector, one for
// each node that matches. They are documents, too, with the place of the original.
func (c *podChecker) selectNodes(d *changes, nodes roster) {
	selecting := d.pods.filter(func(doc *document) bool { return len(doc.nodeSelector) > 0 })
	if !d.nodes.any() && !selecting.any() {
		return
	}
	c.selecting = selecting.apply(c.selecting, compareDocuments)
	byLabel := labelIndex[*document]{}
	for _, node := range nodes {
		for key, value := range node.meta.Labels {
			l := label{"", key, value}
			byLabel[l] = append(byLabel[l], node)
		}
	}

	matches := 0
	for _, doc := range c.selecting {
		if matches += len(byLabel.candidates("", doc.nodeSelector)); matches > maxSelected {
			c.refuse(doc, "/spec/nodeSelector", "the nodeSelectors of all Pods match more than %d nodes; select fewer", maxSelected)
			return
		}
	}

	before := c.selected
	c.selected = map[*document]bool{}
	for _, doc := range c.selecting {
		doc.selectNodes(byLabel.candidates("", doc.nodeSelector))
		for node, pod := range doc.podsByNode {
			if name := pod.meta.Name; !schema.IsDNSName(name.Name) || len(name.String()) > maxNamespaceFile {
				c.refuse(doc, "/metadata/name", "the name of the pod on %s is too long: %s", node, name.Name)
			}
			if c.selected[pod] = true; !before[pod] {
				d.pods.added = append(d.pods.added, pod)
			}
		}
	}
	for pod := range before {
		if !c.selected[pod] {
			d.pods.removed = append(d.pods.removed, pod)
		}
	}
}

// selectNodes updates podsByNode. A pod stays the same pointer while its node
// matches.
func (doc *document) selectNodes(candidates []*document) {
	before := doc.podsByNode
	doc.podsByNode = map[string]*document{}
	for _, node := range candidates {
		name := node.meta.Name.Name
		if !selects(doc.nodeSelector, node.meta.Labels) {
			continue
		}
		doc.podsByNode[name] = before[name]
		if before[name] == nil {
			out, pod := *doc, *doc.pod
			pod.NodeName, pod.Name.Name = name, pod.Name.Name+"-"+name
			out.pod, out.meta, out.podsByNode, out.located = &pod, pod.Meta, nil, nil
			doc.podsByNode[name] = &out
		}
	}
}

// nodeField points to the field that says where a pod is.
func (doc *document) nodeField() syntax.Pointer {
	if len(doc.nodeSelector) > 0 {
		return "/spec/nodeSelector"
	}
	return "/spec/nodeName"
}
