package compile

import (
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

// compileWithResolver compiles a node with one pod, and returns the pod's resolv.conf too.
func compileWithResolver(t *testing.T, cluster, pod string, resolver schema.DNSConfig) (Result, string) {
	t.Helper()
	in := scenario{files: map[string]string{
		"cluster.yaml": "apiVersion: poplin/v1alpha1\nkind: Cluster\nmetadata: {name: c}\n" +
			`spec: {podCIDRs: [10.244.0.0/16], serviceCIDRs: [10.96.0.0/16, "fd00:96::/112"], ` + cluster + "}",
		"pod.yaml": "apiVersion: v1\nkind: Pod\nmetadata: {name: a}\nspec: {nodeName: node-1, " + pod + "}",
		"view":     "claim 10.244.1.0/24",
	}}.input(t, false)
	in.Host.RunDir = "/run/poplin"
	in.Host.Resolver = resolver

	result := New().Compile(in)
	for _, o := range result.State.Objects() {
		if f, ok := o.(object.File); ok && strings.HasSuffix(f.Path, "resolv.conf") {
			_, text, _ := strings.Cut(f.Content, "\n") // after the comment
			return result, text
		}
	}

	return result, ""
}

func TestHostNameservers(t *testing.T) {
	const docker, off = "runtimePods: [docker]", "dns: {enabled: false}"
	for _, c := range []struct {
		cluster, host, pod, translated string
		problems                       int
	}{
		{docker, "fe80::1%eth0 192.0.2.53", "10.96.0.10 192.0.2.53", "192.0.2.53>10.96.0.10", 0},
		{docker, "::ffff:192.0.2.53 192.0.2.53 ff02::1 fe80::1 0.0.0.0", "192.0.2.53", "192.0.2.53>10.96.0.10", 0},
		{docker, "2001:db8::53%eth0", "10.96.0.10", "2001:db8::53>fd00:96::a", 0},
		{"", "127.0.0.1", "10.96.0.10", "", 0},
		{"dns: {upstreams: [192.0.2.9]}", "127.0.0.53 192.0.2.53", "192.0.2.53", "", 0},
		{off, "127.0.0.53 192.0.2.53", "192.0.2.53", "", 0},
		{off, "fe80::1%eth0", "", "", 1},
		{off, "", "", "", 0},
		{off, "168.63.129.16", "168.63.129.16", "168.63.129.16>168.63.129.16", 0},
		{"metadataAccess: true", "169.254.169.254", "169.254.169.254", "", 0},
	} {
		var resolver schema.DNSConfig
		for text := range strings.FieldsSeq(c.host) {
			resolver.Nameservers = append(resolver.Nameservers, netip.MustParseAddr(text))
		}
		result, text := compileWithResolver(t, c.cluster, "dnsPolicy: Default", resolver)

		var translated []string
		for _, o := range result.State.Objects() {
			if e, ok := o.(object.Element); ok && e.Set == object.SetResolvers && e.Protocol == schema.UDP {
				translated = append(translated, e.Address.String()+">"+e.Target.Addr().String())
			}
		}

		pod := strings.Fields(strings.ReplaceAll(text, "nameserver", ""))
		if strings.Join(pod, " ") != c.pod || strings.Join(translated, " ") != c.translated || len(result.Problems) != c.problems {
			t.Errorf("%+v: pod %v, translated %v, problems %v", c, pod, translated, result.Problems)
		}
	}
}

func TestHostSearches(t *testing.T) {
	tooLong := strings.Join(slices.Repeat([]string{"example"}, 25), ".")
	resolver := schema.DNSConfig{Searches: []string{".", "LAN.", "lan", "cluster.local", tooLong, "corp.example"}}

	_, text := compileWithResolver(t, "", "dnsConfig: {searches: [own.example]}", resolver)
	if !strings.Contains(text, "search default.svc.cluster.local svc.cluster.local cluster.local lan corp.example own.example\n") {
		t.Error(text)
	}
}
