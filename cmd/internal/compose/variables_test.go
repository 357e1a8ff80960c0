package compose

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

func TestExpand(t *testing.T) {
	in := FindInputs(fstest.MapFS{}, nil, []byte("SET=s\nEMPTY=\nPRICE='$SET'"))

	for text, want := range map[string]string{
		"$SET/${SET}x$SETx":                      "s/sx",
		"${PORT:?must-be-set}${SET?a-b}":         "s",
		"${A:-${SET}} ${A-${B:-b}c} ${SET:-$A}":  "s bc s",
		"${EMPTY-d},${EMPTY:-d}":                 ",d",
		"${EMPTY+r},${EMPTY:+r},${A+r},${SET+-}": "r,,,-",
		"${A:+https://${A}}":                     "",
		"$$x $${SET} $$$SET $PRICE":              "$x ${SET} $s $SET",
		"$1 $ $(id) a$":                          "$1 $ $(id) a$",
		`${A:-{"a":1}} ${SET:-{"a":1}} {b}`:      `{"a":1} s {b}`,
		"${A:-a{b}":                              "a{b",
		"${} ${A:-open":                          "${} ${A:-open",
	} {
		if got := in.Expand(text); got != want {
			t.Errorf("%s: got %q, want %q", text, got, want)
		}
	}
}

func TestEnvFileSyntax(t *testing.T) {
	for content, want := range map[string]string{
		"\ufeffA=a\r\n":             "a",
		"  export\tA = a#b # c":     "a#b",
		"A: a":                      "a",
		`A="a # b" # A=c`:           "a # b",
		`A='it\'s $B\n'`:            `it's $B\n`,
		`A="\$B\t\"\\"`:             "$B\t\"\\",
		"A=a\nKEY=\"x\nA=b\n\"":     "a",
		"A=a\nA=${A}b":              "ab",
		"A=\nB=b":                   "",
		"A\n# A=a":                  "unset",
		"HOME=/x\n!?\xff\nA=$HOME'": "/root'",
	} {
		if got := FindInputs(fstest.MapFS{}, nil, []byte(content)).Expand("${A-unset}"); got != want {
			t.Errorf("%q: got %q, want %q", content, got, want)
		}
	}
}

func TestExpansionIsBounded(t *testing.T) {
	in := FindInputs(fstest.MapFS{}, nil, []byte("A=a\n"+strings.Repeat("A=$A$A\n", 100)))

	for _, text := range []string{strings.Repeat("$A", 1000), strings.Repeat("${B:-", 1e6) + strings.Repeat("}", 1e6)} {
		if got := len(in.Expand(text)); got != 4096 {
			t.Errorf("%.20s: got %d bytes", text, got)
		}
	}
}

func TestUnsetCountsOnlyTakenBranches(t *testing.T) {
	absolute := filepath.Join(t.TempDir(), "env")
	if err := os.WriteFile(absolute, []byte("URL=${A:+$A}"), 0o600); err != nil {
		t.Fatal(err)
	}

	const service = "services: {web: {env_file: [db/.env, web.env]}}"
	for _, c := range []struct {
		file, dotEnv, dbEnv, webEnv string
		isNamed, inEnvFile          bool
	}{
		{file: "x: ${A:+https://${A}}"},
		{file: "x: ${B:-${C:-$A}} ${B:?set $A}", dotEnv: "B=b"},
		{file: "$A: ${A+$A} $$A # $A"},
		{file: "x: ${B:-$A}", isNamed: true},
		{file: "x: ['${A:+$A}', $A]", isNamed: true},
		{dotEnv: "URL=${A:+$A}\nB='$A'"},
		{file: "x: ${A:+$A}", dotEnv: "PASSWORD=x$A", inEnvFile: true},
		{file: "x: ${A:-a}", dotEnv: "PASSWORD=x$A", inEnvFile: true},
		{file: service, dbEnv: "B=b", webEnv: "URL=${B:-$A}"},
		{file: service, dbEnv: "B=b", webEnv: "URL=${B:+$A}", inEnvFile: true},
		{file: "services: {web: {env_file: " + absolute + "}}"},
		{file: "include: [db/c.yaml]", dbEnv: "URL=${A:+$A}"},
		{file: "include: [db/c.yaml]", dbEnv: "B=b", isNamed: true},
		{file: "include: [db/c.yaml]", dbEnv: "B=b", dotEnv: "B="},
		{file: "include: [{path: db/c.yaml, env_file: web.env}]", webEnv: "B=b", isNamed: true},
	} {
		tree := fstest.MapFS{"c.yaml": {Data: []byte(c.file)}, "db/c.yaml": {Data: []byte("x: ${B:+$A}")}}
		in := FindInputs(tree, []string{"c.yaml"}, []byte(c.dotEnv))

		// The deployer copies these only now.
		tree["db/.env"] = &fstest.MapFile{Data: []byte(c.dbEnv)}
		tree["web.env"] = &fstest.MapFile{Data: []byte(c.webEnv)}

		names, inEnvFile := in.Unset(`The "A" variable is not set.`)
		if slices.Contains(names, "A") != c.isNamed || inEnvFile != c.inEnvFile {
			t.Errorf("%+v: got %q, %v", c, names, inEnvFile)
		}
	}
}

func TestEnvFilesOfIncludedProjects(t *testing.T) {
	for entry, want := range map[string]string{
		"db/c.yaml":                                     "db/live.env",
		"'${A:-${B:-db}}/c.yaml'":                       "db/live.env",
		"{path: db/c.yaml, env_file: none}":             "db/test.env",
		"{path: db/c.yaml, project_directory: /srv/db}": "/srv/db/test.env",
	} {
		tree := fstest.MapFS{
			"c.yaml":    {Data: []byte("include: [" + entry + "]")},
			"db/c.yaml": {Data: []byte("services: {db: {env_file: '${STAGE:-test}.env'}}")},
			"db/.env":   {Data: []byte("STAGE=live")},
		}

		if in := FindInputs(tree, []string{"c.yaml"}, nil); !slices.Contains(in.EnvFiles, want) {
			t.Errorf("%s: %s is not in %q", entry, want, in.EnvFiles)
		}
	}
}
