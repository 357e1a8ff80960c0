package cli

import (
	"maps"
	"os"
	"os/exec"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/internal/author/scaffold"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
	"github.com/poplin-net/poplin/schema"
)

// inWebClone is inWebCluster in a repository without commits.
func inWebClone(t *testing.T, files map[string]string, flags ...string) {
	t.Helper()
	t.Setenv("GIT_CONFIG_GLOBAL", os.DevNull)
	inWebCluster(t, files, flags...)
	sh(t, "git init -q; git config user.name Ada; git config user.email ada@example.com")
}

// stagedFiles returns what `git add --all` would have the next commit contain.
func stagedFiles(t *testing.T) map[string]string {
	t.Helper()
	names, err := exec.Command("sh", "-ec", "git add --all; git ls-files").Output()
	must(t, err)

	files := filesHere(t)
	maps.DeleteFunc(files, func(name, _ string) bool { return !slices.Contains(strings.Split(string(names), "\n"), name) })
	return files
}

func wantParts(t *testing.T, file string, parts ...string) {
	t.Helper()
	content, _ := os.ReadFile(file)
	for _, part := range parts {
		if !strings.Contains(string(content), part) {
			t.Errorf("%s lacks %q:\n%s", file, part, content)
		}
	}
}

func wantRepeatable(t *testing.T, args []string) {
	t.Helper()
	before := filesHere(t)
	if expectCommand(t, exit.Done, "Kept … sites/", args...); !maps.Equal(before, filesHere(t)) {
		t.Error("the repeated command has changed files")
	}
	expectCommand(t, exit.Done, "", "validate", "--strict", ".")
}

func documentsHere(t *testing.T) *schema.Config {
	t.Helper()
	_, config, err := scaffold.ReadDocuments(".")
	must(t, err)
	return config
}

func TestSiteAddKeepsDataOutOfGit(t *testing.T) {
	const volumes = `
volumes: {bound: {driver_opts: {type: none, o: bind, device: ./bound}}}
services:
  tool: {profiles: [tools], volumes: [./dumps:/dumps]}
  web:
    expose: [80]
    volumes: [./data:/data, ./later:/later, ./a.db:/a.db, bound:/bound, {type: bind, source: uploads, target: /u}`

	for from, to := range map[string]string{"../a": "compose/a", "a": "a", ".": "compose/a"} {
		t.Run(from, func(t *testing.T) {
			files := map[string]string{from + "/compose.yaml": volumes + "]"}
			for _, name := range []string{"data/rows", "a.db", "bound/rows", "uploads/a.png", "dumps/a.sql"} {
				files[path.Join(from, name)] = "a customer"
			}
			inWebClone(t, files)

			args := addSite("a.example.com --project a --compose " + from)
			expectCommand(t, exit.Done, "-- bound data dumps uploads | ssh root@alpha", args...)
			wantParts(t, "projects/a.yaml", `host-files: "a.db"`)
			sh(t, "mkdir "+to+"/later; echo a customer >"+to+"/later/rows")

			for name, content := range stagedFiles(t) {
				if strings.Contains(content, "customer") {
					t.Errorf("git gets %s", name)
				}
			}
			if from == "." {
				sh(t, "echo 'services: {}' >compose.yaml") // validate warns of its mounts, because no Project runs it
				args = addSite("a.example.com --compose compose/a")
			}
			wantRepeatable(t, args)
		})
	}
}

func TestSiteAddCommitsSettingsAndCode(t *testing.T) {
	inWebClone(t, map[string]string{
		"a/compose.yaml": "services: {web: {expose: [80], volumes: [.:/app, ./nginx.conf:/n, ./conf:/c, ./html:/h, ./src:/s, ./db:/d]},\n" +
			"  job: {build: ., volumes: [./lib:/lib]}}",
		"a/nginx.conf": "a", "a/conf/a.toml": "a", "a/html/index.html": "a", "a/src/a.py": "a", "a/lib/a.ts": "a", "a/db/.gitkeep": "",
	})
	sh(t, "git add a/src a/db; git commit -qm Code; cd a; touch src/b.py app.sqlite3 db/rows; git add db")
	expectCommand(t, exit.Usage, "git rm -r --cached a/db", addSite("a.example.com --compose a")...)

	sh(t, "git rm -qr --cached a/db")
	expectCommand(t, exit.Done, "", addSite("a.example.com --compose a")...)

	files := stagedFiles(t)
	for name, want := range map[string]bool{
		"nginx.conf": true, "conf/a.toml": true, "html/index.html": true, "src/b.py": true, "lib/a.ts": true,
		"app.sqlite3": false, "db/rows": false,
	} {
		if _, got := files["a/"+name]; got != want {
			t.Errorf("git gets %s: %t", name, got)
		}
	}
}

func TestSiteAddBindsPortsToLoopback(t *testing.T) {
	inWebClone(t, map[string]string{
		"../b/compose.yaml": "services: {web: {ports: [80]}, db: {ports: ['5432:5432']}}",
		"../a/compose.yaml": `
services:
  web: {ports: ["8080:80", "9229:9229"]}
  tool: {profiles: [debug], ports: ["8081:8080"]}
  db:
    ports: [5432:5432, "[::]:5432:5432", 6379, "192.168.1.5:7000-7002:7000-7002/udp", "${A:-0.0.0.0}:${B:-11}:12", "[::1]:13:13",
      {target: 14, published: 15, host_ip: "::"}]`,
	})

	args := addSite("a.example.com --compose ../a --port 80")
	expectCommand(t, exit.Done, "--publish", args...)
	wantParts(t, "compose/a/poplin.web-80.yaml", `!override ["127.0.0.1:9229:9229"]`, `!override ["127.0.0.1:8081:8080"]`,
		`!override ["127.0.0.1:5432:5432", "127.0.0.1::6379", "127.0.0.1:7000-7002:7000-7002/udp", "127.0.0.1:${B:-11}:12", `+
			`"[::1]:13:13", {"host_ip":"127.0.0.1","published":"15","target":"14"}]`)
	wantRepeatable(t, args)

	// The first site has that port of the host.
	expectCommand(t, exit.Done, "", addSite("b.example.com --compose ../b")...)
	wantParts(t, "compose/b/poplin.web-80.yaml", `!override ["127.0.0.1::5432"]`)
}

func TestSiteAddPublishes(t *testing.T) {
	for name, node := range map[string]string{
		"flow":          `spec: {addresses: ["192.0.2.1"]}`,
		"block":         "spec:\r\n  # ü\r\n  addresses: [192.0.2.1]\r\n",
		"with a mode":   "spec:\n  addresses: [192.0.2.1]\n  firewall: {mode: enforce, allow: []}",
		"with an entry": "spec:\n  addresses: [192.0.2.1]\n  firewall:\n    allow:\n    - ports: [25] # mail",
	} {
		t.Run(name, func(t *testing.T) {
			inWebClone(t, map[string]string{
				"../a/compose.yaml": "services: {web: {ports: [80, '2222:22']}, db: {ports: ['5432:5432', '60-61:70-71/udp']}}",
			})
			head, _, _ := strings.Cut(filesHere(t)["cluster.yaml"], "spec: {addresses")
			must(t, os.WriteFile("cluster.yaml", []byte(head+node), 0o644))

			const add = "a.example.com --compose ../a --port 80"
			expectCommand(t, exit.Usage, "--publish 22: ", addSite(add+" --publish 22")...)
			expectCommand(t, exit.Done, "", addSite(add+" --publish 2222")...)
			expectCommand(t, exit.Done, "", addSite(add+" --publish 60-61/udp")...)
			wantParts(t, "compose/a/poplin.web-80.yaml", `["2222:22"]`, `["127.0.0.1:5432:5432", "60-61:70-71/udp"]`)
			wantParts(t, "policies/a.yaml", "{port: 22, protocol: TCP}", "{port: 70, endPort: 71, protocol: UDP}")

			allow := documentsHere(t).Nodes[0].Firewall.Allow
			if len(allow) < 2 || allow[0].Ports[0].String() != "60-61/udp" || allow[1].Ports[0].String() != "2222/tcp" {
				t.Errorf("the Node allows %v", allow)
			}
			wantRepeatable(t, addSite(add+" --publish 2222"))
			wantRepeatable(t, addSite(add))
		})
	}
}

func TestSiteAddRefusesHostNetwork(t *testing.T) {
	inWebClone(t, map[string]string{"../a/compose.yaml": "services: {web: {ports: [80]}, db: {network_mode: host}}"})
	expectCommand(t, exit.Usage, "--publish db", addSite("a.example.com --compose ../a")...)
	expectCommand(t, exit.Done, "", addSite("a.example.com --compose ../a --publish db")...)
}

func TestSiteAddWritesPolicy(t *testing.T) {
	inWebClone(t, map[string]string{"../a/compose.yaml": "services: {web: {ports: [80]}}"})
	args := addSite("a.example.com --compose ../a")
	expectCommand(t, exit.Done, "Created … policies/a.yaml", args...)
	wantRepeatable(t, args)

	p := documentsHere(t).Policies[0]
	if !p.Ingress.Restricts() || p.Egress.Isolates || len(p.Ingress.Rules[0].Peers) != 2 {
		t.Errorf("the policy is %+v", p)
	}

	// The project may run by now, and have other clients.
	must(t, os.Remove("policies/a.yaml"))
	if expectCommand(t, exit.Done, "kind: NetworkPolicy", args...); len(documentsHere(t).Policies) > 0 {
		t.Error("the deleted policy is back")
	}
}

func TestSiteAddOnlyPrintsHarmfulPolicy(t *testing.T) {
	const service = "{apiVersion: v1, kind: Service, metadata: {name: other}, spec: {ports: [{port: 80}]"
	for reason, document := range map[string]string{
		"10.244.1.200": service + "}}\n---\n{apiVersion: discovery.k8s.io/v1, kind: EndpointSlice, addressType: IPv4, " +
			"ports: [{port: 80}], metadata: {name: vm, labels: {kubernetes.io/service-name: other}}, endpoints: [{addresses: [10.244.1.200]}]}",
		"may run already":    service + ", selector: {com.docker.compose.project: a}}}",
		"have other clients": service + ", selector: {app: a}}}",
	} {
		t.Run(reason, func(t *testing.T) {
			inWebClone(t, map[string]string{"../a/compose.yaml": "services: {web: {ports: [80], labels: [app=a]}}"})
			must(t, os.WriteFile("other.yaml", []byte(document), 0o644))

			if expectCommand(t, exit.Done, reason, addSite("a.example.com --compose ../a")...); len(documentsHere(t).Policies) > 0 {
				t.Error("the policy was written")
			}
		})
	}
}

func TestSiteAddNamesAllThatIsMissing(t *testing.T) {
	t.Chdir(t.TempDir())
	expectCommand(t, exit.Done, "", "init", "network", "--node", "alpha=192.0.2.1", "--node", "beta=192.0.2.2")
	sh(t, "mkdir a; echo 'services: {web: {ports: [80, 81]}}' >a/compose.yaml")

	for _, part := range []string{"runtimePods: [docker]", "classes:", "proxy", "sync setup --deploy", "--node", "--port 81"} {
		expectCommand(t, exit.Usage, part, addSite("a.example.com --compose a network")...)
	}
}

func TestInitIgnoresDotEnv(t *testing.T) {
	inWebClone(t, map[string]string{".gitignore": "*.log", "a/.env": "A=b", "a/.sops.env": "A=c", "a.log": "a"})

	if files := stagedFiles(t); files["a/.env"]+files["a.log"] != "" || files["a/.sops.env"] == "" {
		t.Errorf("git gets %q", slices.Sorted(maps.Keys(files)))
	}
}

func TestValidateHeedsGitBeforeFirstCommit(t *testing.T) {
	inCloneThatDecrypts(t)
	sh(t, withFixture)
	sh(t, "rm -rf .git network/.git; cd network; git init -q; echo .env >.gitignore; echo A=hunter2 >compose/shop/.env")
	expectCommand(t, exit.Done, "0 errors", "validate", "network")
}

func TestSiteAddIgnoresDataThatAnotherServiceReads(t *testing.T) {
	inWebClone(t, map[string]string{"a/uploads/a.png": "a customer", "a/data/media/b.png": "a customer", "a/compose.yaml": `services:
  web: {expose: [80], volumes: ["./uploads:/uploads:ro", "./data/media:/media:ro"]}
  app: {volumes: [./uploads:/uploads, ./data:/data]}`})

	args := addSite("a.example.com --compose a")
	expectCommand(t, exit.Done, "", args...)
	for name, content := range stagedFiles(t) {
		if strings.Contains(content, "customer") {
			t.Errorf("git gets %s", name)
		}
	}
	wantRepeatable(t, args)
}

func TestSiteAddRefusesSharedNetwork(t *testing.T) {
	inWebClone(t, map[string]string{
		"a/compose.yaml": "{services: {web: {expose: [80], networks: [proxy, own]}}, networks: {proxy: {external: true}, own: {}}}",
	})
	expectCommand(t, exit.Usage, "add --share-network proxy", addSite("a.example.com --compose a")...)
	expectCommand(t, exit.Done, `on the Docker network "proxy" reach`, addSite("a.example.com --compose a --share-network proxy")...)
}

func TestSiteAddGivesEachSiteItsOwnNetworks(t *testing.T) {
	const content = `services: {web: {expose: [80], networks: [default, back, proxy]}}
networks: {default: {name: app}, back: {name: back, driver: bridge}, proxy: {name: traefik, external: true}}`
	inWebClone(t, map[string]string{"../a/compose.yaml": content})

	args := addSite("a.example.com --compose ../a --share-network proxy")
	expectCommand(t, exit.Done, `containers on the Docker network "proxy" reach`, args...)
	wantParts(t, "compose/a/poplin.web-80.yaml", `networks:
  "back": {name: !reset null}
  "default": {name: !reset null}
`)
	wantRepeatable(t, args)
}

func TestSiteAddTellsDataFromWhatIsMountedBesideIt(t *testing.T) {
	inWebClone(t, map[string]string{
		"a/compose.yaml": `services: {web: {expose: [80],
  volumes: ["./data:/data", "./data/site.yml:/site.yml:ro", "./initdb:/docker-entrypoint-initdb.d"]}}`,
		"a/data/site.yml": "title: Shop", "a/data/orders.csv": "a customer", "a/initdb/schema.sql": "create table orders ();",
	})

	args := addSite("a.example.com --compose a")
	expectCommand(t, exit.Done, "-- data | ssh root@alpha", args...)
	wantParts(t, "projects/a.yaml", `host-files: "data/site.yml"`)

	if files := stagedFiles(t); files["a/data/orders.csv"] != "" || files["a/initdb/schema.sql"] == "" {
		t.Errorf("git gets %q", slices.Sorted(maps.Keys(files)))
	}
	wantRepeatable(t, args)
}
