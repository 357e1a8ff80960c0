package report

import (
	"net/netip"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/problems"
	"github.com/poplin-net/poplin/cmd/poplin/internal/rounds"
	"github.com/poplin-net/poplin/cmd/poplin/revision"
	"github.com/poplin-net/poplin/overlay/ledger"
	"github.com/poplin-net/poplin/overlay/peerlist"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/services"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/parser"
)

// TestPastedRemedies runs the commands of remedies in a shell, where poplin prints its arguments.
func TestPastedRemedies(t *testing.T) {
	for name, want := range map[string]string{
		"feat(dns)@4f2c9e1": "<ack><feat(dns)@4f2c9e1>", "it's;$HOME": "<ack><it's;$HOME>", "-rc1": "<ack><--><-rc1>",
	} {
		held := documentProblems(revision.State{Held: &revision.HeldBack{Revision: name}})[0].Remedy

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
	var snap rounds.Snapshot
	snap.Result.Services = list
	return problems.SumUp(unreadyServices(snap))
}

func TestHostThatHasNeverJoined(t *testing.T) {
	snap := newPacketExplainer(t, record.Failed).Snapshot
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
