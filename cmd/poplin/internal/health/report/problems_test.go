//gate:norace The package has no goroutines.

package report

import (
	"net/netip"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/health/problems"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round/roundtest"
	"github.com/poplin-net/poplin/overlay/ledger"
	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/goldentest"
	"github.com/poplin-net/poplin/reconciler/services"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/parser"
)

// TestPastedRemedies runs the commands of remedies in a shell, where poplin prints its arguments.
func TestPastedRemedies(t *testing.T) {
	for name, want := range map[string]string{
		"feat(dns)@4f2c9e1": "<ack><feat(dns)@4f2c9e1>", "it's;$HOME": "<ack><it's;$HOME>", "-rc1": "<ack><--><-rc1>",
	} {
		held := documentProblems(revision.State{Held: &api.HeldBack{Revision: name}})[0].Remedy

		var r api.Rollout
		r.Phase = record.PhaseFailed
		r.Since = name
		rolledBack := strings.Split(stoppedRollout(&r, nil)[0].Remedy, "`")[1]

		for _, line := range []string{held, rolledBack} {
			got, err := exec.Command("sh", "-c", `poplin() { printf '<%s>' "$@"; }; `+line).CombinedOutput()
			if err != nil || string(got) != want {
				t.Errorf("%s: got %s, %v; want %s", line, got, err, want)
			}
		}
	}
}

func TestUnappliedDocuments(t *testing.T) {
	cluster := schema.File{Path: "cluster.yaml", Content: []byte("{apiVersion: poplin/v1alpha1, kind: Cluster, metadata: {name: a}, " +
		"spec: {podCIDRs: [10.244.0.0/16], serviceCIDRs: [10.96.0.0/16], loadBalancerCIDRs: [192.0.2.0/28]}}")}
	list := func(port string) string {
		return "{apiVersion: v1, kind: ServiceList, items: [{metadata: {name: a}, spec: {ports: [{port: " + port + "}]}}]}"
	}
	balancer := func(ranges string) string {
		return "{apiVersion: v1, kind: Service, spec: {type: LoadBalancer, ports: [{port: 80}]}, " +
			"metadata: {name: a, annotations: {service.beta.kubernetes.io/load-balancer-source-ranges: " + ranges + "}}}"
	}

	// One parser reads all trees, because a problem must also go away in an update.
	p := parser.New()
	for _, test := range []struct {
		path, content string
		want          record.ProblemCode
	}{
		{"list.yaml", list("eighty"), "list-ignored"},
		{"list.yaml", list("80"), ""},
		{"web.yaml", balancer(strings.Repeat("office", 200)), "documents-not-applied"},
		{"web.yaml", balancer("10.0.0.0/8"), ""},
		{"kustomization.yaml", "resources: [../policies]", "documents-not-applied"},
		{"kustomization.yaml", "resources: []", ""},
	} {
		config, diagnostics := p.Parse([]schema.File{cluster, {Path: test.path, Content: []byte(test.content)}})
		if config == nil {
			t.Fatal(diagnostics)
		}

		got := unappliedDocuments(revision.State{Current: &revision.Revision{Config: config}})
		if len(got) != min(len(test.want), 1) || len(got) > 0 && (got[0].Code != test.want || !strings.HasPrefix(got[0].What, test.path)) {
			t.Errorf("%.80s: problems %v, want %q", test.content, got, test.want)
		}
	}

	var docs revision.State
	docs.Source.Tree.Warnings = schema.Diagnostics{{Severity: schema.Warning, File: "a.YML", Message: "not read"}}
	if got := unappliedDocuments(docs); len(got) != 1 || got[0].What != "a.YML: not read" {
		t.Errorf("problems %v", got)
	}
}

func TestRestrictionInMisnamedFileIsCritical(t *testing.T) {
	docs := revision.State{Current: &revision.Revision{Config: &schema.Config{}}}
	docs.Source.Tree.Unsafe = schema.Diagnostics{{Severity: schema.Error, File: "np.YAML", Message: "not read"}}

	if got := unsafeDocuments(docs); len(got) != 1 || got[0].What != "np.YAML: not read" || !got[0].WithSeverity().Critical {
		t.Errorf("problems %v", got)
	}
}

func TestRemedyForTheSavedCopy(t *testing.T) {
	for want, docs := range map[string]revision.State{
		"free space":      {Problem: "cannot save a copy of the documents", Current: &revision.Revision{}},
		"valid documents": {Problem: "the saved copy of the documents is no longer valid"},
	} {
		if got := documentProblems(docs)[0].Remedy; !strings.Contains(got, want) {
			t.Errorf("%s: the remedy is %q, want %q", docs.Problem, got, want)
		}
	}
}

// unreadyOf returns the problems of services as status has them.
func unreadyOf(list []*services.Service) []record.Problem {
	var snap round.Snapshot
	snap.Result.Services = list
	return problems.SumUp(unreadyServices(snap))
}

func TestHostThatHasNeverJoined(t *testing.T) {
	snap := roundtest.Snapshot(t, roundtest.Documents, record.Failed)
	snap.Result.Services = nil
	for want, member := range map[string]peerlist.Peer{"peer-not-joined": {}, "cut-off": {ID: "saved before the reboot"}} {
		member.Name, member.State = "node-2", record.Failed
		snap.Inputs.Members = peerlist.Snapshot{Joined: true, Peers: []peerlist.Peer{member}}
		if member.ID != "" {
			snap.Inputs.Members.Owners = []ledger.Owner{{Node: "node-2", Prefix: netip.MustParsePrefix("10.244.2.0/24")}}
		}

		got := Status("node-1", revision.State{}, snap).Problems
		if len(got) != 1 || string(got[0].Code) != want || (member.ID == "" && got[0].WithSeverity().IsAlert()) {
			t.Errorf("%+v, want %s", got, want)
		}
	}
}

func TestNewNodeThatHearsNobody(t *testing.T) {
	absent := api.Peer{State: "failed", NeverJoined: true, Subnets: make([]netip.Prefix, 1)}
	for i, c := range []struct {
		peers    []api.Peer
		critical int
	}{{[]api.Peer{absent}, 0}, {[]api.Peer{absent, absent}, 1}, {[]api.Peer{absent, absent, {State: "alive"}}, 0}} {
		got := failedPeers(c.peers, peerlist.Snapshot{}, silenceRemediesOf(nil, ""))
		got = problems.WithSeverities(got)
		if record.HealthOf(got).Critical != c.critical || slices.ContainsFunc(got, record.Problem.IsAlert) {
			t.Errorf("case %d: %+v", i, got)
		}
	}
}

// TestPodsOfLostSubnet checks that status explains why pods in a lost subnet
// are not endpoints, on this node and on others.
func TestPodsOfLostSubnet(t *testing.T) {
	subnet := netip.MustParsePrefix("10.244.7.0/24")
	in := roundtest.Inputs(t, goldentest.ClusterText+goldentest.PodText,
		peerlist.Snapshot{Joined: true, Claims: []ledger.ClaimStatus{{Prefix: subnet, Stage: ledger.Lost}}})
	snap := round.Snapshot{Inputs: in, Result: round.Compute(in, compile.New())}
	pod := snap.Result.View.Self.Pods[0]
	if got := round.PodStatus(pod, snap); got.Ready || got.Reason != "10.244.7.2 is in no subnet of this node" {
		t.Errorf("%+v", got)
	}
	peer := record.Peer{Name: "node-1", State: record.Alive, Pods: []record.Pod{pod, {Name: "host"}}}
	if got := podsOutsideSubnets([]record.Peer{peer}); len(got) != 1 || got[0].What != "pods of node-1 are not endpoints: 10.244.7.2 is in no subnet of that node" {
		t.Errorf("%+v", got)
	}
	if got := podsOutsideSubnets([]record.Peer{peer})[0].Remedy; !strings.Contains(got, "revision") {
		t.Errorf("a peer with older Subnets reports nothing itself, but the remedy is only %q", got)
	}
	peer.Subnets = []netip.Prefix{subnet}
	if got := podsOutsideSubnets([]record.Peer{peer}); len(got) > 0 {
		t.Errorf("%+v", got)
	}
}

// TestUnreadyServices checks that a service whose endpoints are all not ready
// is a problem. A service without endpoints is not.
func TestUnreadyServices(t *testing.T) {
	service := func(name string, frontends ...services.Frontend) *services.Service {
		s := &services.Service{Document: &schema.Service{}, Frontends: frontends}
		s.Document.Meta.Name = schema.Name{Namespace: "default", Name: name}
		return s
	}
	got := unreadyOf([]*services.Service{
		service("good", services.Frontend{Ready: 0, Total: 2}, services.Frontend{Ready: 1, Total: 2}),
		service("bad", services.Frontend{Ready: 0, Total: 2}, services.Frontend{Ready: 0, Total: 1}),
		service("empty", services.Frontend{}),
		service("headless"),
	})
	if len(got) != 1 || !strings.Contains(got[0].What, "service default/bad has no ready endpoint") {
		t.Errorf("%+v", got)
	}
}

// A headless service has no address that could refuse connections.
func TestUnreadyHeadlessService(t *testing.T) {
	s := &services.Service{Document: &schema.Service{Headless: true}, HeadlessTotal: 1}
	s.Document.Meta.Name = schema.Name{Namespace: "default", Name: "db"}

	got := unreadyOf([]*services.Service{s})
	if len(got) != 1 || !strings.HasPrefix(got[0].What, "service default/db has no ready endpoint: DNS gives no address;") {
		t.Errorf("%+v", got)
	}
}

// TestOversizedServices checks the problem of more endpoints than slots.
func TestOversizedServices(t *testing.T) {
	service := func(name string, endpoints int) *services.Service {
		s := &services.Service{Document: &schema.Service{}, Frontends: []services.Frontend{{Endpoints: make([]services.Endpoint, endpoints)}}}
		s.Document.Meta.Name = schema.Name{Namespace: "default", Name: name}
		return s
	}
	got := oversizedServices([]*services.Service{service("large", services.MaxSlots), service("huge", services.MaxSlots+1)})
	if len(got) != 1 || got[0].What != "service default/huge has 65536 endpoints, of which only 65535 get connections" {
		t.Errorf("%+v", got)
	}
}
