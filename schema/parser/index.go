package parser

import (
	"slices"

	"github.com/poplin-net/poplin/schema"
)

// index finds the files and documents that a rule looks for.
type index struct {
	throughNodes []*document // the slices for which isThroughNode is true, sorted

	reporting          []*parsedFile // with diagnostics
	kustomizing        []*parsedFile // with kustomizations
	filesByIgnored     map[ignoredKey][]*parsedFile
	specialPods        []*document // with an address, a Subnet, host ports or the node's network
	podsByLabel        labelIndex[*schema.Pod]
	servicesByLabel    map[label][]*document // by the rarest label of the selector
	servicesByFrontend map[frontend][]*document
	contested          map[frontend]bool // of servicesByFrontend, those with several services
	slicesByService    map[schema.Name][]*document
}

func newIndex() index {
	return index{
		filesByIgnored: map[ignoredKey][]*parsedFile{},
		podsByLabel:    labelIndex[*schema.Pod]{}, servicesByLabel: map[label][]*document{},
		servicesByFrontend: map[frontend][]*document{}, contested: map[frontend]bool{}, slicesByService: map[schema.Name][]*document{},
	}
}

// apply changes the index as the lists of documents change.
func (x *index) apply(d changes) {
	x.specialPods = d.pods.filter((*document).special).apply(x.specialPods, compareDocuments)
	applyByKey(x.podsByLabel, convert(d.pods, podOf), labelsOf, schema.ComparePods)
	applyByKey(x.slicesByService, d.slices, func(doc *document) []schema.Name { return []schema.Name{doc.serviceName()} }, compareDocuments)
	applyByKey(x.servicesByFrontend, d.services, (*document).frontends, compareDocuments)
	for _, doc := range slices.Concat(d.services.removed, d.services.added) {
		for _, f := range doc.frontends() {
			if len(x.servicesByFrontend[f]) > 1 {
				x.contested[f] = true
			} else {
				delete(x.contested, f)
			}
		}
	}
	for _, doc := range d.services.added {
		doc.selects = x.podsByLabel.rarest(doc.meta.Namespace, doc.draft.service.Selector)
	}
	selecting := d.services.filter(func(doc *document) bool { return doc.selects != label{} })
	applyByKey(x.servicesByLabel, selecting, func(doc *document) []label { return []label{doc.selects} }, compareDocuments)
}

// podOf returns the pod of a document. One with a nodeSelector has none itself: see
// selectNodes.
func podOf(doc *document) []*schema.Pod {
	if doc.pod.NodeName == "" {
		return nil
	}
	return []*schema.Pod{doc.pod}
}

// servicesWith returns the services that have one of the frontends.
func (x *index) servicesWith(frontends []frontend) []*document {
	var out []*document
	for _, f := range frontends {
		out = append(out, x.servicesByFrontend[f]...)
	}
	slices.SortFunc(out, compareDocuments)
	return slices.Compact(out)
}
