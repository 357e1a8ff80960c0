package main

import (
	"path"
	"slices"
	"strings"
)

// role is a job that packages have. Its rules apply to a new package in its folders without an edit here.
type role struct {
	name string
	// folders are patterns: "a/..." is a folder with all below it, and "*" is one name. The first role that matches a package has it.
	folders []string
	// imports are the other roles that its packages may import. They may import each other, and the role "basics".
	imports []string
	why     string

	// isPure bans the libraries with side effects. isPortable lets poplin link the packages on macOS.
	isPure, isPortable bool
}

const (
	belowPoplin = "cmd/poplin/"
	internal    = "cmd/poplin/internal/"
)

// below returns folders with a prefix.
func below(prefix string, folders ...string) []string {
	var out []string
	for _, folder := range folders {
		out = append(out, prefix+folder)
	}
	return out
}

// values are the roles that all of poplin may import.
var values = []string{"documents", "parser", "files", "state", "records", "objects", "compiler", "shared"}

// roles generate cmd/poplin/PACKAGES.md.
var roles = []role{
	{name: "basics", folders: []string{"schema/text", "schema/lists", "schema/wake", "reconciler/dockerapi", "cmd/internal/panics"},
		isPortable: true, why: "small helpers, each in the lowest layer that needs it"},
	{name: "test helpers", folders: []string{"*/*test", "*/*/*test", "cmd/internal/manual", "systemd", internal + "compat"},
		imports: slices.Concat(values, []string{"gossip"}), why: "only tests import them"},

	{name: "parser", folders: []string{"schema/parser", "schema/internal/..."}, imports: []string{"documents"}, isPure: true,
		isPortable: true,
		why:        "`poplin validate` runs on any machine, without a host or cluster"},
	{name: "files", folders: []string{"schema/source"}, imports: []string{"documents"}, isPortable: true,
		why: "reads files; what they mean is the parser's job"},
	{name: "documents", folders: []string{"schema/..."}, isPure: true, isPortable: true,
		why: "plain values, and the rules by which all nodes and proxies compute the same from them"},

	{name: "state", folders: below("overlay/", "durable", "internal/firstlayout"), isPortable: true,
		why: "one way of writing for all state files; a migration must not change with later types"},
	{name: "records", folders: below("overlay/", "record", "ledger", "peerlist", "internal/catalog", "internal/unknown", "internal/seal"),
		isPure: true, isPortable: true, why: "the data that nodes exchange; all nodes must compute the same owners from it"},
	{name: "gossip", folders: []string{"overlay/..."}, imports: []string{"records", "state"},
		why: "gossip, probes and the tunnel's data path know no documents, and can be tested without a kernel"},

	{name: "objects", folders: []string{"reconciler", "reconciler/object", "reconciler/view"}, imports: []string{"documents", "records"},
		isPure: true, isPortable: true, why: "the engine knows only objects: no netlink, YAML or gossip"},
	{name: "compiler", folders: below("reconciler/", "compile", "services", "policy", "discovery"),
		imports: []string{"documents", "records", "objects"}, isPure: true, isPortable: true,
		why: "the same inputs always give the same desired state, in a round, in `plan` and in `explain`"},
	{name: "targets", folders: below("reconciler/", "linux", "nft/...", "tunnel", "wireguard", "listen"),
		imports: []string{"documents", "state", "gossip", "objects"}, why: "a target applies operations; it does not compute the desired state"},
	{name: "host services", folders: []string{"reconciler/..."},
		imports: []string{"documents", "state", "records", "objects", "compiler", "targets"},
		why:     "DNS, probes, announcements and Docker's API work on what they are given"},

	{name: "shared", folders: []string{"cmd/internal/...", belowPoplin + "supervisor"}, imports: []string{"documents", "state", "records"},
		isPortable: true, why: "all that the programs know of each other"},
	{name: "benchmark", folders: []string{"cmd/poplin-bench"},
		imports: []string{"documents", "records", "gossip", "shared", "decisions", "lab"},
		why:     "measures the real binary; it simulates only peers"},
	{name: "companions", folders: []string{"cmd/poplin-*/..."}, imports: []string{"documents", "state", "records", "shared"},
		why: "they face the internet or hold secrets, and link neither the daemon nor the parser"},

	{name: "contract", folders: below(internal, "subjects/contract", "admission/changes"), imports: []string{"documents", "compiler"},
		isPure: true, isPortable: true, why: "what the rules of subjects are made of"},
	{name: "rules", folders: below(internal+"subjects/", "*/rules", "*/access"),
		imports: []string{"documents", "records", "objects", "compiler", "shared", "contract"}, isPure: true, isPortable: true,
		why: "the daemon and `plan` share the rules of a subject"},
	{name: "list of rules", folders: []string{internal + "subjects"}, imports: []string{"contract", "rules"}, isPure: true, isPortable: true,
		why: "the only way from a stage to a subject"},
	{name: "views", folders: below(internal, "subjects/*/view"), imports: slices.Concat(values, []string{"decisions", "display"}),
		isPortable: true, why: "they show what the daemon answers, also on a laptop"},
	{name: "display", folders: []string{internal + "display"}, imports: []string{"documents", "decisions"}, isPortable: true,
		why: "formats values for terminals"},
	{name: "subjects", folders: []string{internal + "subjects/..."},
		imports: slices.Concat(values, []string{"gossip", "targets", "host services", "contract", "rules", "views", "decisions", "stages"}),
		why:     "the daemon's part of a subject gets the rounds as a few functions"},

	{name: "stages", folders: below(internal, "admission/hostfacts", "rollout/runner", "monitor/...", "alerts", "delivery"),
		imports: slices.Concat(values, []string{"gossip", "targets", "host services", "contract", "decisions"}),
		why:     "they have the effects that all subjects share, and import no subject"},
	{name: "decisions", folders: slices.Concat(below(belowPoplin, "api", "planner", "revision"),
		below(internal, "admission/...", "rollout/...", "rounds/...", "problems/...", "sync/syncstate")),
		imports: slices.Concat(values, []string{"contract", "list of rules"}), isPortable: true,
		why: "the daemon, `plan` and the page share each decision; they import no subject"},
	{name: "fetching", folders: []string{internal + "sync/..."}, imports: slices.Concat(values, []string{"decisions"}), isPortable: true,
		why: "`poplin sync` talks to the internet without privileges; the daemon never links it"},
	{name: "laptop", folders: below(internal, "author/...", "ui"),
		imports:    slices.Concat(values, []string{"targets", "contract", "rules", "views", "decisions", "fetching"}),
		isPortable: true, why: "they read files, git and the daemon's socket; the daemon never links them"},

	{name: "lab", folders: []string{belowPoplin + "lab"}, imports: slices.Concat(values, []string{"targets", "decisions"}),
		why: "runs the real binary instead of importing the daemon"},
	{name: "daemon", folders: below(belowPoplin, "daemon", "report", "metrics", "plugin"),
		imports: slices.Concat(values, []string{"gossip", "targets", "host services", "contract", "decisions", "stages", "subjects"}),
		why:     "connects all parts; only the commands import it"},
	{name: "commands", folders: []string{"cmd/poplin", internal + "cli/..."}, isPortable: true,
		imports: slices.Concat(values, []string{"rules", "views", "display", "subjects", "stages", "decisions", "fetching", "laptop",
			"lab", "daemon"}),
		why: "flags and output only"},
}

// roleOf returns the role of a package, whose path is relative to the module. It is the zero value if there is none.
func roleOf(pkg string) role {
	if i := slices.IndexFunc(roles, func(r role) bool { return isIn(pkg, r.folders) }); i >= 0 {
		return roles[i]
	}
	return role{}
}

// isIn reports whether a package matches one of some patterns.
func isIn(pkg string, patterns []string) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool {
		pattern, hasAll := strings.CutSuffix(pattern, "/...")

		names := strings.Split(pkg, "/")
		if depth := strings.Count(pattern, "/") + 1; hasAll && len(names) > depth {
			names = names[:depth]
		}

		matches, _ := path.Match(pattern, strings.Join(names, "/")) // a bad pattern matches nothing, which TestImportTable reports
		return matches
	})
}
