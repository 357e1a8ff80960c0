package main

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "rewrite docs/packages.md")

const modulePath = "github.com/poplin-net/poplin"

// importRule lists the packages of this module that a package may import,
// relative to the module path, and says why no others.
type importRule struct {
	pkg     string
	allowed []string // as in go list: "overlay/..." is the folder with all below it
	why     string
}

// importRules has a rule for each package. The table in docs/packages.md is
// generated from it.
var importRules = []importRule{
	{"schema", nil, "plain values that every package can import"},
	{"schema/allocator", []string{"schema"}, "pure: every node must compute the same numbers"},
	{"schema/router", []string{"schema"}, "pure: the proxy, the parser and `plan` choose the same route for a request"},
	{"schema/text", nil, "pure: decodes the text that people save, and quotes what they paste; for all packages"},
	{"schema/internal/syntax", []string{"schema"}, "pure: reads YAML and JSON, and checks no document"},
	{"schema/internal/formats", []string{"schema"}, "pure: the schema and the conversions share one meaning of each format"},
	{"schema/internal/suggest", nil, "pure: compares words"},
	{"schema/internal/conform", []string{"schema", "schema/internal/..."}, "pure: knows the kinds only from the JSON Schema"},
	{"schema/parser", []string{"schema", "schema/allocator", "schema/router", "schema/internal/..."},
		"pure: `poplin validate` runs on any machine, without a host or cluster"},
	{"schema/source", []string{"schema"}, "reads files; what they mean is the parser's job"},
	{"overlay/internal/firstlayout", nil, "a migration must not change with the types of later layouts"},
	{"overlay/internal/unknown", nil, "pure: knows only JSON"},
	{"overlay/internal/seal", nil, "pure: knows only keys and bytes"},
	{"overlay/internal/wake", nil, "two channel operations"},
	{"overlay/internal/lag", nil, "knows only how late timers fire and peers answer"},
	{"overlay/durable", []string{"overlay/internal/firstlayout"}, "one format and one way of writing for all state files"},
	{"overlay/ledger", nil, "pure: all nodes must compute the same owners; tested against a model"},
	{"overlay/record", []string{"overlay/ledger", "overlay/internal/unknown"}, "pure: the data that nodes exchange"},
	{"overlay/peerlist", []string{"overlay/ledger", "overlay/record"}, "plain values: the planner reads the members without gossip"},
	{"overlay/gossip", []string{"overlay/record", "overlay/internal/wake", "overlay/internal/lag"},
		"transports messages without knowing their contents"},
	{"overlay/membership", []string{"overlay/..."}, "can be tested without a kernel"},
	{"overlay/udp", nil, "the data path knows only peers and packets"},
	{"overlay/udp/udptest", []string{"overlay/udp"}, "in-memory devices and networks for tests"},
	{"overlay/probe", []string{"overlay/internal/wake", "overlay/internal/lag"}, "probes the addresses that it is given"},
	{"reconciler", nil, "the engine knows only objects: no netlink, YAML or gossip"},
	{"reconciler/object", []string{"schema", "reconciler"}, "plain values: the kinds of objects on a node"},
	{"reconciler/wake", nil, "waits and pauses, for all packages of `reconciler` and `cmd`"},
	{"reconciler/hosttest", nil, "network namespaces for the tests of all packages"},
	{"reconciler/goldentest", []string{"schema", "schema/parser", "overlay/record", "reconciler/view"}, "reads the inputs of golden tests"},
	{"reconciler/view", []string{"overlay/record"}, "plain values that pure packages can import"},
	{"reconciler/services", []string{"schema", "overlay/record", "reconciler/view"}, "nftables, DNS and `explain` share one set of rules"},
	{"reconciler/policy", []string{"schema", "reconciler", "reconciler/object", "reconciler/view"},
		"pure: nftables, `plan` and `explain` share one meaning of NetworkPolicy"},
	{"reconciler/compile", []string{"schema", "reconciler", "reconciler/object", "reconciler/view", "reconciler/services",
		"reconciler/policy", "reconciler/discovery"}, "pure: the same inputs always give the same desired state"},
	{"reconciler/discovery", []string{"schema", "overlay/record", "reconciler/view", "reconciler/services"}, "pure: computes DNS records without serving them"},
	{"reconciler/discovery/dns", []string{"reconciler/discovery", "reconciler/listen"}, "serves the records that it is given"},
	{"reconciler/discovery/resolved", nil, "only configures systemd-resolved"},
	{"reconciler/docker", []string{"schema", "reconciler/view"}, "knows only Docker's API, and reports containers as plain values"},
	{"reconciler/health", []string{"schema", "reconciler/view"}, "runs the probes that it is given"},
	{"reconciler/announce", nil, "announces the addresses that it is given"},
	{"reconciler/listen", nil, "listens on the sockets that it is given"},
	{"reconciler/linux", []string{"schema", "overlay/durable", "reconciler", "reconciler/object"}, "a target applies operations; it does not compute the desired state"},
	{"reconciler/nft/ruleset", []string{"schema", "reconciler", "reconciler/object"}, "pure: rules can be tested and traced without a kernel"},
	{"reconciler/nft", []string{"schema", "reconciler", "reconciler/object", "reconciler/nft/ruleset"}, "a target applies operations; it does not compute the desired state"},
	{"reconciler/nft/churntest", nil, "generates load for tests"},
	{"reconciler/tunnel", []string{"reconciler", "reconciler/object", "reconciler/listen", "overlay/udp"}, "a target; the only one with a data path of its own"},
	{"reconciler/wireguard", []string{"overlay/durable", "reconciler", "reconciler/object"}, "a target applies operations; it does not compute the desired state"},
	{"systemd", nil, "unit files and their test"},
	{"cmd/internal/panics", nil, "turns a panic into an error"},
	{"cmd/poplin/internal/compat", nil, "tests against the fixtures of releases"},
	{"cmd/poplin/internal/delivery", []string{"overlay/membership", "overlay/record", "reconciler/view", "cmd/poplin/planner",
		"cmd/poplin/internal/rounds", "cmd/poplin/revision", "cmd/poplin/internal/admission/history",
		"cmd/poplin/internal/sync/syncstate"}, "the daemon's side of `poplin sync`; it fetches nothing"},
	{"cmd/poplin/internal/author/clone", []string{"schema", "schema/source", "cmd/internal/deploy"},
		"asks git what hosts will not get; the daemon never imports it"},
	{"cmd/poplin/internal/sync/syncstate", []string{"schema/source", "overlay/record"},
		"all that the daemon knows of `poplin sync`"},
	{"cmd/poplin/internal/sync/gitsync", []string{"schema/...", "overlay/durable", "cmd/poplin/internal/sync/syncstate",
		"cmd/internal/panics", "cmd/internal/deploy"}, "runs without privileges, and fetches; the daemon never imports it"},
	{"cmd/poplin/internal/admission", []string{"schema", "cmd/poplin/internal/admission/changes",
		"cmd/poplin/internal/admission/history", "cmd/poplin/internal/rollout", "cmd/internal/panics"},
		"pure: the daemon and `plan` share one decision"},
	{"cmd/poplin/internal/admission/changes", []string{"schema", "schema/router"},
		"pure: compares documents for the guards, `plan` and `history`"},
	{"cmd/poplin/internal/admission/history", []string{"cmd/poplin/internal/admission/changes"},
		"pure: the last revisions, and their reverts"},
	{"cmd/poplin/internal/admission/hostcheck", []string{"schema", "reconciler/policy", "cmd/poplin/planner", "cmd/poplin/revision",
		"cmd/poplin/internal/admission/hostfit"}, "pure: it is told about the host and its containers"},
	{"cmd/poplin/internal/admission/hostfit", []string{"schema", "reconciler/view", "cmd/poplin/internal/admission/changes"},
		"pure: `init`, `plan`, `status` and the daemon share one check"},
	{"cmd/poplin/internal/admission/hostfacts", []string{"schema", "reconciler/object", "reconciler/discovery/resolved",
		"cmd/poplin/internal/admission/hostfit"}, "only reads the host"},
	{"cmd/poplin/internal/rollout", []string{"schema", "overlay/record"}, "pure: the probation is tested against random schedules"},
	{"cmd/poplin/internal/rollout/runner", []string{"schema", "overlay/durable", "overlay/membership", "overlay/record",
		"reconciler/view", "cmd/poplin/api", "cmd/poplin/internal/rounds", "cmd/poplin/revision", "cmd/poplin/internal/admission/...",
		"cmd/poplin/internal/delivery", "cmd/poplin/internal/rollout"},
		"has the effects of a probation, and makes none of its decisions"},
	{"cmd/poplin/internal/rollout/progress", []string{"overlay/record", "cmd/poplin/api", "cmd/poplin/internal/sync/syncstate",
		"cmd/poplin/revision"}, "pure: the commands and the page share one answer to what a node does with a revision"},
	{"cmd/poplin/internal/subjects/containers", []string{"schema", "overlay/durable", "overlay/ledger", "overlay/record", "reconciler/...",
		"cmd/poplin/api", "cmd/poplin/planner", "cmd/poplin/internal/rounds", "cmd/poplin/revision", "cmd/internal/deploy",
		"cmd/poplin/internal/monitor/sockets"},
		"one source for each container engine; it gets the rounds as a few functions"},
	{"cmd/poplin/internal/monitor", []string{"schema", "overlay/...", "reconciler/...", "cmd/poplin/api", "cmd/poplin/planner",
		"cmd/poplin/internal/rounds", "cmd/poplin/revision", "cmd/poplin/internal/admission/hostfit", "cmd/internal/panics",
		"cmd/poplin/internal/monitor/firewall", "cmd/poplin/internal/problems", "cmd/poplin/internal/monitor/sockets"},
		"checks the effect of rounds; it gets them as a few functions"},
	{"cmd/poplin/internal/monitor/firewall", []string{"schema", "overlay/record", "reconciler/nft/ruleset", "reconciler/services",
		"reconciler/view", "cmd/poplin/planner", "cmd/poplin/internal/rounds"}, "knows the packets that a host must pass; it reads no rules"},
	{"cmd/poplin/internal/problems", []string{"overlay/record", "reconciler/compile", "reconciler/view", "cmd/poplin/revision",
		"cmd/poplin/internal/rounds"}, "orders and shortens the problems that it is given; it finds none"},
	{"cmd/poplin/internal/rounds", []string{"schema", "reconciler", "reconciler/services", "cmd/poplin/api", "cmd/poplin/planner",
		"overlay/record", "reconciler/object", "reconciler/view"}, "plain values, so that no part of the daemon imports its output"},
	{"cmd/poplin/internal/subjects/web", []string{"schema", "overlay/record", "reconciler/compile", "reconciler/object", "reconciler/services",
		"reconciler/view", "cmd/internal/companion", "cmd/internal/ingress", "cmd/poplin/api", "cmd/poplin/planner", "cmd/poplin/internal/rounds",
		"reconciler/policy"},
		"the daemon's side of `poplin-ingress`; it serves no request from outside"},
	{"cmd/poplin/internal/subjects/projects", []string{"schema", "overlay/membership", "overlay/record", "reconciler/services", "reconciler/view",
		"cmd/internal/companion", "cmd/internal/deploy", "cmd/poplin/api", "cmd/poplin/planner", "cmd/poplin/revision",
		"cmd/poplin/internal/subjects/containers", "cmd/poplin/internal/rounds", "cmd/poplin/internal/monitor/sockets", "reconciler/health"},
		"says when a host may deploy; it starts no container"},
	{"cmd/poplin/internal/alerts", []string{"schema", "overlay/membership", "overlay/record", "reconciler/compile", "reconciler/view",
		"cmd/internal/companion", "cmd/internal/notify", "cmd/poplin/api", "cmd/poplin/internal/rounds", "cmd/poplin/internal/delivery",
		"cmd/poplin/internal/rollout/progress"}, "says what is serious; it sends no message"},
	{"cmd/poplin/internal/author/compose", []string{"schema", "schema/parser", "schema/source", "schema/text", "cmd/internal/deploy",
		"cmd/internal/compose", "cmd/poplin/internal/author/clone"},
		"checks the compose files beside the documents; the daemon never imports it"},
	{"cmd/poplin/internal/author/provision", []string{"schema", "reconciler/wireguard", "cmd/internal/deploy", "cmd/internal/notify",
		"cmd/poplin/internal/sync/gitsync"}, "collects the settings of a new host; it does not know how they get there"},
	{"cmd/poplin/internal/monitor/sockets", nil, "reads the kernel's table, and judges nothing"},
	{"cmd/poplin/internal/author/remote", nil, "knows only ssh"},
	{"cmd/poplin/internal/author/scaffold", []string{"schema", "schema/parser", "schema/source", "cmd/internal/deploy", "cmd/poplin/api",
		"cmd/poplin/internal/author/clone", "cmd/poplin/internal/author/compose"}, "writes documents; it asks no host"},
	{"cmd/poplin/internal/subjects/members/revocation", []string{"schema", "overlay/durable", "overlay/membership", "reconciler", "reconciler/object",
		"reconciler/view", "cmd/poplin/api", "cmd/poplin/revision", "cmd/internal/panics", "cmd/poplin/internal/rollout/..."},
		"locks former members out without the planner or the compiler, which may be what fails"},
	{"cmd/poplin/internal/subjects/members/nodekeys", []string{"schema/...", "overlay/ledger", "overlay/membership", "overlay/record", "reconciler/linux",
		"reconciler/compile", "reconciler/view", "reconciler/wireguard", "cmd/poplin/api", "cmd/poplin/revision",
		"overlay/durable", "cmd/poplin/internal/rollout", "cmd/poplin/internal/rollout/runner"},
		"the daemon and `enroll` share one idea of which key a host has to commit"},
	{"cmd/poplin/internal/subjects/mesh", []string{"schema", "overlay/probe",
		"reconciler/compile", "reconciler/object", "reconciler/view", "reconciler/wireguard",
		"cmd/poplin/api", "cmd/poplin/planner", "cmd/poplin/internal/rounds"}, "chooses among the paths that the compiler has laid out"},
	{"cmd/poplin/internal/subjects/mesh/names", []string{"schema", "overlay/durable", "reconciler/compile", "reconciler/view",
		"reconciler/wireguard", "cmd/poplin/planner", "cmd/poplin/internal/rounds"}, "rounds never wait for DNS"},
	{"cmd/poplin/internal/author/clients", []string{"schema", "schema/parser", "reconciler/compile"},
		"writes the Pod and the file of a WireGuard client; the compiler connects it"},
	{"cmd/poplin/internal/subjects/policies/access", []string{"schema", "reconciler/policy"}, "pure: compares what two revisions allow, for `plan`"},
	{"cmd/poplin/internal/author/review", []string{"schema/...", "reconciler/compile", "reconciler/object", "cmd/poplin/api",
		"cmd/poplin/planner", "cmd/poplin/revision", "cmd/poplin/internal/admission/...", "cmd/poplin/internal/rollout",
		"cmd/poplin/internal/author/clone", "cmd/poplin/internal/sync/gitsync", "cmd/poplin/internal/author/compose", "reconciler/view"},
		"`plan --base` reads only files and git; the daemon never imports it"},
	{"cmd/poplin/internal/status/listing", []string{"schema", "overlay/record", "reconciler/view", "reconciler/services", "cmd/poplin/api",
		"cmd/poplin/planner", "cmd/poplin/internal/rounds", "reconciler/discovery", "reconciler/policy"},
		"pure: selects and pages the pods and services of the whole cluster"},
	{"cmd/poplin/internal/subjects/scraping", []string{"schema", "overlay/record", "reconciler/listen", "reconciler/policy", "reconciler/view",
		"cmd/poplin/api", "cmd/poplin/planner", "cmd/poplin/internal/rounds", "cmd/poplin/internal/status/listing"},
		"answers Prometheus from the last round; it changes nothing"},
	{"cmd/poplin/internal/ui", []string{"schema", "overlay/record", "cmd/internal/notify", "cmd/poplin/api",
		"cmd/poplin/internal/rollout/progress"},
		"the page is a client of the socket; the daemon never imports it"},
	{"cmd/poplin/revision", []string{"overlay/durable", "schema", "schema/parser", "schema/source", "cmd/poplin/internal/admission",
		"cmd/poplin/internal/admission/changes", "cmd/poplin/internal/admission/history", "cmd/poplin/internal/rollout"},
		"selects the revision to follow, without knowing its effects"},
	{"cmd/poplin/planner", []string{"schema", "cmd/internal/ingress",
		"overlay/ledger", "overlay/peerlist", "overlay/record", "reconciler",
		"reconciler/object", "reconciler/view", "reconciler/services", "reconciler/compile",
		"reconciler/policy", "cmd/poplin/revision", "cmd/poplin/internal/admission/hostfit", "cmd/poplin/internal/admission/changes",
		"cmd/poplin/internal/subjects/policies/access", "cmd/poplin/internal/rollout",
		"cmd/poplin/internal/admission"}, "pure: the daemon and `plan` share one function"},
	{"cmd/poplin/api", []string{"schema", "overlay/record", "reconciler", "reconciler/object", "reconciler/view",
		"reconciler/discovery", "cmd/poplin/revision", "cmd/poplin/planner", "cmd/internal/panics",
		"cmd/poplin/internal/admission/history", "cmd/poplin/internal/sync/syncstate"},
		"types, client and server of the API socket"},
	{"cmd/poplin/plugin", []string{"schema", "reconciler/linux", "cmd/poplin/api", "cmd/poplin/internal/subjects/containers",
		"cmd/poplin/planner"}, "translates requests of container engines; the daemon does the rest"},
	{"cmd/poplin/report", []string{"schema/...", "overlay/...", "reconciler/...", "cmd/poplin/api", "cmd/poplin/planner",
		"cmd/poplin/revision", "cmd/poplin/internal/admission", "cmd/poplin/internal/admission/changes",
		"cmd/poplin/internal/admission/history", "cmd/poplin/internal/admission/hostcheck", "cmd/poplin/internal/admission/hostfit",
		"cmd/poplin/internal/rollout", "cmd/poplin/internal/sync/syncstate", "cmd/poplin/internal/rounds",
		"cmd/poplin/internal/monitor/firewall", "cmd/poplin/internal/problems"},
		"reads nothing itself, so reports can be tested without a daemon"},
	{"cmd/poplin/metrics", []string{"overlay/record", "reconciler/...", "cmd/poplin/api", "cmd/poplin/report",
		"cmd/poplin/internal/subjects/scraping"},
		"exports the state that it is given"},
	{"cmd/poplin/supervisor", nil, "what a process tells systemd"},
	{"cmd/poplin/lab", []string{"schema", "schema/parser", "schema/source", "overlay/durable", "reconciler/linux", "cmd/poplin/api",
		"cmd/internal/ingress", "cmd/internal/kernel"}, "the lab runs the real binary instead of importing the daemon"},
	{"cmd/poplin/daemon", []string{"schema/...", "overlay/...", "reconciler/...", "cmd/poplin/...", "cmd/internal/kernel"},
		"connects all parts; only the command imports it"},
	{"cmd/poplin/internal/cli", []string{"schema/...", "overlay/record", "reconciler", "reconciler/object", "reconciler/view",
		"reconciler/discovery", "cmd/poplin/...", "cmd/internal/journal", "cmd/internal/notify"}, "flags and output only"},
	{"cmd/poplin", []string{"cmd/poplin/internal/cli"}, "only starts the commands; it has the lab tests, and the tests of the repository"},
	{"cmd/internal/companion", nil, "the restricted sockets of the programs beside the daemon"},
	{"cmd/internal/ingress", []string{"schema", "schema/router", "cmd/internal/companion"},
		"all that the daemon and its proxies know of each other"},
	{"cmd/poplin-ingress/internal/certificates", []string{"cmd/internal/ingress", "overlay/durable"},
		"gets certificates for the names that it is given; it knows no routes"},
	{"cmd/poplin-ingress/internal/passwords", []string{"schema", "cmd/internal/ingress"}, "checks passwords, and knows no HTTP"},
	{"cmd/poplin-ingress/internal/proxy", []string{"schema", "schema/router", "cmd/internal/ingress",
		"cmd/poplin-ingress/internal/passwords"}, "serves the table that it is given"},
	{"cmd/poplin-ingress/internal/external", []string{"cmd/internal/ingress"}, "turns the external names of a table into endpoints"},
	{"cmd/poplin-ingress", []string{"cmd/internal/ingress", "cmd/internal/journal", "cmd/poplin-ingress/...", "cmd/poplin/supervisor",
		"overlay/durable", "cmd/internal/build"}, "faces the internet and stays small: it links neither the daemon nor the parser"},
	{"cmd/poplin-deploy/internal/files", []string{"cmd/internal/deploy", "cmd/internal/kernel", "overlay/durable"},
		"root reads and writes where containers can; it knows nothing of Docker"},
	{"cmd/poplin-deploy/internal/docker", nil, "knows only Docker"},
	{"cmd/internal/compose", nil, "reads and edits texts; it runs no program"},
	{"cmd/poplin-deploy/internal/project", []string{"overlay/durable", "cmd/internal/deploy", "cmd/internal/compose",
		"cmd/poplin-deploy/internal/docker", "cmd/poplin-deploy/internal/files"}, "has the steps of a deployment; it is told when to take them"},
	{"cmd/poplin-deploy/internal/agent", []string{"schema", "cmd/internal/deploy", "cmd/poplin-deploy/internal/files",
		"cmd/poplin-deploy/internal/project"}, "decides which step is next; it does not know Docker"},
	{"cmd/poplin-deploy", []string{"schema", "cmd/internal/build", "cmd/internal/companion", "cmd/internal/deploy", "cmd/internal/journal",
		"cmd/poplin-deploy/..."}, "starts containers and has their passwords, and links no part of the daemon"},
	{"cmd/poplin-notify/internal/attempt", nil, "why a message was not delivered"},
	{"cmd/poplin-notify/internal/targets", []string{"cmd/poplin-notify/internal/attempt"},
		"delivers the message that it is given; it knows nothing of the cluster"},
	{"cmd/poplin-notify/internal/tracker", []string{"overlay/record", "cmd/internal/notify", "cmd/poplin-notify/internal/attempt"},
		"pure: decides what is told, and when"},
	{"cmd/poplin-notify", []string{"schema", "overlay/durable", "overlay/record", "cmd/internal/build", "cmd/internal/companion",
		"cmd/internal/journal", "cmd/internal/notify", "cmd/poplin-notify/..."}, "has the secret URLs, and links no part of the daemon"},
	{"cmd/internal/notify", []string{"overlay/record", "cmd/internal/companion"}, "all that the daemon and its notifier know of each other"},
	{"cmd/internal/deploy", []string{"schema", "cmd/internal/companion"}, "all that the daemon, sync and the deployer know of each other"},
	{"cmd/internal/build", nil, "the version of the programs beside the daemon"},
	{"cmd/internal/journal", nil, "one format of log lines for all programs"},
	{"cmd/internal/kernel", nil, "the oldest supported kernel, for all programs"},
	{"cmd/internal/manual", nil, "only tests import it"},
	{"cmd/internal/browser", nil, "drives Chromium for the tests and benchmarks of the page"},
	{"cmd/poplin-bench", []string{"schema", "cmd/poplin/lab", "cmd/poplin/api", "cmd/internal/browser", "cmd/internal/companion",
		"cmd/internal/ingress", "overlay/gossip", "overlay/membership", "overlay/record"}, "measures the real binary; it simulates only peers"},
}

// libraryRule lists the packages that may import a library or a part of the
// standard library.
type libraryRule struct {
	path string // with everything below it
	only []string
	why  string
}

// libraryRules restricts imports. Libraries without a rule are allowed
// everywhere.
var libraryRules = []libraryRule{
	{"github.com/vishvananda/netlink", []string{"reconciler/linux", "cmd/poplin/lab", "cmd/poplin/internal/admission/hostfacts",
		"cmd/poplin/internal/subjects/containers"},
		"only reconciler/linux changes the links and routes of the host; the others read it, or change containers and the lab"},
	{"github.com/vishvananda/netns", []string{"reconciler/linux", "cmd/poplin/lab"}, "changing the namespace of a thread is error-prone"},
	{"github.com/google/nftables", []string{"reconciler/nft", "reconciler/nft/ruleset", "cmd/poplin/lab"},
		"its encodings have pitfalls that only these packages handle; the lab has a few rules for its routers"},
	{"github.com/mdlayher/netlink", []string{"reconciler/nft", "cmd/poplin/internal/subjects/mesh"}, "for nftables and conntrack only"},
	{"github.com/google/go-containerregistry", []string{"cmd/poplin/internal/sync/gitsync"}, "only the agent talks to registries"},
	{"github.com/hashicorp/memberlist", []string{"overlay/gossip"}, "the gossip library can be replaced in one place"},
	{"golang.zx2c4.com/wireguard", []string{"reconciler/wireguard"}, "kernel and userspace devices have one interface"},
	{"go.yaml.in/yaml", []string{"schema/internal/syntax", "schema/internal/conform", "schema/parser",
		"cmd/poplin/lab", "cmd/poplin/internal/author/compose", "cmd/internal/compose"},
		"documents have one parser; the lab changes a field of a copy, and compose files are no documents"},
	{"github.com/santhosh-tekuri/jsonschema", []string{"schema/internal/conform"}, "documents have one parser"},
	{"github.com/fsnotify/fsnotify", []string{"schema/source", "overlay/gossip", "reconciler/linux", "cmd/poplin/internal/subjects/web"},
		"for the documents, the gossip key, managed files and the resolv.conf of proxies"},
	{"github.com/coreos/go-systemd", []string{"cmd/poplin/supervisor", "cmd/poplin/internal/subjects/web"},
		"for the process itself, and for the units of proxies"},
	{"github.com/prometheus", []string{"cmd/poplin/metrics", "cmd/poplin/internal/subjects/web"}, "other packages count in plain values"},
	{"github.com/mholt/acmez", []string{"cmd/poplin-ingress/internal/certificates"}, "the program `poplin` must not link it"},
	{"github.com/nicholas-fedor/shoutrrr", []string{"cmd/poplin-notify/internal/targets"},
		"its errors contain secret URLs; the program `poplin` must not link it"},
	{"github.com/spf13", []string{"cmd/poplin/internal/cli", "cmd/poplin-notify", "cmd/poplin-deploy", "cmd/internal/manual"},
		"only the commands have flags"},
	{"os", notIn(pure), "pure packages read no files or environment"},
	{"github.com/miekg/dns", []string{"reconciler/discovery", "reconciler/discovery/dns", "cmd/poplin/plugin",
		"cmd/poplin/internal/rollout/runner", "cmd/poplin-bench", "cmd/poplin-ingress/internal/certificates"},
		"DNS records, messages and resolv.conf"},
	{"github.com/containernetworking/cni", []string{"cmd/poplin/plugin"}, "only the plugin knows CNI"},
	{"net", append(notIn(pure), "reconciler/object", "overlay/record"), "pure packages use net/netip; only MAC addresses need net"},
	{"syscall", notIn(pure), "pure packages make no system calls"},
	{"golang.org/x/sys", notIn(pure), "pure packages make no system calls"},
	{"unsafe", []string{"overlay/udp", "reconciler/discovery/dns", "reconciler/linux", "reconciler/nft", "cmd/poplin/lab"}, "for system calls only"},
}

// pure are the packages without side effects.
var pure = []string{
	"schema/internal/syntax", "schema/internal/formats", "schema/internal/suggest", "schema/internal/conform",
	"schema", "schema/allocator", "schema/text", "schema/parser", "overlay/ledger", "overlay/internal/unknown", "overlay/record",
	"reconciler", "reconciler/object", "reconciler/view", "reconciler/services", "reconciler/compile", "reconciler/discovery",
	"reconciler/policy", "overlay/internal/seal", "schema/router", "overlay/peerlist",
}

// notIn returns all packages that are not in some.
func notIn(some []string) []string {
	var out []string
	for _, r := range importRules {
		if !slices.Contains(some, r.pkg) {
			out = append(out, r.pkg)
		}
	}
	return out
}

// listedPackage is a package in the output of go list.
type listedPackage struct {
	ImportPath, Dir, Doc               string
	GoFiles, TestGoFiles, XTestGoFiles []string
	Imports                            []string
}

// name returns the import path relative to the module.
func (p listedPackage) name() string { return strings.TrimPrefix(p.ImportPath, modulePath+"/") }

func listPackages(t *testing.T) []listedPackage {
	t.Helper()
	command := exec.Command("go", "list", "-json=ImportPath,Dir,Doc,GoFiles,TestGoFiles,XTestGoFiles,Imports", modulePath+"/...")
	var stderr bytes.Buffer
	command.Stderr = &stderr
	text, err := command.Output()
	if err != nil {
		t.Fatalf("go list: %v\n%s", err, &stderr)
	}
	var out []listedPackage
	for decoder := json.NewDecoder(bytes.NewReader(text)); ; {
		var p listedPackage
		if err := decoder.Decode(&p); err == io.EOF {
			return out
		} else if err != nil {
			t.Fatal(err)
		}
		out = append(out, p)
	}
}

// TestImportTable checks all imports against the rules, except those of tests.
func TestImportTable(t *testing.T) {
	t.Parallel()
	seen := map[string]bool{}
	for _, p := range listPackages(t) {
		i := slices.IndexFunc(importRules, func(r importRule) bool { return r.pkg == p.name() })
		if i < 0 {
			t.Errorf("%s is not in the import table: add a rule, and a reason", p.name())
			continue
		}
		seen[p.name()] = true
		for _, imported := range p.Imports {
			if err := importRules[i].check(imported); err != nil {
				t.Error(err)
			}
			for _, rule := range libraryRules {
				if err := rule.check(p.name(), imported); err != nil {
					t.Error(err)
				}
			}
		}
	}
	for _, r := range importRules {
		if !seen[r.pkg] {
			t.Errorf("%s is in the import table, but there is no such package", r.pkg)
		}
	}
}

func (r importRule) check(imported string) error {
	pkg, found := strings.CutPrefix(imported, modulePath+"/")
	matches := func(pattern string) bool {
		folder, all := strings.CutSuffix(pattern, "/...")
		return pkg == folder || all && strings.HasPrefix(pkg, folder+"/")
	}
	isLower := strings.HasPrefix(r.pkg, "overlay") || strings.HasPrefix(r.pkg, "schema")
	if found && isLower && (strings.HasPrefix(pkg, "reconciler") || strings.HasPrefix(pkg, "cmd")) {
		return fmt.Errorf("%s imports %s: imports run downwards only", r.pkg, pkg)
	}
	if !found || pkg == "reconciler/wake" || pkg == "schema/text" || slices.ContainsFunc(r.allowed, matches) {
		return nil
	}
	return fmt.Errorf("%s imports %s: %s", r.pkg, pkg, r.why)
}

func (r libraryRule) check(pkg, imported string) error {
	if imported != r.path && !strings.HasPrefix(imported, r.path+"/") || imported == "net/netip" || slices.Contains(r.only, pkg) {
		return nil
	}
	return fmt.Errorf("%s imports %s, which only %v may: %s", pkg, imported, r.only, r.why)
}

// TestPackagesPage checks that docs/packages.md is up to date. -update rewrites it.
func TestPackagesPage(t *testing.T) {
	const path = "../../docs/packages.md"
	if *update {
		must(t, os.WriteFile(path, []byte(packagesPage()), 0o644))
	}

	text, err := os.ReadFile(path)
	must(t, err)
	if string(text) != packagesPage() {
		t.Errorf("%s is out of date: run go test ./cmd/poplin -run PackagesPage -update", path)
	}
}

const packagesPreface = "<!-- Generated by `go test ./cmd/poplin -run PackagesPage -update`. Do not edit. -->\n" + `
# Packages

This page is for contributors. It lists each Go package of Poplin, what it may import, and why. A test enforces these rules for all code but
tests. To add a package or an import, change the rules in ` + "`cmd/poplin/imports_test.go`" + `.

## Imports within the module

` + "`overlay/...` means that folder and all below it. Every package may also import `schema/text`.\n" +
	"Every package outside `schema` and `overlay` may import `reconciler/wake`.\n\n"

// packagesPage formats the rules for docs/packages.md.
func packagesPage() string {
	var b strings.Builder
	b.WriteString(packagesPreface)
	b.WriteString("| package | may import (of this module) | reason |\n|---|---|---|\n")
	for _, r := range importRules {
		may := "–"
		if len(r.allowed) > 0 {
			may = strings.Join(r.allowed, ", ")
		}
		fmt.Fprintf(&b, "| `%s` | %s | %s |\n", r.pkg, may, r.why)
	}

	b.WriteString("\n## Libraries\n\n")
	b.WriteString("A rule also covers the packages below its path. Libraries without a rule are allowed everywhere, as is `net/netip`.\n")
	b.WriteString("\n| import | only in | why |\n|---|---|---|\n")
	for _, r := range libraryRules {
		if others := notIn(r.only); len(others) < len(r.only) { // the shorter list
			fmt.Fprintf(&b, "| `%s` | not in %s | %s |\n", r.path, strings.Join(others, ", "), r.why)
			continue
		}
		fmt.Fprintf(&b, "| `%s` | %s | %s |\n", r.path, strings.Join(r.only, ", "), r.why)
	}
	return b.String()
}
