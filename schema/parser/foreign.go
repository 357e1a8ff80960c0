package parser

import (
	"bytes"
	"encoding/json"
	"regexp"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/internal/syntax"
)

// foreignDocument is a document of a kind that poplin does not use, such as a
// Deployment.
type foreignDocument struct {
	kind string // see foreignName
	syntax.Position

	text      []byte
	firstLine int // of text in the file
}

// foreignName formats a kind as in ignoreKinds: Deployment.apps, Secret.
func foreignName(apiVersion, kind string) string {
	return strings.TrimSuffix(kind+"."+groupOf(apiVersion), ".")
}

// foreignFiles are the names of files whose documents need neither apiVersion
// nor kind, with the kind that they count as.
var foreignFiles = map[string]string{
	"kustomization.yaml": kustomization,
	"kustomization.yml":  kustomization,
	chartFile:            chart,
}

const (
	kustomization     = "Kustomization.kustomize.config.k8s.io"
	fluxKustomization = "Kustomization.kustomize.toolkit.fluxcd.io"
	chartFile         = "Chart.yaml"
	chart             = "Chart.helm.sh"
)

// silentKinds are the foreign kinds without a warning.
var silentKinds = map[string]bool{"Namespace": true, kustomization: true}

const runsNoContainers = "Poplin runs no containers. To make its pods endpoints of Services, " +
	"run it with podman (docs/guides/from-kubernetes.md), or write Pod documents with labels and a nodeName or nodeSelector"

const (
	ingressIsOff = "it is served only if spec.ingress of the Cluster has a class (docs/guides/ingress.md)"
	onlyIngress  = "Poplin's HTTP proxy reads only Ingress documents; write one, " +
		"and set spec.ingress of the Cluster (docs/guides/ingress.md)"
)

// foreignReasons explain why a kind has no effect, if users may expect one.
var foreignReasons = map[string]string{
	"Deployment.apps":                     runsNoContainers,
	"StatefulSet.apps":                    runsNoContainers,
	"DaemonSet.apps":                      runsNoContainers,
	policyKind:                            policiesAreOff,
	"NetworkPolicy.extensions":            policiesAreOff,
	policyListKind:                        policiesAreOff,
	"Ingress.networking.k8s.io":           ingressIsOff,
	"IngressList.networking.k8s.io":       ingressIsOff,
	"HTTPRoute.gateway.networking.k8s.io": onlyIngress,
	chart:                                 "the files in its folder are templates. Add the output of 'helm template' instead",
}

// ignoredBy reports whether one of the patterns of ignoreKinds matches a foreign
// kind. A pattern without a group matches the kind in all groups.
func ignoredBy(patterns map[string]bool, name string) bool {
	kind, _, _ := strings.Cut(name, ".")
	return patterns["*"] || patterns[kind] || patterns[name]
}

// cutForeign removes the documents of foreign kinds from the text of a file, and
// returns them. The other lines keep their numbers. Foreign documents can be large
// and break the rules of syntax.ReadYAML, so only their apiVersion and kind are read.
// Those in an unusual form remain in the text: fileParser.kind finds them.
func cutForeign(content []byte, reads kindFilter) (text []byte, foreign []foreignDocument) {
	kept, line := 0, 1
	for start := 0; start < len(content); {
		if bytes.HasPrefix(content[start:], marker) {
			start += len(marker)
		}
		end := start + documentLength(content[start:])
		document := content[start:end]
		lines := bytes.Count(document, newline)
		if name, at := foreignKind(document, reads); name != "" {
			place := syntax.Position{Line: line + bytes.Count(document[:at], newline), Column: 1, Width: len("kind")}
			foreign = append(foreign, foreignDocument{name, place, document, line})
			text = append(append(text, content[kept:start]...), bytes.Repeat(newline, lines)...)
			kept = end
		}
		start, line = end, line+lines
	}
	if kept == 0 {
		return content, nil
	}
	return append(text, content[kept:]...), foreign
}

// marker starts a document if it is the first word of a line.
var marker, newline = []byte("---"), []byte("\n")

// documentLength returns the length of the text before the next marker.
func documentLength(text []byte) int {
	for end := 0; ; {
		i := bytes.Index(text[end:], []byte("\n---"))
		if i < 0 {
			return len(text)
		}
		end += i + 1
		if after := text[end+len(marker):]; len(after) == 0 || bytes.IndexByte([]byte(" \t\r\n"), after[0]) >= 0 {
			return end
		}
	}
}

// foreignKind returns the kind of a document and its place in the text, or "" if
// the kind is supported, a mistake or not found.
func foreignKind(document []byte, reads kindFilter) (name string, at int) {
	var apiVersion, kind string
	if start := len(document) - len(bytes.TrimLeft(document, " \t\r\n")); bytes.HasPrefix(document[start:], []byte("{")) {
		var fields map[string]json.RawMessage
		if json.Unmarshal(document, &fields) != nil {
			return "", 0
		}
		apiVersion, kind, at = plainWord(fields["apiVersion"]), plainWord(fields["kind"]), start
	} else {
		apiVersion, _ = topField(document, "apiVersion:")
		kind, at = topField(document, "kind:")
	}
	_, supported := kindOf(apiVersion, kind, reads)
	if supported || apiVersion == "" || kind == "" || explainKind(apiVersion, kind, reads) != "" {
		return "", 0
	}
	return foreignName(apiVersion, kind), at
}

// topField returns the value of the only line that starts with the name.
func topField(document []byte, name string) (value string, at int) {
	if !bytes.HasPrefix(document, []byte(name)) {
		at = bytes.Index(document, []byte("\n"+name)) + 1
	}
	rest, found := bytes.CutPrefix(document[at:], []byte(name))
	if !found || bytes.Contains(rest, []byte("\n"+name)) {
		return "", 0
	}
	line, _, _ := bytes.Cut(rest, newline)
	return plainWord(line), at
}

const wordCharacters = "-./0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz"

var wordValue = regexp.MustCompile(`^\s*["']?([` + wordCharacters + `]+)["']?\s*(\s#.*)?$`)

// plainWord returns a value that is one word, with or without quotes, or "".
func plainWord(value []byte) string {
	if word := bytes.TrimPrefix(value, []byte(" ")); len(word) > 0 && len(bytes.TrimLeft(word, wordCharacters)) == 0 {
		return string(word) // the usual form needs no regular expression
	}
	if match := wordValue.FindSubmatch(value); match != nil {
		return string(match[1])
	}
	return ""
}

// isChart reports whether a file marks its folder as a Helm chart.
func isChart(f schema.File) bool { return strings.HasSuffix(f.Path, "/"+chartFile) }

// withoutCharts leaves out the files of Helm charts, which are templates, except
// for the one that marks a chart. It also reports whether there are charts.
func withoutCharts(files []schema.File) (others []schema.File, found bool) {
	var charts []string
	for _, f := range files {
		if isChart(f) {
			charts = append(charts, strings.TrimSuffix(f.Path, chartFile))
		}
	}
	if charts == nil {
		return files, false
	}
	return slices.DeleteFunc(slices.Clone(files), func(f schema.File) bool {
		return slices.ContainsFunc(charts, func(folder string) bool {
			return strings.HasPrefix(f.Path, folder) && f.Path != folder+chartFile
		})
	}), true
}
