package main

import (
	"bytes"
	"cmp"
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

var update = flag.Bool("update", false, "rewrite cmd/poplin/PACKAGES.md")

const modulePath = "github.com/poplin-net/poplin"

// libraryRule lists the packages that may import a library or a part of the
// standard library.
type libraryRule struct {
	path string   // with everything below it
	only []string // patterns, as in role.folders
	why  string
}

// libraryRules restricts imports. Libraries without a rule are allowed
// everywhere.
var libraryRules = []libraryRule{
	{"github.com/vishvananda/netlink", []string{"reconciler/linux", "cmd/internal/lab", "cmd/poplin/internal/revision/hostfacts",
		"cmd/poplin/internal/subjects/containers", "cmd/poplin/internal/subjects/firewall/host", "reconciler/sockets"},
		"only reconciler/linux changes the links and routes of the host; the others read it, or change containers and the lab"},
	{"github.com/vishvananda/netns", []string{"reconciler/linux", "cmd/internal/lab"}, "changing the namespace of a thread is error-prone"},
	{"github.com/google/nftables", []string{"reconciler/nft", "reconciler/nft/ruleset", "cmd/internal/lab",
		"cmd/poplin/internal/subjects/firewall/table"},
		"its encodings have pitfalls that only these packages handle; the lab has a few rules for its routers"},
	{"github.com/mdlayher/netlink", []string{"reconciler/nft", "cmd/poplin/internal/subjects/mesh"}, "for nftables and conntrack only"},
	{"github.com/google/go-containerregistry", []string{"cmd/poplin/internal/gitsync"}, "only the agent talks to registries"},
	{"github.com/hashicorp/memberlist", []string{"overlay/gossip"}, "the gossip library can be replaced in one place"},
	{"golang.zx2c4.com/wireguard", []string{"reconciler/wireguard"}, "kernel and userspace devices have one interface"},
	{"go.yaml.in/yaml", []string{"schema/internal/syntax", "schema/internal/conform", "schema/parser",
		"cmd/internal/lab", "cmd/poplin/internal/author/compose", "cmd/internal/compose", "cmd/poplin/internal/author/secrets",
		"cmd/poplin/internal/author/scaffold"},
		"documents have one parser; the lab changes a field of a copy, and the files of compose and sops are no documents"},
	{"github.com/santhosh-tekuri/jsonschema", []string{"schema/internal/conform"}, "documents have one parser"},
	{"github.com/fsnotify/fsnotify", []string{"schema/source", "overlay/gossip", "reconciler/linux",
		"cmd/poplin/internal/subjects/units/systemd", "cmd/poplin/internal/health/monitor"},
		"for the documents, the gossip key, managed files, the resolv.conf of units and the configuration of nftables"},
	{"github.com/coreos/go-systemd", []string{"cmd/internal/supervisor", "cmd/poplin/internal/subjects/units/systemd"},
		"for the process itself, and for the units in pods"},
	{"github.com/prometheus", []string{"cmd/poplin/internal/health/metrics", "cmd/poplin/internal/subjects/web",
		"cmd/poplin-deploy/internal/inventory",
		"reconciler/sockets"}, "other packages count in plain values; the last two only read /proc with procfs"},
	{"github.com/mholt/acmez", []string{"cmd/poplin-ingress/internal/certificates"}, "the program `poplin` must not link it"},
	{"github.com/nicholas-fedor/shoutrrr", []string{"cmd/poplin-notify/internal/targets"},
		"its errors contain secret URLs; the program `poplin` must not link it"},
	{"filippo.io/age", []string{"cmd/poplin-deploy/internal/secrets"}, "only the deployer decrypts"},
	{"github.com/spf13", []string{"cmd/poplin/internal/cli/...", "cmd/poplin-notify", "cmd/poplin-deploy", "cmd/internal/manual"},
		"only the commands have flags"},
	{"github.com/miekg/dns", []string{"reconciler/discovery", "reconciler/discovery/dns", "cmd/poplin/internal/plugin",
		"cmd/poplin/internal/revision/rollout/runner", "cmd/poplin-bench", "cmd/poplin-ingress/internal/certificates"},
		"DNS records, messages and resolv.conf"},
	{"github.com/containernetworking/cni", []string{"cmd/poplin/internal/plugin"}, "only the plugin knows CNI"},
	{"unsafe", []string{"overlay/udp", "reconciler/discovery/dns", "reconciler/linux", "reconciler/nft", "cmd/internal/lab"},
		"for system calls only"},
}

// impure are the libraries that pure packages must not import. They use net/netip; only those with MAC addresses need net.
var (
	impure         = []string{"os", "net", "syscall", "golang.org/x/sys"}
	withMACAddress = []string{"reconciler/object", "overlay/record"}
)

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
	all := listPackages(t)

	for _, p := range all {
		for _, imported := range p.Imports {
			if err := checkImport(p.name(), imported); err != nil {
				t.Error(err)
			}
		}
		if roleOf(p.name()).name == "" {
			t.Errorf("%s has no role: move it into the folder of one, or add it in roles_test.go", p.name())
		}
	}

	for _, r := range roles {
		for _, folder := range r.folders {
			if !slices.ContainsFunc(all, func(p listedPackage) bool { return isIn(p.name(), []string{folder}) }) {
				t.Errorf("the role %q has %s, but there is no such package", r.name, folder)
			}
		}
	}
}

func TestImportRulesRefuse(t *testing.T) {
	for _, c := range []struct{ pkg, imported string }{
		{internal + "revision/admission", internal + "subjects/web/rules"},
		{internal + "revision/admission", internal + "subjects"},
		{internal + "revision", internal + "round"},
		{internal + "plan", internal + "explain"},
		{internal + "health/monitor", internal + "subjects/new"},
		{"cmd/poplin/api", internal + "display"},
		{internal + "subjects/new/rules", internal + "subjects/contract"},
		{internal + "subjects/new/view", internal + "subjects/new"},
		{internal + "subjects/new", internal + "author/remote"},
		{"cmd/poplin/internal/daemon", internal + "gitsync"},
		{"cmd/poplin-ingress/internal/new", "schema/parser"},
		{"reconciler/nft", "reconciler/compile"},
		{"overlay/gossip", "reconciler/dockerapi"},
		{"overlay/gossip", "schema"},
		{"reconciler/compile", "schema/parser"},
		{"reconciler/discovery/dns", "overlay/gossip"},
		{internal + "subjects/new/rules", internal + "revision"},
		{internal + "subjects/new/rules", internal + "subjects/new/view"},
		{internal + "gitsync", internal + "daemon"},
		{internal + "gitsync", "reconciler/nft"},
		{internal + "author/review", internal + "subjects/firewall"},
	} {
		if checkImport(c.pkg, modulePath+"/"+c.imported) == nil {
			t.Errorf("%s may import %s", c.pkg, c.imported)
		}
	}

	for _, library := range []string{"os", "net/http", "github.com/vishvananda/netlink"} {
		if checkImport(internal+"subjects/new/rules", library) == nil {
			t.Errorf("rules may import %s", library)
		}
	}
}

// checkImport returns an error if a package, whose path is relative to the module, must not import another one.
func checkImport(pkg, imported string) error {
	own := roleOf(pkg)
	name, isOurs := strings.CutPrefix(imported, modulePath+"/")
	if !isOurs {
		return checkLibrary(pkg, imported)
	}

	layerOf := func(pkg string) int {
		return slices.IndexFunc([]string{"schema", "overlay", "reconciler", "cmd"}, func(top string) bool { return strings.HasPrefix(pkg, top) })
	}
	if layerOf(name) > layerOf(pkg) {
		return fmt.Errorf("%s imports %s: imports run downwards only", pkg, name)
	}

	other := roleOf(name).name
	if strings.HasPrefix(pkg, "overlay") && strings.HasPrefix(name, "schema") && other != "basics" {
		return fmt.Errorf("%s imports %s: what nodes tell each other knows no documents", pkg, name)
	}
	if err := checkOrder(pkg, name); err != nil {
		return err
	}
	isSource := name == "schema/parser" || other == "gossip" && own.name != "targets"
	if strings.HasPrefix(pkg, "reconciler") && own.name != "test helpers" && isSource {
		return fmt.Errorf("%s imports %s: the reconciler works on what it is given", pkg, name)
	}

	if other != own.name && other != "basics" && !slices.Contains(own.imports, other) && !slices.Contains(own.imports, name) {
		return fmt.Errorf("%s (%s) imports %s (%s): %s", pkg, own.name, name, other, own.why)
	}
	return nil
}

func checkLibrary(pkg, imported string) error {
	if pkg == labClients { // like a test, it checks poplin with code of its own
		return nil
	}

	isFrom := func(library string) bool {
		return imported != "net/netip" && isIn(imported, []string{library + "/..."})
	}

	isPure := roleOf(pkg).isPure || pkg == "schema/text"
	if isPure && slices.ContainsFunc(impure, isFrom) && (imported != "net" || !slices.Contains(withMACAddress, pkg)) {
		return fmt.Errorf("%s imports %s: pure packages read no files, and make no system calls", pkg, imported)
	}

	for _, r := range libraryRules {
		if isFrom(r.path) && !isIn(pkg, r.only) {
			return fmt.Errorf("%s imports %s, which only %v may: %s", pkg, imported, r.only, r.why)
		}
	}
	return nil
}

// TestPackagesPage checks that cmd/poplin/PACKAGES.md is up to date. -update rewrites it.
func TestPackagesPage(t *testing.T) {
	const path = "PACKAGES.md"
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

This page is for contributors. Each Go package has a role, which follows from its folder and says what it may import. A test enforces
these rules for all code but tests. A new package needs no edit of ` + "`cmd/poplin/roles_test.go`" + ` unless it has a new role.

Imports run downwards: ` + "`cmd`, `reconciler`, `overlay`, `schema`" + `. Of ` + "`schema`, `overlay`" + ` imports only the basics.
Nothing in ` + "`reconciler`" + ` imports the parser, and only its targets import gossip.
The folders of ` + "`cmd/poplin/internal`" + ` have [an order](../../ARCHITECTURE.md) too, and ` + "`cmd/poplin/api`" + ` is below them all.

## Roles

` + "`overlay/...` means that folder and all below it, and `*` is any name. `…/` stands for `cmd/poplin/internal/`.\n" +
	`The first row that matches a package gives its role. A package may also import those of its own role, and the basics.
*Pure* packages have no side effects. They and the *portable* ones may be part of poplin on macOS.

`

// packagesPage formats the rules for cmd/poplin/PACKAGES.md.
func packagesPage() string {
	var b strings.Builder
	folders := func(list []string) string {
		return "`" + strings.ReplaceAll(strings.Join(list, "`, `"), internal, "…/") + "`"
	}

	b.WriteString(packagesPreface)
	b.WriteString("| role | folders | may import | reason |\n|---|---|---|---|\n")
	for _, r := range roles {
		name := r.name
		if r.isPure {
			name += " (pure)"
		} else if r.isPortable {
			name += " (portable)"
		}

		may := strings.Replace(strings.Join(r.imports, ", "), strings.Join(lower, ", "), "lower roles", 1)
		fmt.Fprintf(&b, "| %s | %s | %s | %s |\n", name, folders(r.folders), cmp.Or(strings.ReplaceAll(may, internal, "…/"), "–"), r.why)
	}
	fmt.Fprintf(&b, "\nThe *lower roles* are %s.\n", strings.Join(lower, ", "))

	b.WriteString("\n## Libraries\n\n")
	b.WriteString("A rule also covers the packages below its path. Libraries without a rule are allowed everywhere.\n")
	fmt.Fprintf(&b, "Tests and `%s` may import any library.\n", labClients)
	fmt.Fprintf(&b, "Pure packages import none of %s, apart from `net/netip`, and `net` for MAC addresses.\n", folders(impure))
	b.WriteString("\n| import | only in | why |\n|---|---|---|\n")
	for _, r := range libraryRules {
		fmt.Fprintf(&b, "| `%s` | %s | %s |\n", r.path, folders(r.only), r.why)
	}
	return b.String()
}
