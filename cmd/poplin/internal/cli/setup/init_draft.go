package setup

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/spf13/cobra"

	"github.com/poplin-net/poplin/cmd/poplin/internal/author/scaffold"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
	"github.com/poplin-net/poplin/cmd/poplin/internal/display"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/hostfit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/access"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
	"github.com/poplin-net/poplin/schema/parser"
)

// The first documents of a cluster, as formats.
const (
	initCluster = `# The settings that all nodes share. 'poplin schema cluster' describes them.
apiVersion: poplin/v1alpha1
kind: Cluster
metadata: {name: %q}
spec:
  podCIDRs: [%s]
  serviceCIDRs: [%s]
%s  firewall: %s
  rollout:
    protect: [] # HOST:PORT that every host must keep reaching
`
	initNode = `---
apiVersion: poplin/v1alpha1
kind: Node
metadata: {name: %q%s}
%s`
	initWireGuardLine = "  overlay: {backend: wireguard} # encrypts the traffic of pods between public addresses\n"

	initHello = `# A first service, which you can delete. poplin-hello.service runs its server.
apiVersion: v1
kind: Service
metadata: {name: hello}
spec:
  type: NodePort
  ipFamilyPolicy: PreferDualStack
  selector: {app: hello}
  ports: [{port: 80, targetPort: 8080, nodePort: 30000}]
---
apiVersion: v1
kind: Pod
metadata: {name: hello, labels: {app: hello}}
spec:
  nodeName: %q
  containers: [{name: hello, ports: [{containerPort: 8080}]}]
`
)

// initDraft has the first documents before they are written.
type initDraft struct {
	files  []schema.File
	config *schema.Config // of files
	nodes  initNodes
	self   int // see findSelf
	hosts  map[string]surveyedHost

	pods, services []string
	settings       string // further lines of the Cluster
	firewalls      firstFirewalls
}

func (f *initFlags) draft(c *cobra.Command, args []string) (d initDraft, err error) {
	if d.hosts, err = f.surveyHosts(c); err != nil {
		return d, err
	}
	if d.nodes, err = f.parseNodes(c.Context()); err != nil {
		return d, err
	}
	if d.settings, err = f.optionalSettings(); err != nil {
		return d, err
	}
	if d.self, err = f.findSelf(d.nodes, args); err != nil {
		return d, err
	}

	var facts hostfit.Facts
	if cmdutil.IsLinux || len(d.hosts) < len(d.nodes) { // elsewhere it only warns that no host was read
		facts = readHostFacts(c.ErrOrStderr(), d.self >= 0)
	}
	d.pods, d.services = f.chooseRanges(c, withNetworksOf(d.hosts, facts), d.nodes)
	d.firewalls = slices.Repeat(firstFirewalls{access.Uninspected("init does not run there")}, len(d.nodes))

	// One public address is enough: the next host would reach it over the internet, and the backend is hard to change then.
	isPublic := slices.ContainsFunc(d.nodes, func(n *schema.Node) bool { return schema.IsPublic(n.Addresses[0]) })
	overlay := ""
	if isPublic {
		overlay = initWireGuardLine
	}

	// Hosts are inspected against the documents, because their ports need no entries.
	diagnostics := d.parse(f.render(d, overlay))
	if d.config != nil {
		if err := f.inspectFirewalls(c.Context(), &d, facts); err != nil {
			return d, err
		}
		diagnostics = d.parse(f.render(d, overlay))
	}

	if d.config != nil && f.mesh {
		relay, err := enrollRelay(d.config, f.stateDir, d.nodes[0].AdvertiseName, d.firewalls[0].YAML(d.firewalls.mode()))
		if err != nil {
			return d, err
		}

		withoutNodes := d
		withoutNodes.nodes = nil
		files := f.render(d, overlay)
		files[0] = f.renderCluster(withoutNodes, initMeshLine)
		diagnostics = d.parse(append(files, relay))
	}

	if d.config == nil || f.mesh { // the address of a relay may be private
		diagnostics.WriteText(c.ErrOrStderr(), cmdutil.IsColourTerminal(c.ErrOrStderr()))
	}
	if d.config == nil {
		return d, errors.New("nothing was written, because the flags give invalid documents")
	}

	f.explain(c, d, facts)
	return d, nil
}

func (d initDraft) firstAddresses() []netip.Addr {
	return lists.Map(d.nodes, func(n *schema.Node) netip.Addr { return n.Addresses[0] })
}

func (d *initDraft) parse(files []schema.File) (diagnostics schema.Diagnostics) {
	d.files = files
	d.config, diagnostics = parser.New().Parse(files)
	return diagnostics
}

// render returns the Cluster with its Nodes, and the first workload. overlay is a line of the Cluster, or "".
func (f *initFlags) render(d initDraft, overlay string) []schema.File {
	workload := schema.File{Path: "hello.yaml", Content: fmt.Appendf(nil, initHello, d.nodes[max(d.self, 0)].Meta.Name.Name)}
	if f.ingress {
		workload = schema.File{Path: "proxy.yaml", Content: []byte(scaffold.ProxyDocument("poplin"))}
	}
	return []schema.File{f.renderCluster(d, overlay), workload}
}

func (f *initFlags) renderCluster(d initDraft, overlay string) schema.File {
	labels := ""
	if f.ingress {
		labels = initIngressLabel
	}

	content := fmt.Appendf(nil, initCluster, f.cluster, quoteAll(d.pods), quoteAll(d.services), overlay+d.settings, d.firewalls.clusterLine())
	for i, n := range d.nodes {
		spec := fmt.Sprintf("spec: {addresses: [%s]}\n", quoteAll(n.Addresses))
		if firewall := d.firewalls[i].YAML(d.firewalls.mode()); firewall != "" {
			spec = fmt.Sprintf("spec:\n  addresses: [%s]\n%s", quoteAll(n.Addresses), firewall)
		}

		metadata := labels
		if h, isSurveyed := d.hosts[n.Meta.Name.Name]; isSurveyed {
			metadata += fmt.Sprintf(", annotations: {%s: %q}", schema.PushHostAnnotation, h.Destination)
		}
		content = fmt.Appendf(content, initNode, n.Meta.Name.Name, metadata, spec)
	}
	return schema.File{Path: "cluster.yaml", Content: content}
}

// explain prints what the draft has found and chosen.
func (f *initFlags) explain(c *cobra.Command, d initDraft, facts hostfit.Facts) {
	out := c.OutOrStdout()
	for i, n := range d.nodes {
		if h, isSurveyed := d.hosts[n.Meta.Name.Name]; isSurveyed {
			warnOfMisfit(c.ErrOrStderr(), d.config, h.Node, h.Facts)
		} else if i == d.self {
			warnOfMisfit(c.ErrOrStderr(), d.config, f.hostname, facts)
		}
	}
	if f.ingress {
		writeChoices(out, d.config)
	}

	if overlay := d.config.Cluster.Overlay; overlay.Backend == schema.BackendWireGuard && !f.mesh {
		display.Printf(out, "A node has a public address, so WireGuard encrypts the traffic of pods, at UDP port %d.\n", overlay.WireGuardPort())
	}
	d.firewalls.explain(out, d.nodes)
}
