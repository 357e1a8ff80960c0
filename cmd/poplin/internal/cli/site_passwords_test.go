package cli

import (
	"maps"
	"os"
	"path"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/internal/compose"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
)

// Each password has the word hunter.
const composeWithPasswords = `# The shop
x-common: &common
  SECRET_KEY: &key 'it''s "hunter" $$1 \n # ü' # stays
services:
  web:
    image: web
    ports: ["8080:80"]
    environment:
      <<: *common
      AGAIN: *key
      DATABASE_URL: postgres://${DB_USER:-app}:hunter2hunter@db/app
      CACHE_URL: "redis://:${CACHE:-hunter3}@cache"
      ADMIN_PASSWORD: ${ADMIN:-hunter4}
      SMTP_PASSWORD: ${MAIL}
      PASSWORD_FILE: /run/secrets/a
      CONNECTION: Host=db;Password=hunter a hunter;Port=1
      SETTINGS: '{"user": "ada", "password": "hunter12"}'
      # OLD_PASSWORD: hunter5
      # mail__pass: hunter16 # of the former provider
      NEO4J_AUTH: neo4j/hunter17
      OMNIBUS: |
        rails['smtp_password'] = "hunter18"
      PRIVATE_KEY: |
        -----BEGIN PRIVATE KEY-----
        hunter6

  db:
    environment:
    - POSTGRES_PASSWORD=hunter2hunter
    - "API_TOKEN=hunter $$HOME"
    healthcheck: {test: [CMD, mysqladmin, ping, -phunter2hunter]}
  cache:
    command: [redis-server, --requirepass, hunter7]
    environment: {POSTGRES_PASSWORD: hunter8, NAME: é, DB_PASS: hunter9}
    healthcheck:
      test: |
        redis-cli -a hunter7 ping &&
          login --password="hunter10" --port 1
  jobs:
    command: [mysql, -u, root, -phunter13]
    entrypoint: [redis-cli, -a, hunter14]
configs:
  app:
    content: |
      user: ada
      password: hunter15
`

// valuesOf returns the interpolated scalars of the project in a directory.
func valuesOf(t *testing.T, dir string) map[string]string {
	t.Helper()
	dotEnv, _ := os.ReadFile(path.Join(dir, ".env"))
	read := func(name string) ([]byte, error) { return os.ReadFile(path.Join(dir, name)) }
	model := compose.Read(read, []string{"compose.yaml", "compose.override.yaml"}, compose.NewVariables(nil, dotEnv))
	if len(model.Failures) > 0 {
		t.Fatal(model.Failures)
	}

	values := map[string]string{}
	var add func(key string, v compose.Value)
	add = func(key string, v compose.Value) {
		values[key] += v.Text() + "|"
		for name, field := range v.Fields() {
			add(key+"."+name, field)
		}
		if v.Node.ShortTag() == "!!seq" {
			for _, element := range v.Elements() {
				add(key, element)
			}
		}
	}
	for _, f := range model.Files {
		add(f.File, f.Documents[0])
	}
	return values
}

func TestSiteAddMovesPasswords(t *testing.T) {
	for name, c := range map[string]struct{ from, to, content string }{
		"elsewhere":    {"../shop", "compose/shop", composeWithPasswords},
		"in place":     {"shop", "shop", composeWithPasswords},
		"at the top":   {".", "compose/shop", composeWithPasswords},
		"from Windows": {"shop", "shop", "\ufeff" + strings.ReplaceAll(composeWithPasswords, "\n", "\r\n")},
	} {
		t.Run(name, func(t *testing.T) {
			inWebClone(t, map[string]string{
				c.from + "/compose.yaml": c.content, c.from + "/.env": "MAIL=hunter0\nAPI_TOKEN=hunter1",
				c.from + "/compose.override.yaml": "services: {job: {build: {context: /a, args: [NPM_TOKEN=hunter11]}}}",
			})
			before := valuesOf(t, c.from)
			args := addSite("shop.example.com --project shop --compose " + c.from)

			code, out, errs := command(t, args...)
			if code != exit.Done || strings.Contains(out+errs, "hunter") || !strings.Contains(out, "/srv/poplin/shop/.env") {
				t.Fatalf("code %d:\n%s%s", code, out, errs)
			}
			for name, content := range stagedFiles(t) {
				if strings.Contains(content, "hunter") {
					t.Errorf("git gets a password in %s:\n%s", name, content)
				}
			}
			if c.from == "." { // the .env stays beside the user's file
				sh(t, "cp .env "+c.to)
			}
			if after := valuesOf(t, c.to); !maps.Equal(before, after) {
				t.Errorf("the values were\n%q\nand are\n%q", before, after)
			}

			wantParts(t, c.to+"/compose.yaml", "# The shop", `" # stays`, "PASSWORD_FILE: /run/secrets/a", "test: |",
				"postgres://${DB_USER:-app}:${POSTGRES_PASSWORD}@db/app", `"POSTGRES_PASSWORD=${POSTGRES_PASSWORD}"`, `"${ADMIN}"`)
			wantParts(t, "projects/shop.yaml", `secrets.poplin/host-files: ".env"`)
			if c.from == "../shop" {
				wantParts(t, "../shop/compose.yaml", c.content)
				sh(t, `test "$(wc -l <../shop/.env)" -eq 1; ls -l compose/shop/.env | grep -q '^-rw-------'`)
			}
			wantRepeatable(t, args)
		})
	}
}

func TestSiteAddRefusesPasswordsThatItCannotMove(t *testing.T) {
	const web = "services: {web: {expose: [80], environment: {PASSWORD: hunter2}}}"
	for script, message := range map[string]string{
		"echo A=b >a/.env; git add -f a/.env":                           "git rm --cached a/.env",
		"touch a/.sops.env":                                             "sops edit",
		"sed -i.old 's/hunter2/hunter$two/' a/compose.yaml; rm a/*.old": "a/compose.yaml:1: PASSWORD",

		"echo 'services: {web: {expose: [80], env_file: db.env}}' >a/compose.yaml;" +
			"echo DB_PASSWORD=hunter2 >a/db.env; git add a": "git rm --cached a/db.env",

		"echo DB_PASSWORD=hunter2 >a/unused.env; git add a": "git rm --cached a/unused.env",

		"echo '{services: {web: {expose: [80]}}, secrets: {db: {file: password.txt}}}' >a/compose.yaml;" +
			"echo hunter2 >a/password.txt; git add a": "git rm --cached a/password.txt",
	} {
		t.Run(script, func(t *testing.T) {
			inWebClone(t, map[string]string{"a/compose.yaml": web})
			sh(t, script)
			before := filesHere(t)

			if expectCommand(t, exit.Usage, message, addSite("a.example.com --compose a")...); !maps.Equal(before, filesHere(t)) {
				t.Error("a refused command has changed files")
			}
		})
	}
}

func TestSiteAddLeavesPasswordsOfRunningProject(t *testing.T) {
	const project = "{apiVersion: poplin/v1alpha1, kind: Project, spec: {path: a, nodeName: alpha, pods: [web]}, metadata: {name: a"
	inWebClone(t, map[string]string{"a/compose.yaml": "services: {web: {expose: [80], environment: {MAP_TOKEN: abcdef}}}"})

	sh(t, "echo '"+project+"}}' >a.yaml")
	expectCommand(t, exit.Usage, "secrets.poplin/public", addSite("a.example.com --compose a")...)

	sh(t, "echo '"+project+", annotations: {secrets.poplin/public: MAP_TOKEN}}}' >a.yaml")
	expectCommand(t, exit.Done, "", addSite("a.example.com --compose a")...)
	wantParts(t, "a/compose.yaml", "abcdef")
}

func TestSiteAddKeepsUnusedPasswordsOutOfGit(t *testing.T) {
	inWebClone(t, map[string]string{
		"a/compose.yaml": "services: {web: {expose: [80]}}", "a/.env.production": "export DB_PASSWORD='hunter2'",
		"a/compose.dev.yaml": "services: {web: {environment: {PASSWORD: hunter3}}}", "a/.env.example": "DB_PASSWORD=",
	})
	expectCommand(t, exit.Done, "", addSite("a.example.com --compose a")...)

	if files := stagedFiles(t); strings.Contains(files["a/.env.production"]+files["a/compose.dev.yaml"], "hunter") ||
		files["a/.env.example"] == "" {
		t.Errorf("git gets %q", files)
	}
}

func TestSiteAddAsksHostsForItsFiles(t *testing.T) {
	inWebClone(t, map[string]string{"a/.env": "DB_PASSWORD=hunter2", "a/key": "hunter3", "a/compose.yaml": `
secrets: {key: {file: key}}
services: {web: {expose: [80], environment: {PW: "${DB_PASSWORD:-changeme}"}}}`})

	expectCommand(t, exit.Done, "", addSite("a.example.com --compose a")...)
	wantParts(t, "projects/a.yaml", `secrets.poplin/host-files: ".env,key"`)
}

func TestSiteAddLeavesVariablesOfTheShell(t *testing.T) {
	const content = `services:
  web:
    expose: [80]
    command: sh -c 'export PGPASSWORD=$$(cat /run/secrets/db) && run --token $$TOKEN --password=$${DB_PASSWORD}'
    entrypoint: sh -c 'mysqladmin ping && cp -pr a b'
    healthcheck: {test: [CMD, mysqladmin, ping, -p$$DB_PASSWORD]}
`
	inWebClone(t, map[string]string{"a/compose.yaml": content})
	expectCommand(t, exit.Done, "", addSite("a.example.com --compose a")...)
	wantParts(t, "a/compose.yaml", content)
}

func TestSiteAddKeepsOtherFilesWithPasswordsOutOfGit(t *testing.T) {
	inWebClone(t, map[string]string{
		"a/compose.yaml": `services: {web: {expose: [80], environment: {DB_PASSWORD: hunter2hunter},
  volumes: ["./app.env:/app/.env:ro", "./tls:/tls:ro", ./config.toml:/config.toml, ./conf:/conf]}}`,
		"a/app.env": "API_TOKEN=hunter3", "a/config.toml": `db = "app hunter2hunter"`, "a/backend/.env.local": "API_TOKEN=hunter4",
		"a/tls/key.pem": "-----BEGIN PRIVATE KEY-----\nhunter5", "a/tls/cert.pem": "public", "a/.env.example": "API_TOKEN=changeme",
		"a/conf/a.yml": "db:\n  password: hunter", "a/conf/b.yml": "key: value\npassword: ${DB_PASSWORD}\nsecret: !secret name",
	})

	args := addSite("a.example.com --compose a")
	expectCommand(t, exit.Done, "/srv/poplin/a/tls/key.pem", args...)
	wantParts(t, "projects/a.yaml", `host-files: ".env,app.env,conf/a.yml,config.toml,tls/key.pem"`)

	files := stagedFiles(t)
	for name, content := range files {
		if strings.Contains(content, "hunter") {
			t.Errorf("git gets a password in %s", name)
		}
	}
	if files["a/tls/cert.pem"] == "" || files["a/conf/b.yml"] == "" || files["a/.env.example"] == "" {
		t.Errorf("git gets only %q", files)
	}
	wantRepeatable(t, args)
}

func TestSiteAddSaysThatAnEditedPasswordStays(t *testing.T) {
	inWebClone(t, map[string]string{"../a/compose.yaml": "services: {web: {expose: [80], environment: {PASSWORD: hunter2}}}"})
	args := addSite("a.example.com --compose ../a")
	expectCommand(t, exit.Done, "", args...)

	sh(t, "echo PASSWORD=other >compose/a/.env")
	expectCommand(t, exit.Done, "compose/a/.env keeps its own value of PASSWORD", args...)
	wantParts(t, "compose/a/.env", "other")
}

func TestSiteAddKeepsTheModeOfAComposeFile(t *testing.T) {
	inWebClone(t, map[string]string{"a/compose.yaml": "services: {web: {expose: [80], environment: {PASSWORD: hunter2}}}"})
	sh(t, "chmod 600 a/compose.yaml")

	expectCommand(t, exit.Done, "Changed … a/compose.yaml", addSite("a.example.com --compose a")...)
	sh(t, "ls -l a/compose.yaml | grep -q '^-rw-------'")
}
