package parser

import (
	"fmt"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/internal/conform"
	"github.com/poplin-net/poplin/schema/internal/diagnose"
	"github.com/poplin-net/poplin/schema/internal/syntax"
	"github.com/poplin-net/poplin/schema/internal/thirdparty"
)

// checkFields returns the violations of the schema and the fields without effect.
func (f *fileParser) checkFields(n *syntax.Node, k documentKind) ([]conform.Finding, []conform.HarmlessUse) {
	errors, harmless := f.validator.Check(k.name, n)
	for i, x := range errors {
		if x.Unknown && groupOf(k.apiVersion) == schema.Group {
			errors[i].Message = withUpgradeHint(x.Message)
		}
	}
	if n.Damaged {
		errors = slices.DeleteFunc(errors, func(x conform.Finding) bool { return x.Missing })
	}

	if annotations := n.Get("metadata").Get("annotations"); annotations != nil {
		if known, ok := f.validator.Annotations(k.name); ok {
			unknown, unused := checkAnnotations(annotations, known)
			errors = append(errors, unknown...)
			harmless = append(harmless, unused...)
		}
	}

	return errors, harmless
}

// checkAnnotations refuses unknown annotations that start with poplin/. Others are
// harmless.
func checkAnnotations(n *syntax.Node, known []string) (errors []conform.Finding, harmless []conform.HarmlessUse) {
	const at = syntax.Pointer("/metadata/annotations")
	foreign := false
	for key, value := range n.Entries {
		switch {
		case slices.Contains(known, key):
		case strings.HasPrefix(key, schema.AnnotationPrefix):
			message := fmt.Sprintf("unknown annotation %q", key) + DidYouMean(key, known)
			errors = append(errors, conform.Finding{At: at.Field(key), OnKey: true, Message: withUpgradeHint(message)})
		case thirdparty.RestrictsAccess(key, value.Text):
			name := diagnose.Abbreviate(at.Field(key).Path(nil))
			harmless = append(harmless, conform.HarmlessUse{At: at.Field(key), Name: name, Reason: unenforcedRestriction})
		default:
			foreign = true
		}
	}
	if foreign {
		harmless = append(harmless, conform.HarmlessUse{At: at, Name: "metadata.annotations", Reason: usedAnnotations})
	}
	return errors, harmless
}

// policyAnnotations finds the annotations with which a service mesh, or an early Kubernetes, closes a Pod or a Namespace.
func policyAnnotations(n *syntax.Node, k documentKind) []conform.Finding {
	annotations := n.Get("metadata").Get("annotations")
	if annotations == nil || k.name != "Pod" && k.name != "Namespace" {
		return nil
	}

	var found diagnose.Findings
	for key, value := range annotations.Entries {
		isPolicy := strings.HasSuffix(key, "inbound-policy") || strings.HasSuffix(key, "/network-policy")
		if isPolicy && thirdparty.RestrictsAccess(key, value.Text) {
			found.FlagUnsafe(syntax.Pointer("/metadata/annotations").Field(key),
				"Poplin does not enforce this restriction; write a NetworkPolicy in its place, or remove it")
		}
	}
	return found.Unsafe
}

const unenforcedRestriction = "Poplin does not enforce this restriction; use loadBalancerSourceRanges or a NetworkPolicy"

const usedAnnotations = "only annotations that start with poplin/ are used, " +
	"and on Services also load-balancer-source-ranges and MetalLB's loadBalancerIPs"

// dataAnnotationPrefix is that of the annotations about a Project's data. An unknown one only warns.
const dataAnnotationPrefix = "data.poplin/"

// fillNullLabels gives the empty value to labels that are null, as the Kubernetes
// API server does. If they were absent like other fields, a selector would match
// more pods than it names.
func fillNullLabels(document *syntax.Node, k documentKind) {
	spec := document.Get("spec")
	all := []*syntax.Node{document.Get("metadata").Get("labels"), spec.Get("selector"), spec.Get("nodeSelector")}
	if k == ingressKind { // a template may have left a restriction empty
		all = append(all, document.Get("metadata").Get("annotations"))
	}
	for _, labels := range append(all, matchLabelsOf(spec)...) {
		if labels == nil {
			continue
		}

		for _, value := range labels.Items {
			if value.Kind == syntax.Null {
				value.Kind = syntax.String
				value.Text = ""
			}
		}
	}
}
