package cli

import (
	"os"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"
)

// toUTF16 is a filter for ASCII. It writes a byte order mark first.
const toUTF16 = `{ printf '\377\376'; sed -z 's/./&\x00/g'; }`

// inShop defines the commands with which the cases change the Project, and enters its directory.
const inShop = `cd network/compose/shop
	web() { echo "services: {web: {image: shop, $1}}" >compose.yaml; }
	annotate() { sed -i "s|name: shop|&, annotations: {secrets.poplin/$1}|" ../../shop.yaml; }
	decrypt() { sed -i "s/decrypt: true,/${1:+decrypt: $1,}/" ../../shop.yaml; }
	`

// wantNoLeak checks the result of a command, and that it prints no password. All passwords of these tests start with hunter.
func wantNoLeak(t *testing.T, line string, code int, want string) {
	t.Helper()
	if out := expect(t, line, code, want); strings.Contains(out, "hunter") {
		t.Errorf("a password is in %s", out)
	}
}

func TestValidateFindsPlainPasswords(t *testing.T) {
	const (
		plain  = "rm .sops.env; decrypt;"
		dotEnv = plain + "echo DB_PASSWORD=hunter2 >.env;"
		found  = `error: DB_PASSWORD looks like a password.*secrets.poplin/public: "DB_PASSWORD".*\n.*compose/shop/`
	)

	for name, c := range map[string]struct{ script, want string }{
		"staged":            {dotEnv + "git add .env", found + ".env:1"},
		"committed":         {dotEnv + "echo .env >.gitignore; git add -f .env" + commitEdits, found + ".env:1"},
		"not yet added":     {dotEnv, found + ".env:1"},
		"only staged":       {dotEnv + "git add .env; echo A=1 >.env", found + ".env:1"},
		"staged, deleted":   {dotEnv + "git add .env; rm .env", found + ".env:1"},
		"first commit":      {dotEnv + "git checkout -q --orphan new", found + ".env:1"},
		"from Windows":      {plain + `printf '\357\273\277# a\r\nA="b\r\nc"\r\nexport DB_PASSWORD = "hunter"\r\n' >.env`, found + ".env:4"},
		"UTF-16":            {plain + "echo DB_PASSWORD=hunter2 | " + toUTF16 + " >.env", found + ".env:1"},
		"single quotes":     {plain + `echo "DB_PASSWORD='\$hunter'" >.env`, found + ".env:1"},
		"env_file":          {"echo DB_PASSWORD=hunter2 >db.conf; web 'env_file: [{path: db.conf}]'", found + "db.conf:1"},
		"unused":            {"echo DB_PASSWORD=hunter2 >.env.production", found + ".env.production:1"},
		"link":              {"echo DB_PASSWORD=hunter2 >../all; ln -s ../all db.env", "error: DB_PASSWORD .*\n.*compose/all:1"},
		"outside":           {"echo DB_PASSWORD=hunter2 >../../.env", "error: DB_PASSWORD .*\n.*--> .env:1"},
		"outside, public":   {"echo DB_PASSWORD=hunter2 >../../.env; annotate 'public: DB_PASSWORD'", ""},
		"map":               {"web 'environment: {DB_PASSWORD: hunter2}'", found + "compose.yaml:1"},
		"list":              {"web 'environment: [DB_PASSWORD=hunter2]'", found + "compose.yaml:1"},
		"anchor":            {"web 'x-a: &a {DB_PASSWORD: hunter2}, environment: {<<: *a}'", found + "compose.yaml:1"},
		"build":             {"web 'build: {args: {DB_PASSWORD: hunter2}}'", found + "compose.yaml:1"},
		"URL":               {"web 'environment: {DB: \"postgres://a:hunter2@db\"}'", "error: DB looks like a password"},
		"secret":            {"echo hunter2 >a; echo 'secrets: {db_password: {file: a}}' >>compose.yaml", "error: db_password .*\n.*shop/a:1"},
		"encrypted_regex":   {"cp $FIXTURES/regex.sops.env .sops.env", `error: the value of "B" is not encrypted.*secrets.poplin/public`},
		"_unencrypted":      {"echo DB_PASSWORD_unencrypted=hunter2 >>.sops.env", "error: DB_PASSWORD_unencrypted looks like a password"},
		"unknown":           {"annotate 'pubic: A'", "warning: unknown annotation.*secrets.poplin/public"},
		"ignored":           {dotEnv + "echo .env >.gitignore", ""},
		"ignored, unborn":   {dotEnv + "echo .env >.gitignore; git checkout -q --orphan new", ""},
		"being removed":     {dotEnv + "true" + commitEdits + "; echo A=1 >.env", ""},
		"example":           {"echo DB_PASSWORD=hunter2 >.env.example", ""},
		"public":            {dotEnv + `annotate 'public: "A, DB_PASSWORD"'`, ""},
		"public, encrypted": {"cp $FIXTURES/regex.sops.env .sops.env; annotate 'public: B'", ""},
		"variables":         {`web 'environment: {A_PASSWORD: "${DB:-changeme}", B_PASSWORD: null, ALLOW_EMPTY_PASSWORD: yes}'`, ""},
	} {
		t.Run(name, func(t *testing.T) {
			inCloneThatDecrypts(t)
			sh(t, withFixture)
			sh(t, inShop+c.script)

			if c.want == "" {
				expect(t, "validate --strict network", 0)
			} else {
				wantNoLeak(t, "validate --strict network", 3, c.want)
			}
		})
	}
}

func TestUndeliveredPasswordsFailValidateAndPlan(t *testing.T) {
	const (
		mountsKey   = "rm .sops.env; cp $FIXTURES/first.sops.pem key.enc; web 'volumes: [./key.enc:/key]';"
		usesDefault = `sed s/^DB=/DB_PASSWORD=/ .sops.env >db.sops.env;
			web 'env_file: db.env, environment: {A: "${DB_PASSWORD:-changeme}"}';`
	)

	for name, c := range map[string]struct{ script, want string }{
		"no decrypt":       {"decrypt", "shop/.sops.env is encrypted, but the Project does not decrypt.*`decrypt: true`.*`decrypt: false`"},
		"other name":       {"mv .sops.env enc.env", "shop/enc.env is encrypted, but .*rename it to .sops.env"},
		"neither":          {"mv .sops.env enc.env; decrypt", "shop/enc.env is encrypted, but .*rename it to .sops.env.*`decrypt: true`"},
		"UTF-16":           {toUTF16 + " <.sops.env >enc.env; rm .sops.env", "shop/enc.env is encrypted, but"},
		"mounted":          {mountsKey, "shop/key.enc is encrypted, but .*secrets.poplin/keep-encrypted"},
		"env_file":         {"web 'env_file: [{path: .sops.env, required: false}]'", "only in its decrypted form"},
		"mount":            {"web 'volumes: [./.sops.env:/e]'", "only in its decrypted form"},
		"secret":           {"echo 'secrets: {a: {file: .sops.env}}' >>compose.yaml", "only in its decrypted form"},
		"env_file, false":  {"web 'env_file: .sops.env'; decrypt false", "containers would get the encrypted values of .*shop/.sops.env"},
		"copied line":      {"grep ^DB= .sops.env >a; web 'env_file: a'", "containers would get the encrypted values of .*shop/a"},
		"copied value":     {`web "environment: ['$(grep ^DB= .sops.env)']"`, "encrypted values of .*shop/compose.yaml"},
		"default":          {usesDefault, "DB_PASSWORD gets its default.*db.sops.env"},
		"host file":        {"annotate 'host-files: ../.env'", `host-files has "../.env"`},
		"on purpose":       {"web 'volumes: [./.sops.env:/e]'; decrypt false", ""},
		"kept":             {mountsKey + "annotate 'keep-encrypted: ./key.enc'", ""},
		"default is meant": {usesDefault + "annotate 'public: DB_PASSWORD'", ""},
		"linked":           {"mv .sops.env production; ln -s production .sops.env", ""},
	} {
		t.Run(name, func(t *testing.T) {
			inCloneThatDecrypts(t)
			sh(t, withFixture)
			sh(t, inShop+c.script)

			if c.want == "" {
				expect(t, "validate network", 0)
				expect(t, "plan --base HEAD network", 1)
				return
			}
			for _, line := range []string{"validate network", "plan --base HEAD network", "plan --upgrade network"} {
				expect(t, line, 3, "error: .*"+c.want)
			}
		})
	}
}

// firstLine is as long as a line of `openssl rand -base64 64`.
var firstLine = strings.Repeat("hunter+/", 8)

func TestValidateFindsTheRestOfAValueInAName(t *testing.T) {
	withSOPS(t)
	expect(t, "secrets network", 0)

	for value, code := range map[string]int{
		`"` + firstLine + `\nhunterAbcdefghijk0123w=="`: 3, `"` + firstLine + `\nhunter0="`: 3, firstLine + `\nhunterAb0w==`: 3,
		`"a\nhunter+b/c=d"`: 3, `"abcd\nhunterAbcdef0w=="`: 3, firstLine + `\nDEBUG=1\nlogLevel=2`: 0, firstLine + `\nWORKER=4`: 0,
	} {
		sh(t, "cd network; printf 'KEY="+value+`\n' |
			sops encrypt --filename-override compose/shop/.sops.env /dev/stdin >compose/shop/.sops.env`)

		want := map[int]string{0: "0 errors", 3: "error: this name looks like the rest of the value above.*\n.*.sops.env:2"}[code]
		wantNoLeak(t, "validate network", code, want)
		wantNoLeak(t, "plan --base HEAD network", 1, "adds .*KEY")
	}
}

func TestValueOfSeveralLinesIsNotEncrypted(t *testing.T) {
	withSOPS(t)
	sh(t, `rm -r network; mkdir network blog; echo 'services: {web: {image: a, ports: ["80"]}}' >blog/compose.yaml`)
	expect(t, "init --ingress --node alpha=192.0.2.1 network", 0)
	t.Setenv("ADDRESS", "192.0.2.1")

	for _, value := range []string{`"` + firstLine + "\nhunterAb0w==\"", "'a=1\r\nhunter=2'", firstLine + "\nhunterAb0w=="} {
		must(t, os.WriteFile("blog/.env", []byte("A=1\nKEY="+value+"\n"), 0o600))

		code, stdout, stderr := command(t, strings.Fields("site add blog.example.com --compose blog --encrypt network")...)
		if code != 4 || !strings.Contains(stderr, "KEY has several lines") || strings.Contains(stdout+stderr, "hunter") {
			t.Errorf("exit code %d: %s%s", code, stdout, stderr)
		}
		sh(t, "! grep -r hunter network")
	}
}

func TestRulesAreReadableForTheOldestSOPS(t *testing.T) {
	withSOPS(t)
	sh(t, `cd network; cat >.sops.yaml <<END
keys: [&eve $(cat $SCRATCH/eve.pub)]
creation_rules:
  - path_regex: ^compose/shop/.*\.sops # poplin: kept by Poplin 0.5.0
    age:
      - *eve
      - $(cat $SCRATCH/beta.pub) # poplin: node beta
END`)
	expect(t, "secrets network", 0)

	// In sops 3.10, the keys of a rule are a text.
	var config struct {
		Rules []struct{ Age string } `yaml:"creation_rules"`
	}
	content, err := os.ReadFile("network/.sops.yaml")
	must(t, err)
	must(t, yaml.Unmarshal(content, &config))

	sh(t, encryptEnv+"; grep -q '[*]eve' .sops.yaml"+commitEdits)
	wantReaders(t, encryptedEnv, "ada alpha beta eve")
	expect(t, "secrets network", 0)
	sh(t, `test -z "$(git status --porcelain)"; sed -i '/- [*]eve/d' network/.sops.yaml`)
	expect(t, "secrets network", 0, "no longer for")
	wantReaders(t, encryptedEnv, "ada alpha beta")
}
