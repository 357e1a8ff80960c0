package parser_test

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/google/go-cmp/cmp"

	"github.com/poplin-net/poplin/schema"
)

func serviceWith(metadata, spec string) string {
	return "---\napiVersion: v1\nkind: Service\nmetadata: {name: web, " + metadata + "}\nspec: {" + spec + "}\n"
}

func podWith(spec, container string) string {
	return "---\napiVersion: v1\nkind: Pod\nmetadata: {name: a}\nspec: {containers: [{name: a, " + container + "}], " + spec + "}\n"
}

func sliceWith(labels, endpoints string) string {
	return "---\napiVersion: discovery.k8s.io/v1\nkind: EndpointSlice\naddressType: IPv4\nports: [{port: 80}]\n" +
		"metadata: {name: web, labels: {kubernetes.io/service-name: web, " + labels + "}}\nendpoints: [" + endpoints + "]\n"
}

const (
	port80       = "ports: [{port: 80}], "
	loadBalancer = port80 + "type: LoadBalancer, "
	onNode       = "nodeName: node-1, "
)

var places = regexp.MustCompile(`"(Line|Column)":\d+`)

// meaning returns the documents of a valid file as text, without their places, and the diagnostics.
func meaning(t *testing.T, content string) (documents, diagnostics string) {
	t.Helper()

	config, found := newParser(t).Parse(one(content))
	if config == nil {
		t.Fatalf("refused: %v\n%s", found, content)
	}

	text, err := json.MarshalIndent([]any{config.Services, config.Slices, config.Pods}, "", "")
	if err != nil {
		t.Fatal(err)
	}

	return places.ReplaceAllString(strings.ReplaceAll(string(text), ": ", ":"), ""), fmt.Sprint(found)
}

// sameMeaning is a document with the plain form of what it means, and a part of its warning.
type sameMeaning struct{ name, written, plain, warning string }

func checkMeanings(t *testing.T, tests []sameMeaning) {
	t.Helper()

	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			got, warnings := meaning(t, test.written)
			want, plainWarnings := meaning(t, test.plain)
			if diff := cmp.Diff(want, got); diff != "" {
				t.Errorf("(-want +got):\n%s", diff)
			}

			isQuiet := strings.Count(warnings, "warning: ") == strings.Count(plainWarnings, "warning: ")
			if !strings.Contains(warnings, test.warning) || test.warning == "" && !isQuiet {
				t.Errorf("want the warning %q, got %s", test.warning, warnings)
			}
		})
	}
}

// TestServicesOfKubectl has Services that the API server of Kubernetes 1.34 accepts.
func TestServicesOfKubectl(t *testing.T) {
	plain := serviceWith("", port80)
	const alias = "type: ExternalName, externalName: db.example"
	const external = `ports: [{port: 80}], clusterIP: None, `

	checkMeanings(t, []sameMeaning{
		{"empty strings", serviceWith(`namespace: ""`, port80+`type: "", sessionAffinity: "", externalTrafficPolicy: ""`), plain, ""},
		{"empty port", serviceWith("", `ports: [{port: 80, protocol: "", targetPort: 0}]`), plain, ""},
		{"empty targetPort", serviceWith("", `ports: [{port: 80, targetPort: ""}]`), plain, ""},
		{"empty address", serviceWith(`annotations: {metallb.io/loadBalancerIPs: ""}`, loadBalancer) +
			`status: {loadBalancer: {ingress: [{ip: ""}]}}`, serviceWith("", loadBalancer), ""},
		{"empty affinity", serviceWith("", port80+"sessionAffinityConfig: {}"), plain, ""},
		{"unused affinity", serviceWith("", port80+"sessionAffinityConfig: {clientIP: {timeoutSeconds: 5}}"), plain, "has no effect"},
		{"unused externalName", serviceWith("", port80+"externalName: db.example"), plain, "externalName has no effect"},
		{"unused loadBalancerIP", serviceWith("", port80+"loadBalancerIP: 192.0.2.1"), plain, "loadBalancerIP has no effect"},
		{"unused externalIPs", serviceWith("", external+"externalIPs: [192.0.2.1]"),
			serviceWith("", external), "externalIPs has no effect"},
		{"final dot", serviceWith("", alias+"."), serviceWith("", alias), ""},
		{"headless as exported", serviceWith("", external+"ipFamilyPolicy: RequireDualStack"), serviceWith("", external), ""},
		{"boolean", serviceWith("", port80+"publishNotReadyAddresses: yes"), serviceWith("", port80+"publishNotReadyAddresses: true"), ""},
		{"annotation", serviceWith("annotations: {a: 0644, b: M\xfcller}", port80), serviceWith("annotations: {a: b}", port80), ""},
		{"Latin-1 comment", "# M\xfcller\n" + plain, plain, ""},
		{"YAML 1.2", "%YAML 1.2\n" + plain, plain, ""},
		{"merge key first", serviceWith("", "ports: [{<<: [{port: 81}, {port: 82}], port: 80}]"), plain, ""},
		{"merge key last", serviceWith("", "ports: [{port: 80, <<: {port: 81}}]"), plain, `replace the earlier field "port"`},
		{"merge key that agrees", serviceWith("", "ports: [{port: 80, <<: {port: 80}}]"), plain, ""},
		{"two merge keys", serviceWith("", "ports: [{<<: {port: 80}, <<: {port: 81}}]"), plain, `replace the earlier field "port"`},
	})
}

// TestEndpointsOfKubectl has Pods and EndpointSlices that the API server of Kubernetes 1.34 accepts.
func TestEndpointsOfKubectl(t *testing.T) {
	const first, second = "{addresses: [192.0.2.1]}, ", "{addresses: [192.0.2.2]}, "
	const named = "ports: [{name: http, containerPort: 80}]}, {name: b, "
	service := serviceWith("", port80)
	terminating := func(serving string) string {
		return sliceWith("", "{addresses: [192.0.2.1], conditions: {ready: false, terminating: true, "+serving+"}}")
	}

	checkMeanings(t, []sameMeaning{
		{"two addresses", sliceWith("", "{addresses: [192.0.2.1, 192.0.2.2]}"), sliceWith("", first), "only the first address"},
		{"address twice", sliceWith("", first+"{addresses: [192.0.2.1], conditions: {ready: false}}, "+second),
			sliceWith("", first+second), "only its first endpoint counts"},
		{"names", service + strings.Replace(sliceWith("", "{addresses: [db.example]}"), "IPv4", "FQDN", 1), service, "FQDN has no effect"},
		{"serving", terminating(""), terminating("serving: true"), ""},
		{"empty strings", podWith(onNode+`dnsPolicy: ""`, `ports: [{containerPort: 80, protocol: ""}]`),
			podWith(onNode, "ports: [{containerPort: 80}]"), ""},
		{"probe", podWith(onNode, `readinessProbe: {httpGet: {port: 80, scheme: "", httpHeaders: [{name: A}]}}`),
			podWith(onNode, `readinessProbe: {httpGet: {port: 80, httpHeaders: [{name: A, value: ""}]}}`), ""},
		{"unread values", podWith(onNode+"volumes: [{secret: {defaultMode: 0644}, 1: .inf, a: 1, a: 2, <<: {a: 3}}]", "tty: no"),
			podWith(onNode+"volumes: [{}]", ""), ""},
		{"unread field twice", podWith(onNode, "image: a, image: b"), podWith(onNode, "image: a"), ""},
		{"port name twice", podWith(onNode, named+"ports: [{name: http, containerPort: 81}]"),
			podWith(onNode, named+"ports: [{containerPort: 81}]"), "an earlier container"},
		{"other sysctl", podWith(onNode+`securityContext: {sysctls: [{name: kernel.sem, value: "1"}]}`, ""),
			podWith(onNode, ""), "is not set"},
		{"no node", podWith("hostname: no, hostAliases: [{ip: 192.0.2.1}]", "image: a"), "", "podman kube play"},
		{"empty node", podWith(`nodeName: "", nodeSelector: {}`, ""), "", "podman kube play"},
	})
}

// TestDoubtfulMeaning has documents that stay errors, because a guess could change the network.
func TestDoubtfulMeaning(t *testing.T) {
	const policy = "apiVersion: networking.k8s.io/v1\nkind: NetworkPolicy\nmetadata: {name: a}\n"

	for content, want := range map[string]string{
		serviceWith("", "ports: [{port: 0120}]"):                                                       "read differently",
		serviceWith("", "ports: [{port: 0}]"):                                                          "between 1 and 65535",
		serviceWith("", port80+"type: 0"):                                                              "must be ClusterIP",
		serviceWith("", port80+"selector: {a: M\xfcller}"):                                             "not UTF-8",
		serviceWith("", loadBalancer+"loadBalancerSourceRanges: [010.0.0.0/8]"):                        "must be a range",
		serviceWith("", "type: ExternalName, externalName: ."):                                         "must be a DNS name",
		"apiVersion:\u00a0v1\nkind: Service\n":                                                         "line 1 has a no-break space",
		"%YAML 2.0\n" + serviceWith("", port80):                                                        "directive %YAML",
		"apiVersion: v1\nkind: Secret\nkind: Service\n":                                                `duplicate field "kind"`,
		policy + `spec: {ingress: [{ports: [{port: ""}]}]}`:                                            "must be a port name",
		policy + "spec: {ingress: [{ports: [{port: 0}]}]}":                                             "between 1 and 65535",
		podWith("nodename: node-1", ""):                                                                `did you mean "nodeName"`,
		podWith("nodeName: no", ""):                                                                    "boolean in YAML 1.1",
		podWith("", "nodeName: node-1"):                                                                `unknown field "nodeName"`,
		podWith(onNode, "ports: [{name: a, containerPort: 1}, {name: a, containerPort: 2}]"):           "duplicate port name",
		sliceWith("", "{addresses: [192.0.2.1]}, {addresses: [192.0.2.1]},\n{addresses: [10.96.0.9]}"): ":8:14: error: 10.96.0.9",
	} {
		files := []schema.File{
			{Path: "0.yaml", Content: []byte(clusterWith("networkPolicy: enforce"))},
			{Path: "a.yaml", Content: []byte(content)},
		}
		if config, found := newParser(t).Parse(files); config != nil || !strings.Contains(fmt.Sprint(found), want) {
			t.Errorf("%s\nwant the error %q, got %v", content, want, found)
		}
	}
}

func TestSourceRanges(t *testing.T) {
	annotated := func(value, spec string) string {
		return serviceWith(fmt.Sprintf("annotations: {service.beta.kubernetes.io/load-balancer-source-ranges: %q}", value), spec)
	}
	const field = loadBalancer + "loadBalancerSourceRanges: "
	ranges := func(list string) string { return serviceWith("", field+"["+list+"]") }

	checkMeanings(t, []sameMeaning{
		{"spaces", ranges(`" 192.0.2.0/24 "`), ranges("192.0.2.0/24"), ""},
		{"host bits", ranges("192.0.2.7/24"), ranges("192.0.2.0/24"), "has host bits"},
		{"annotation", annotated(" 192.0.2.0/24, 10.0.0.1/8,", loadBalancer), ranges("192.0.2.0/24, 10.0.0.0/8"), "Kubernetes has replaced it"},
		{"empty field", annotated("192.0.2.0/24", field+"[]"), ranges("192.0.2.0/24"), "Kubernetes has replaced it"},
		{"address", annotated("192.0.2.7", loadBalancer), ranges("192.0.2.7/32"), "Kubernetes has replaced it"},
		{"field wins", annotated("any", field+"[10.0.0.0/8]"), ranges("10.0.0.0/8"), "takes precedence"},
		{"blank", annotated(" ", loadBalancer), ranges(""), ""},
		{"one mistake", annotated("192.0.2.0/24,10.0.0.0/33", loadBalancer), ranges("192.0.2.0/24"), `"10.0.0.0/33" is not a range`},
		{"only mistakes", annotated("192.0.2.0/24;10.0.0.0/8", loadBalancer), ranges("0.0.0.0/32"), "all clients"},
		{"other type", annotated("192.0.2.0/24", port80), serviceWith("", port80), "restricts nothing"},
	})
}

func TestTypedLists(t *testing.T) {
	list := func(kind, items string) string {
		return "---\napiVersion: v1\nkind: " + kind + "\nitems: [" + items + "]\n"
	}
	const item = "{metadata: {name: web}, spec: {ports: [{port: 80}]}}"
	const ignored = "a whole ServiceList or PodList is ignored"
	plain := serviceWith("", port80)

	checkMeanings(t, []sameMeaning{
		{"Services", list("ServiceList", item), plain, ""},
		{"Pods", list("PodList", "{metadata: {name: a}, spec: {nodeName: node-1}}"), podWith(onNode, ""), ""},
		{"Endpoints", list("EndpointsList", "{metadata: {name: a}}"), "{apiVersion: v1, kind: Endpoints, metadata: {name: a}}", ""},
		{"slices", "apiVersion: discovery.k8s.io/v1\nkind: EndpointSliceList\nitems:\n- " +
			"{metadata: {name: web, labels: {kubernetes.io/service-name: web}}, addressType: IPv4, ports: [{port: 80}]}",
			sliceWith("", ""), ""},
		{"foreign item", list("List", "{apiVersion: apps/v1, kind: Deployment, spec: {mode: 0644}}"), "", "Deployment.apps is ignored"},

		// Release 0.1.0 accepted these.
		{"similar kind", list("NodeList", ""), "", "NodeList is ignored"},
		{"invalid item", plain + list("ServiceList", "{metadata: {name: b}}"), plain, ignored},
		{"syntax error", plain + list("PodList", "{"), plain, ignored},
		{"duplicate", list("ServiceList", item) + plain, plain, ignored},
	})

	file := func(path, content string) schema.File { return schema.File{Path: path, Content: []byte(content)} }
	valid := file("a.yaml", list("ServiceList", item))
	other := file("c.yaml", list("ServiceList", "{metadata: {name: other}, spec: {ports: [{port: 80}]}}"))
	p := newParser(t)

	for name, test := range map[string]struct {
		files    []schema.File
		services int // -1: refused
	}{
		"error in another list":  {[]schema.File{file("0.yaml", base), valid, file("b.yaml", list("PodList", "{}"))}, 1},
		"duplicate after a list": {[]schema.File{file("0.yaml", base), valid, file("b.yaml", plain)}, 1},
		"unrelated list stays":   {[]schema.File{file("0.yaml", base), valid, file("b.yaml", plain), other}, 2},
		"error outside of lists": {[]schema.File{file("0.yaml", base), valid, file("b.yaml", "a: b")}, -1},
		"named in ignoreKinds":   {[]schema.File{file("0.yaml", clusterWith("ignoreKinds: [ServiceList]")), valid}, 0},
	} {
		services := -1
		config, found := p.Parse(test.files)
		if config != nil {
			services = len(config.Services)
		}

		if services != test.services {
			t.Errorf("%s: %d services, want %d: %v", name, services, test.services, found)
		}
	}
}

func TestIgnorePodsWithoutNode(t *testing.T) {
	pods := podWith("", "image: a") + podWith(onNode, "")
	files := []schema.File{{Path: "a.yaml", Content: []byte(clusterWith("ignoreKinds: [Pod]") + pods)}}

	if config, found := newParser(t).Parse(files); len(found) > 0 || len(config.Pods) != 1 {
		t.Errorf("want one Pod and no diagnostics, got %v", found)
	}
}

// TestPodsForPoplinAreNotIgnored has Pods without a usable node, but with a sign of being written for Poplin.
func TestPodsForPoplinAreNotIgnored(t *testing.T) {
	annotated := func(value string) string {
		return strings.Replace(podWith("", ""), "{name: a}", "{name: a, annotations: {poplin/netns: "+value+"}}", 1)
	}

	for _, pod := range []string{annotated("no"), annotated("010"), podWith(`nodeName: "", `+onNode, "")} {
		if config, found := newParser(t).Parse(one(pod)); config != nil {
			t.Errorf("accepted with %v:\n%s", found, pod)
		}
	}
}

// TestEncodings checks that the encoding changes neither documents nor diagnostics.
func TestEncodings(t *testing.T) {
	inUTF16 := func(s string, order binary.AppendByteOrder) (out []byte) {
		for _, unit := range utf16.Encode([]rune(s)) {
			out = order.AppendUint16(out, unit)
		}
		return out
	}

	for path, content := range map[string]string{
		"a.yaml": "apiVersion: apps/v1 # ü\nkind: Deployment\nspec: {mode: 0644}\n" + serviceWith("annotations: {a: ü}", port80),
		"a.json": `{"apiVersion": "v1", "kind": "Service", "metadata": {"annotations": {"a": "ü"}, "name": "web"},` + "\n" +
			`"spec": {"ports": [{"port": 80}]}}`,
	} {
		parse := func(content []byte) schema.Diagnostics {
			_, found := newParser(t).Parse([]schema.File{{Path: "0.yaml", Content: []byte(base)}, {Path: path, Content: content}})
			return found
		}
		want := parse([]byte(content))
		if want.Errors() > 0 || want.Warnings() < 2 {
			t.Fatal(want)
		}

		windows := "\ufeff" + strings.ReplaceAll(content, "\n", "\r\n")
		for _, saved := range [][]byte{[]byte(windows), inUTF16(windows, binary.LittleEndian), inUTF16(windows, binary.BigEndian)} {
			if diff := cmp.Diff(want, parse(saved)); diff != "" {
				t.Errorf("%q (-want +got):\n%s", saved, diff)
			}
		}

		found := parse(inUTF16(content, binary.LittleEndian))
		if found.Errors() != 1 || !strings.Contains(found[0].Message, "save the file as UTF-8") || found[0].File != path {
			t.Errorf("%s without a byte order mark: %v", path, found)
		}

		// Without the check, a comment would hide the text that a shell has appended in UTF-8.
		damaged := append(inUTF16(windows+"\n# ", binary.LittleEndian), "---\nkind: A\n\n"...)
		if found := parse(damaged); found.Errors() != 1 || !strings.Contains(fmt.Sprint(found), "is damaged") {
			t.Errorf("%s with appended UTF-8: %v", path, found)
		}
	}

	appended := append([]byte("apiVersion: apps/v1\nkind: Deployment\nspec:\n  a: "), inUTF16("---\nkind: Service\n", binary.LittleEndian)...)
	_, found := newParser(t).Parse([]schema.File{{Path: "0.yaml", Content: []byte(base)}, {Path: "a.yaml", Content: appended}})
	if !strings.Contains(fmt.Sprint(found), "null bytes") {
		t.Errorf("appended UTF-16: %v", found)
	}
}
