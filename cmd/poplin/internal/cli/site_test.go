package cli

import (
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"golang.org/x/crypto/bcrypt"

	"github.com/poplin-net/poplin/cmd/poplin/internal/author/scaffold"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
)

// inWebCluster changes to a new cluster's directory, with more files relative to it.
func inWebCluster(t *testing.T, files map[string]string, flags ...string) {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "network")
	must(t, os.Mkdir(dir, 0o755))
	t.Chdir(dir)

	for name, content := range files {
		must(t, os.MkdirAll(filepath.Dir(name), 0o755))
		must(t, os.WriteFile(name, []byte(content), 0o644))
	}
	expectCommand(t, exit.Done, "proxy.yaml", append([]string{"init", ".", "--ingress", "--node", "alpha=192.0.2.1"}, flags...)...)
}

// expectCommand checks the exit code of a command, and a part of its output. The input is a password.
func expectCommand(t *testing.T, code int, part string, args ...string) {
	t.Helper()
	if got, out, errs := commandWithInput(t, []byte("open sesame\n"), args...); got != code || !hasPart(out+errs, part) {
		t.Fatalf("%q: code %d, want %d and %q:\n%s%s", args, got, code, part, out, errs)
	}
}

// hasPart reports whether an output contains a text, in which " … " stands for any part of a line.
func hasPart(output, part string) bool {
	return regexp.MustCompile(strings.ReplaceAll(regexp.QuoteMeta(part), " … ", " .*")).MatchString(output)
}

func filesHere(t *testing.T) map[string]string {
	files := map[string]string{}
	must(t, filepath.WalkDir(".", func(name string, entry fs.DirEntry, err error) error {
		if content, readErr := os.ReadFile(name); readErr == nil {
			files[name] = string(content)
		}
		return err
	}))
	return files
}

func addSite(flags string) []string { return strings.Fields("site add " + flags) }

func TestSiteAdd(t *testing.T) {
	const web = "services: {web: {image: nginx, ports: ['8080:80']}}\n"
	for name, c := range map[string]struct {
		files      map[string]string
		args, says string
		want       map[string]string // parts of files
	}{
		"a file elsewhere": {
			files: map[string]string{"../My_Shop/docker-compose.yml": web, "../My_Shop/.env": "KEY=secret"},
			args:  "Bücher.example.com. --compose ../My_Shop/docker-compose.yml", says: "/srv/poplin/my_shop/.env",
			want: map[string]string{
				"compose/my_shop/docker-compose.yml": web, "compose/my_shop/poplin.web-80.yaml": "ports: !reset []",
				"projects/my-shop.yaml": `composeName: "my_shop"`, "sites/xn--bcher-kva.example.com.yaml": `project: "my_shop"`,
			},
		},
		"at the top": {
			files: map[string]string{"compose.yaml": "name: shop\n" + web, ".env": "A=b", ".gitignore": "*.log"},
			args:  "1.example.com --compose .",
			want:  map[string]string{".poplinignore": "/compose/shop/\n/compose.yaml\n", ".gitignore": "*.log\n.env\n/compose/shop/.env\n/.env\n"},
		},
		"in place, with a database and secrets": {
			files: map[string]string{"apps/git/db.env": "", "apps/git/token": "", "apps/git/app.yml": "a: b", "apps/git/compose.yaml": `
secrets: {token: {file: ./token}}
services:
  db: {image: postgres, ports: ["5432:5432"], env_file: [{path: db.env, required: false}]}
  git: {image: gitea, ports: ["${PORT:-3000}:3000", 2222:22, "127.0.0.1:1:3000", "${BIND:-127.0.0.1}:2:3000", "3000/udp"]}`},
			args: "git.example.com --compose apps/git", says: `db publishes "5432:5432" only at 127.0.0.1`,
			want: map[string]string{
				"apps/git/poplin.git-3000.yaml": `!override ["127.0.0.1:2222:22", "127.0.0.1:1:3000", "127.0.0.1::3000/udp"]`,
				".gitignore":                    "/apps/git/db.env\n/apps/git/token\n",
			},
		},
		"ports of other files": {
			files: map[string]string{
				"a/compose.yaml": "services: {web: {extends: {file: base.yml, service: web}}}", "a/base.yml": web,
				"a/compose.override.yaml": "services: {web: {ports: [{target: 443, published: '443'}]}}",
			},
			args: strings.Repeat("a", 60) + ".example.com --compose a",
			want: map[string]string{"a/poplin.web-80.yaml": "!reset", "projects/a.yaml": `"compose.override.yaml", "poplin.web-80.yaml"]`},
		},
		"variables": {
			files: map[string]string{
				"a/.env":         "COMPOSE_FILE=compose.yaml:prod.yaml\nCOMPOSE_PROJECT_NAME=b\nWEB=4000\nSSH=2222\n",
				"a/compose.yaml": "services: {web: {ports: ['${WEB:-3000}:${WEB:-3000}', '$SSH:$SSH'], env_file: '${STAGE:-prod}.env'}}",
				"a/prod.yaml":    "services: {job: {profiles: [x], env_file: job.env}}\nsecrets: {s: {file: '${DIR:-./keys}/s'}}",
			},
			args: "a.example.com --compose a",
			want: map[string]string{
				"a/poplin.web-4000.yaml": `["127.0.0.1:$SSH:$SSH"]`, "projects/b.yaml": `"prod.yaml"`,
				".gitignore": "/a/.env\n/a/job.env\n/a/prod.env\n/a/keys/s\n",
			},
		},
		"an override that is not named": {
			files: map[string]string{"../a/compose.yaml": web, "../a/compose.override.yaml": "services: {web: {environment: [KEY=secret]}}"},
			args:  "a.example.com --compose ../a/compose.yaml", says: "do not use compose.override.yaml",
		},
		"a port that is not published yet": {
			files: map[string]string{"a/compose.yaml": "services: {web: {image: a, expose: [80]}}"},
			args:  "a.example.com --compose a",
			want:  map[string]string{"a/poplin.web-80.yaml": `80: "true"`, "projects/a.yaml": `"poplin.web-80.yaml"]`},
		},
		"a port that only the host knows": {
			files: map[string]string{"a/prod.yml": "services: {web: {image: a, ports: ['$PORT:$PORT']}}"},
			args:  "a.example.com --compose a/prod.yml --port 81",
			want:  map[string]string{"a/poplin.web-81.yaml": "!reset"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			inWebCluster(t, c.files)
			args := addSite(c.args + " --user ada")
			expectCommand(t, exit.Done, c.says, args...)
			expectCommand(t, exit.Done, "", "validate", "--strict", ".")

			files := filesHere(t)
			for name, part := range c.want {
				if !strings.Contains(files[name], part) {
					t.Errorf("%s lacks %q:\n%s", name, part, files[name])
				}
			}
			for name, content := range files {
				if strings.Contains(content, "KEY=secret") || strings.Contains(content, "sesame") {
					t.Errorf("%s has a password", name)
				}
			}

			_, config, err := scaffold.ReadDocuments(".")
			must(t, err)
			must(t, bcrypt.CompareHashAndPassword([]byte(config.Secrets[0].Users["ada"]), []byte("open sesame")))

			if expectCommand(t, exit.Done, "Kept … sites/", args...); !maps.Equal(files, filesHere(t)) {
				t.Error("the repeated command has changed files")
			}
		})
	}
}

func TestSiteAddExtendsOnlyItsOwnProject(t *testing.T) {
	inWebCluster(t, map[string]string{"a/compose.yaml": "services: {web: {ports: [80]}, api: {ports: [81]}, admin: {ports: [82]}}"})
	expectCommand(t, exit.Done, "Created … projects/a.yaml", addSite("a.example.com --compose a --service web")...)
	expectCommand(t, exit.Done, "Extended … projects/a.yaml", addSite("b.example.com --compose a --port 81 --user ada")...)

	_, config, err := scaffold.ReadDocuments(".")
	must(t, err)
	if p := config.Projects[0]; !slices.Equal(p.Pods, []string{"web", "api"}) || len(p.Files) != 3 {
		t.Errorf("%+v", p)
	}

	must(t, os.WriteFile("projects/a.yaml", []byte(filesHere(t)["projects/a.yaml"]+"# mine\n"), 0o644))
	expectCommand(t, exit.Usage, "add admin to spec.pods", addSite("c.example.com --compose a --port 82")...)
}

func TestSiteAddRefuses(t *testing.T) {
	inWebCluster(t, map[string]string{
		"../a/compose.yaml":       "services: {web: {ports: [80]}}",
		"../other/a/compose.yaml": "services: {web: {ports: [81]}}",
		"../two/compose.yaml":     "services: {web: {ports: [81]}, traefik: {ports: ['80:80']}}",
		"../none/compose.yaml":    "services: {web: {network_mode: host}}",
		"../conf/compose.yaml":    "services: {web: {ports: [80], volumes: ['${CONF:-./conf}:/conf']}}", "../conf/conf/a": "",
		"../build/compose.yaml":  "services: {web: {ports: [80], build: {dockerfile: Dockerfile}}}",
		"../range/compose.yaml":  "services: {web: {ports: ['90-91:90-91', '8080:80']}}",
		"../broken/compose.yaml": "services: {",
	}, "--node", "beta=192.0.2.2")
	expectCommand(t, exit.Done, "", addSite("a.b.example.com --compose ../a --node alpha --user ada")...)
	expectCommand(t, exit.Done, "", addSite("a-b.example.com --compose compose/a --user ada")...)
	before := filesHere(t)

	for args, message := range map[string]string{
		"a.b.example.com --compose ../a --user bob --port 81":      "exists with other content",
		"https://b.example.com --compose ../a":                     "not a DNS name",
		"b.example.com --compose ../a":                             "--compose compose/a",
		"b.example.com --compose compose/a":                        "would admit everybody",
		"b.example.com --compose ../range --node beta --port 91":   "out of that range",
		"b.example.com --compose ../range --node beta --port 8080": "that of the container is 80",
		"b.example.com --compose ../a --port 70000":                "from 1 to 65535",
		"192.0.2.1 --compose ../a":                                 "not a DNS name",
		"b.example.com --compose ../a --user a:b":                  "--user",
		"b.example.com --compose ../a --user=":                     "--user is empty",
		"b.example.com --compose compose/a --node beta":            "does not run on beta",
		"b.example.com --compose compose/a --service www":          `no service "www"`,
		"b.example.com --compose ../other/a":                       "--project",
		"b.example.com --compose ../other":                         "has no compose.yaml",
		"b.example.com --compose ../two":                           "the Nodes are: alpha, beta",
		"b.example.com --compose ../two --node alpha":              "--service web --port 81",
		"b.example.com --compose ../two --node alpha --port 81":    "traefik publishes port 80",
		"b.example.com --compose ../none --node alpha":             "does not tell",
		"b.example.com --compose ../none --node alpha --port 80":   "network_mode: host",
		"b.example.com --compose ../conf":                          `beside it: "conf"`,
		"b.example.com --compose ../build":                         `beside it: "."`,
		"b.example.com --compose ../broken":                        "invalid YAML",
	} {
		expectCommand(t, exit.Usage, message, addSite(args)...)
	}

	// Only the written files show this one.
	expectCommand(t, exit.Invalid, `"UP" must have`, addSite("b.example.com --compose ../a --node alpha --project UP")...)
	if !maps.Equal(before, filesHere(t)) {
		t.Error("a refused command has changed files")
	}
}

func TestSiteAddHeedsGit(t *testing.T) {
	inWebCluster(t, map[string]string{
		".gitignore": "sites/\n*.override.yaml\n", "a/prod.env": "DB=./db", "a/db/rows": "", "a/compose.override.yaml": "",
		"a/compose.yaml": "services: {web: {expose: [80], volumes: ['$DB:/db']}}",
	})
	must(t, exec.Command("git", "init", "-q").Run())
	must(t, os.Symlink("prod.env", "a/.env"))

	t.Setenv("POPLIN_HOST", "ada@vps")
	t.Setenv("POPLIN_SUDO", "true")

	for _, warning := range []string{"ssh ada@vps 'sudo sh", "git ignores sites/", "do not use compose.override.yaml"} {
		expectCommand(t, exit.Done, warning, addSite("a.example.com --compose a")...)
	}
	must(t, exec.Command("git", "check-ignore", "a/prod.env").Run())
	must(t, exec.Command("git", "check-ignore", "a/db/rows").Run())
}

func TestSiteAddFollowsProfiles(t *testing.T) {
	inWebCluster(t, map[string]string{"../a/conf/a": "", "../a/compose.yaml": `
services:
  web: {profiles: [app], ports: ["8080:80"]}
  db: {profiles: [data], ports: ["5432:5432"]}
  tool: {profiles: [debug], volumes: ["./conf:/conf"]}`})
	args := addSite("a.example.com --compose ../a --user ada")
	expectCommand(t, exit.Usage, `off: "app", "data", "debug". To use one, add it to COMPOSE_PROFILES`, args...)

	must(t, os.WriteFile("../a/.env", []byte("COMPOSE_PROFILES=*"), 0o600))
	expectCommand(t, exit.Usage, `beside it: "conf"`, args...)

	must(t, os.WriteFile("../a/.env", []byte(`COMPOSE_PROFILES="app, data"`), 0o600))
	expectCommand(t, exit.Done, `db publishes "5432:5432" only`, args...)
	expectCommand(t, exit.Done, "Kept … sites/", args...)
	expectCommand(t, exit.Done, "", "validate", "--strict", ".")

	if document := filesHere(t)["projects/a.yaml"]; !strings.Contains(document, `profiles: ["app", "data"]`) {
		t.Errorf("the Project is:\n%s", document)
	}
	expectCommand(t, exit.Usage, "add it to spec.profiles", addSite("b.example.com --compose compose/a --service tool")...)
}

func TestSiteAddSelectsProfilesLikeCompose(t *testing.T) {
	const open, unread = "db publishes", "include: [oci://example.com/a]\n"
	for name, c := range map[string]struct{ head, ofDB, selected, says, copied string }{
		"empty profile":             {ofDB: `"", dev`, says: open},
		"empty profile is off":      {ofDB: `"", dev`, selected: "app", says: `are off: "dev".`, copied: `["app"]`},
		"all, with an empty one":    {ofDB: `"", dev`, selected: "*", says: open, copied: `["app", "dev"]`},
		"only the empty one":        {ofDB: `"${P:-}"`, selected: "*", says: open},
		"space":                     {ofDB: "dev", selected: "app dev", says: `are off: "app", "dev".`},
		"unread file":               {head: unread, ofDB: "dev", selected: "dev,backup", says: open, copied: `["backup", "dev"]`},
		"all, with an unread file":  {head: unread, ofDB: "dev", selected: "*", says: "only if their .env"},
		"space, and an unread file": {head: unread, ofDB: "dev", selected: "app dev", says: "only if their .env"},
	} {
		t.Run(name, func(t *testing.T) {
			inWebCluster(t, map[string]string{"../a/.env": "COMPOSE_PROFILES=" + c.selected, "../a/compose.yaml": c.head + `
services:
  web: {ports: ["8080:80"]}
  worker: {profiles: [app]}
  db: {ports: ["5432:5432"], profiles: [` + c.ofDB + `]}`})
			expectCommand(t, exit.Done, c.says, addSite("a.example.com --compose ../a")...)

			_, rest, _ := strings.Cut(filesHere(t)["projects/a.yaml"], "profiles: ")
			if copied, _, _ := strings.Cut(rest, " #"); copied != c.copied {
				t.Errorf("the Project has the profiles %q, not %q", copied, c.copied)
			}
		})
	}
}

func TestSiteAddNamesProfilesThatHostsMayLack(t *testing.T) {
	inWebCluster(t, map[string]string{"a/compose.yaml": "services: {web: {expose: [80]}, admin: {expose: [80], profiles: [tools]}}"})
	expectCommand(t, exit.Done, "", addSite("a.example.com --compose a")...)

	must(t, os.WriteFile("a/.env", []byte("COMPOSE_PROFILES=tools"), 0o600))
	expectCommand(t, exit.Done, `"tools" only if their .env`, addSite("b.example.com --compose a --service admin")...)
}
