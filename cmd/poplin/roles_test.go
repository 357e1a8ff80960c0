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
	// imports are the other roles, and single packages, that its packages may import.
	// They may import each other, and the role "basics".
	imports []string
	why     string

	// isPure bans the libraries with side effects. isPortable lets poplin link the packages on macOS.
	isPure, isPortable bool
}

const (
	internal   = "cmd/poplin/internal/"
	labClients = "cmd/internal/labclients"
)

// below returns folders with a prefix.
func below(prefix string, folders ...string) []string {
	var out []string
	for _, folder := range folders {
		out = append(out, prefix+folder)
	}
	return out
}

// lower are the roles that all of poplin may import.
var lower = []string{"values", "computation", "state", "shared"}

// roles generate cmd/poplin/PACKAGES.md.
var roles = []role{
	{name: "basics",
		folders:    []string{"schema/text", "schema/lists", "schema/wake", "schema/timescale", "reconciler/dockerapi", "cmd/internal/panics"},
		isPortable: true, why: "small helpers, each in the lowest layer that needs it"},
	{name: "test helpers",
		folders: []string{"*/*test", "*/*/*test", internal + "*/*test", "cmd/internal/manual", "systemd", internal + "compat",
			labClients},
		imports: slices.Concat(lower, []string{"gossip", "decisions"}), why: "only tests use them"},

	{name: "computation", imports: []string{"values"}, isPure: true, isPortable: true,
		folders: append(below("schema/", "parser/...", "internal/..."),
			below("reconciler/", "compile", "services", "policy", "discovery")...),
		why: "the same inputs always give the same result: in a round, in `plan`, and in `validate` on any machine"},
	{name: "state", folders: below("overlay/", "durable", "internal/firstlayout"), isPortable: true,
		why: "one way of writing for all state files; a migration must not change with later types"},
	{name: "lab", folders: []string{"cmd/internal/lab", "cmd/poplin-bench"},
		imports: slices.Concat(lower, []string{"gossip", "targets", "decisions"}),
		why:     "they run the real binary, and simulate only peers"},
	{name: "shared", folders: []string{"schema/source", "cmd/internal/..."}, imports: []string{"values", "state"}, isPortable: true,
		why: "the reader of the documents' files, and all that the programs know of each other"},
	{name: "values", isPure: true, isPortable: true,
		folders: slices.Concat([]string{"schema/..."},
			below("overlay/", "record", "ledger", "peerlist", "internal/catalog", "internal/unknown", "internal/seal"),
			[]string{"reconciler", "reconciler/object", "reconciler/view"}),
		why: "documents, records and the engine's objects, with the rules by which all nodes compute the same from them"},

	{name: "gossip", folders: []string{"overlay/..."}, imports: []string{"values", "state"},
		why: "gossip, probes and the tunnel's data path can be tested without a kernel"},
	{name: "targets", folders: below("reconciler/", "linux", "nft/...", "tunnel", "wireguard", "listen"),
		imports: []string{"values", "state", "gossip"}, why: "a target applies operations; it does not compute the desired state"},
	{name: "companions", folders: []string{"cmd/poplin-*/..."}, imports: []string{"values", "state", "shared"},
		why: "they face the internet or hold secrets, and link neither the daemon nor the parser"},

	{name: "rules", isPure: true, isPortable: true,
		imports: append([]string{"values", "computation", "shared", "cmd/poplin/api"},
			below(internal+"revision/", "hostfit", "rollout")...),
		folders: below(internal, "subjects/*/rules", "subjects/*/access", "revision/guard", "revision/changes", "plan/consequence",
			"reach"),
		why: "the daemon and `plan` share the rules of a subject"},
	{name: "decisions", imports: append([]string{"rules"}, lower...), isPortable: true,
		folders: append([]string{"cmd/poplin/api"}, below(internal,
			"display", "revision", "revision/admission", "revision/history", "revision/hostfit", "revision/rollout",
			"revision/rollout/progress", "round/...", "health/problems/...", "health/report", "plan",
			"subjects", "subjects/*/view")...),
		why: "the daemon, `plan` and the page share each decision, and its words"},
	{name: "host", imports: slices.Concat(lower, []string{"gossip", "targets", "rules", "decisions"}),
		folders: append([]string{"reconciler/..."},
			below(internal, "revision/...", "health/...", "explain", "subjects/...", "daemon", "plugin")...),
		why: "they read or change a host, so they need Linux"},
	{name: "laptop", folders: below(internal, "gitsync/...", "author/...", "ui"), isPortable: true,
		imports: slices.Concat(lower, []string{"rules", "decisions", "reconciler/wireguard"}),
		why:     "they work with files, git, ssh and the daemon's socket, without privileges; the daemon never links them"},
	{name: "commands", folders: []string{"cmd/poplin", internal + "cli/..."}, isPortable: true,
		imports: slices.Concat(lower, []string{"rules", "decisions", "host", "laptop", "lab"}), why: "flags and output only"},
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
