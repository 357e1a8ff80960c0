package cli

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/reconciler/hosttest"
)

const encryptedEnv = "network/compose/shop/.sops.env"

// inCloneThatDecrypts is inCloneWithProject with decrypt. $FIXTURES has encrypted files.
func inCloneThatDecrypts(t *testing.T) {
	fixtures, err := filepath.Abs(filepath.Join(repository, "cmd/poplin-deploy/internal/secrets/testdata"))
	must(t, err)
	t.Setenv("FIXTURES", fixtures)

	inCloneWithProject(t)
	sh(t, "sed -i 's/pods:/decrypt: true, &/' network/shop.yaml")
}

// withFixture commits a file that alpha can read, and selects only that node.
const withFixture = `cd network; sed -i 's/nodeSelector: {role: web}/nodeName: alpha/' shop.yaml
	sed -n 's/# public key:/node alpha/p' $FIXTURES/age.key >.poplinrecipients
	printf 'creation_rules: []' >.sops.yaml
	cp $FIXTURES/first.sops.env compose/shop/.sops.env` + commitEdits

func TestValidateEncryptedFiles(t *testing.T) {
	const someKey = "age1qqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqq"
	use := func(fixture string) string { return "cp $FIXTURES/" + fixture + " .sops.env;" }
	web := func(fields string) string { return "echo 'services: {web: {" + fields + "}}' >compose.yaml;" }

	for _, c := range []struct {
		script string
		code   int
		want   string
	}{
		{"", 0, "0 errors, 0 warnings"},
		{"sed -i 's/$/\r/' .sops.env ../../.poplinrecipients ../../.sops.yaml", 0, "0 errors, 0 warnings"},
		{"(echo '# all'; cat ../../.poplinrecipients) | tr '\n' '\r' >a; mv a ../../.poplinrecipients", 0, "0 errors, 0 warnings"},
		{"mv .sops.env ../a.sops.env; ln -s ../a.sops.env .sops.env", 0, "0 errors, 0 warnings"},
		{"cp $FIXTURES/first.sops.pem a.conf.sops; echo a.conf >.gitignore;" + web("volumes: [./a.conf:/a]"), 0, "0 errors, 0 warnings"},
		{"sed -i 's/decrypt: true,//' ../../shop.yaml; echo A=hunter2 >.sops.env", 0, "0 errors, 0 warnings"},
		{use("mac.sops.env"), 0, `warning: the value of "B_unencrypted" is not encrypted.*\n.*.sops.env:2`},

		{"sed -i 's/nodeName: alpha/nodeSelector: {}/' ../../shop.yaml", 3, "error: beta cannot read this file; run `poplin secrets`"},
		{use("foreign.sops.env"), 3, "error: alpha cannot read"},
		{"sed -i 's/nodeName: alpha/nodeName: beta/' ../../shop.yaml", 3, "warning: node alpha can still read"},
		{"rm ../../.sops.yaml; sed -i 's/nodeName: alpha/nodeName: beta/' ../../shop.yaml", 3, "warning: node alpha can still read"},
		{use("rotated.sops.env"), 3, "warning: the key age1.* can still read"},
		{"echo author bob " + someKey + " >>../../.poplinrecipients", 3, "warning: author bob cannot read"},
		{"echo author bob AGE-SECRET-KEY-hunter2 >>../../.poplinrecipients", 3, "error: line 2 of .poplinrecipients must be"},
		{"echo '[' >../../.sops.yaml", 3, "warning: the recipients .* not compared: .sops.yaml"},
		{"echo NEW=hunter2 >>.sops.env", 3, `error: .*the value of "NEW" in line \d+ is not encrypted`},
		{"echo A=hunter2 >.sops.env", 3, "error: .*it is not encrypted"},
		{use("regex.sops.env"), 3, `error: the value of "B" is not encrypted`},
		{"echo sops_pgp__list_0__map_enc=a >>.sops.env", 3, "warning: PGP or a key service can read"},
		{"touch .sops.yaml", 3, "warning: below this file, sops does not use"},
		{"echo A=hunter2 >.env", 3, "error: .*git also has .env"},
		{"cp .sops.env b.sops.env; echo 'b*.env' >.gitignore", 3, "warning: git ignores this file.*\n.*b.sops.env"},
		{"mkdir secrets; cp .sops.env secrets; echo secrets/ >.gitignore", 3, "warning: git ignores this file.*\n.*secrets/.sops.env"},
		{"cp .sops.env db.env.sops", 3, "error: .*rename it to db.sops.env"},
		{"ln -s /etc/hostname a.sops", 3, "error: .*leads to no committed file"},
		{"mv .sops.env .env", 3, "error: compose/shop/.env is encrypted, but"},
		{web("env_file: .sops.env"), 3, "error: hosts have .sops.env only in its decrypted form"},
	} {
		t.Run(c.script, func(t *testing.T) {
			inCloneThatDecrypts(t)
			sh(t, withFixture+"; cd compose/shop;"+c.script)

			if out := expect(t, "validate --strict network", c.code, c.want); strings.Contains(out, "hunter") {
				t.Errorf("a password is in %s", out)
			}
		})
	}
}

func TestPlanNamesChangedVariables(t *testing.T) {
	inCloneThatDecrypts(t)
	sh(t, withFixture+"; cp -r . ../former")

	const other = "grep ^sops_age $FIXTURES/foreign.sops.env | sed s/list_0/list_1/ >>.sops.env"
	for script, want := range map[string]string{
		"cp $FIXTURES/second.sops.env .sops.env":  ".sops.env changes DB$",
		"sed -i s/^MAIL=/POST=/ .sops.env":        ".sops.env adds POST; removes MAIL$",
		"cp $FIXTURES/rotated.sops.env .sops.env": ".sops.env is encrypted anew, and may change DB, MAIL$",
		"cp $FIXTURES/first.sops.pem a.sops.pem":  "a.sops.pem adds its content$",
		other:                                     ".sops.env gets other recipients",
		other + "; sed -i /list_0/d .sops.env":    ".sops.env loses a recipient, who can still read new values(?s:.*)alpha cannot read",
	} {
		sh(t, "git checkout -q .; git clean -qf; cd network/compose/shop;"+script)
		for _, base := range []string{"HEAD", "former"} {
			expect(t, "plan --base "+base+" network", 1, "^project default/shop: compose/shop/"+want)
		}
	}
}

// withSOPS gives alpha, beta and the authors ada and eve SSH keys in $SCRATCH, and makes the user ada.
func withSOPS(t *testing.T) {
	hosttest.Need(t, "sops", "ssh-keygen")
	inCloneThatDecrypts(t)

	// Without a key, a host is down.
	scratch := fakeHosts(t, `node=${DESTINATION#*@}
		test -e $SCRATCH/$node.pub || exit 255
		address=$(grep -A1 "name: $node" $NETWORK/cluster.yaml | grep -o 'addresses: .[0-9.]*' | tr -dc 0-9.)
		key=$(cut -d' ' -f1,2 $SCRATCH/$node.pub)
		printf 'poplin-remote/1 {"node": "%s", "addresses": ["%s"], "recipient": "%s"}\n' $node ${ADDRESS:-$address} "$key"`)
	network, err := filepath.Abs("network")
	must(t, err)

	t.Setenv("NETWORK", network)
	t.Setenv("HOME", scratch)
	t.Setenv("XDG_CONFIG_HOME", scratch)
	t.Setenv("SOPS_AGE_SSH_PRIVATE_KEY_FILE", filepath.Join(scratch, "ada"))
	sh(t, `for name in alpha beta ada eve; do ssh-keygen -qt ed25519 -N '' -f $SCRATCH/$name; done`)
}

const encryptEnv = "cd network; echo DB=hunter2 | sops encrypt --filename-override compose/shop/.sops.env /dev/stdin >compose/shop/.sops.env"

func wantReaders(t *testing.T, file, want string) {
	t.Helper()

	var readers []string
	for _, name := range []string{"ada", "alpha", "beta", "eve"} {
		c := exec.Command("sops", "decrypt", file)
		c.Env = append(os.Environ(), "SOPS_AGE_SSH_PRIVATE_KEY_FILE="+filepath.Join(os.Getenv("SCRATCH"), name))
		if out, _ := c.Output(); strings.Contains(string(out), "hunter") {
			readers = append(readers, name)
		}
	}

	if got := strings.Join(readers, " "); got != want {
		t.Errorf("%s is for %q, want %q", file, got, want)
	}
}

// wantRevoked changes the password, and tries the entries of the last commit on the new file.
func wantRevoked(t *testing.T) {
	t.Helper()
	sh(t, `sops set `+encryptedEnv+` '["DB"]' '"hunter3"'
		{ grep -v ^sops_age `+encryptedEnv+`; git show HEAD:`+encryptedEnv+` | grep ^sops_age; } >$SCRATCH/mixed.env`+commitEdits)
	wantReaders(t, filepath.Join(os.Getenv("SCRATCH"), "mixed.env"), "")
}

func TestSecretsFollowAuthorsAndHosts(t *testing.T) {
	withSOPS(t)
	expect(t, "secrets network", 0, "Added your key as the author test@example.com", "^Created .sops.yaml")
	sh(t, encryptEnv+commitEdits)
	wantReaders(t, encryptedEnv, "ada alpha beta")

	expect(t, "secrets network", 0)
	sh(t, `test -z "$(git status --porcelain)"; echo author eve $(cat $SCRATCH/eve.pub) >>network/.poplinrecipients`)
	sh(t, "sed -i 's/$/\r/' "+encryptedEnv)
	expect(t, "secrets --offline network", 0, "now also for author eve")
	wantReaders(t, encryptedEnv, "ada alpha beta eve")

	sh(t, "true"+commitEdits+"; sed -i /^author.eve/d network/.poplinrecipients; mv $SCRATCH/beta.pub $SCRATCH/down")
	expect(t, "validate network", 0, "author eve can still read")
	expect(t, "secrets network", 0, "cannot ask beta", "no longer for author eve")
	wantReaders(t, encryptedEnv, "ada alpha beta")
	wantRevoked(t)

	sh(t, "cp $SCRATCH/alpha.pub $SCRATCH/beta.pub")
	expect(t, "secrets network", 4, "node beta has the key of node alpha")

	sh(t, "cp $SCRATCH/eve.pub $SCRATCH/beta.pub")
	t.Setenv("ADDRESS", "203.0.113.9")
	expect(t, "secrets network", 4, "answers for beta gets no passwords: it has no address of the Node")
	t.Setenv("ADDRESS", "")
	expect(t, "secrets network", 0, "beta has a new key", "no longer for the former host beta")
	wantReaders(t, encryptedEnv, "ada alpha eve")
	wantRevoked(t)

	// Somebody has taken the host out of the file without a new data key.
	sh(t, "sed -i /list_2/d "+encryptedEnv+"; sed -i '/beta/s/role: web/role: db/' network/cluster.yaml")
	expect(t, "secrets network", 0, "no longer for node beta")
	wantRevoked(t)
	expect(t, "validate --strict network", 0)

	sh(t, "echo author eve $(cat $SCRATCH/eve.pub) >network/.poplinrecipients")
	expect(t, "secrets network", 4, "is unchanged: sops has no key that can read it\n *an author who stays")
	sh(t, "git diff --exit-code "+encryptedEnv)
}

func TestSecretsKeepTheRulesOfOthers(t *testing.T) {
	withSOPS(t)
	sh(t, `cat >.sops.yaml <<END
# of the team
keys:
- &eve $(cat $SCRATCH/eve.pub)

creation_rules:
# for Flux
- path_regex: k8s/
  age: >-
    $(cat $SCRATCH/ada.pub),
    $(cat $SCRATCH/eve.pub)

- encrypted_regex: ^(data|stringData)$
  key_groups:
  - age: [*eve]
END
		true`+commitEdits)

	expect(t, "secrets network", 0, `^Updated \.\./\.sops\.yaml`)
	sh(t, encryptEnv+`; cd ..; test "$(git diff --numstat .sops.yaml | cut -f2)" = 0; ! grep hunter2 `+encryptedEnv)
	wantReaders(t, encryptedEnv, "ada alpha beta eve")

	sh(t, "echo author eve $(cat $SCRATCH/eve.pub) >>network/.poplinrecipients")
	expect(t, "secrets network", 0)
	sh(t, "sed -i /^author.eve/d network/.poplinrecipients")
	expect(t, "secrets network", 0, "Your own lines in .sops.yaml also give the passwords to author eve")

	// The user adds beta by hand, which then leaves the Project, and removes eve from the team.
	sh(t, `sed -i "s/ # poplin: node beta//; s/\[\*eve\]/[]/" .sops.yaml
		sed -i '/beta/s/role: web/role: db/' network/cluster.yaml`+commitEdits)
	expect(t, "secrets network", 0, "no longer for the key ssh-ed25519")
	wantReaders(t, encryptedEnv, "ada alpha beta")
	wantRevoked(t)

	sh(t, "sed -i 's/name: beta/name: gamma/' network/cluster.yaml")
	expect(t, "validate network", 0, "node beta can still read")
	expect(t, "secrets network", 4, "a line of yours in .sops.yaml has the key of the removed node beta")

	sh(t, `grep -vF "$(cut -d' ' -f2 $SCRATCH/beta.pub)" .sops.yaml >new; mv new .sops.yaml; rm network/shop.yaml`)
	expect(t, "secrets network", 0, "No Project decrypts .*shop")
	sh(t, `git show HEAD~2:.sops.yaml | sed 's/\[\*eve\]/[]/' | diff - .sops.yaml`)
}

func TestSecretsOfProjectsStayApart(t *testing.T) {
	withSOPS(t)
	sh(t, `cd network; sed -i 's/nodeSelector: {role: web}/nodeName: alpha/' shop.yaml
		sed 's/shop/wiki/g; s/: alpha/: beta/' shop.yaml >wiki.yaml
		cp -r compose/shop compose/wiki`)
	expect(t, "secrets network", 0)

	sh(t, encryptEnv+"; cd compose; cp shop/.sops.env both.sops.env; ln -s ../both.sops.env shop; ln -s ../both.sops.env wiki")
	expect(t, "secrets network", 0)
	wantReaders(t, encryptedEnv, "ada alpha")
	wantReaders(t, "network/compose/wiki/both.sops.env", "ada alpha beta")
	expect(t, "validate --strict network", 0)
}

func TestSiteAddEncrypts(t *testing.T) {
	withSOPS(t)
	sh(t, `rm -r network; mkdir network blog; printf 'DB="hunter2\nhunter3"\n' >blog/.env; echo hunter4 >blog/key.json
		echo '{services: {web: {image: a, ports: ["80"], secrets: [a]}}, secrets: {a: {file: key.json}}}' >blog/compose.yaml`)
	expect(t, "init --ingress --node alpha=192.0.2.1 network", 0)
	t.Setenv("ADDRESS", "192.0.2.1")

	const add = "site add blog.example.com --compose blog network"
	expect(t, add, 0, "repeat this command with --encrypt")

	code, stdout, stderr := command(t, strings.Fields(add+" --encrypt")...)
	if code != 4 || !strings.Contains(stderr, "only lines NAME=VALUE") || strings.Contains(stdout+stderr, "hunter") {
		t.Errorf("exit code %d: %s%s", code, stdout, stderr)
	}

	sh(t, `printf 'DB=hunter2\r\n\r\n' >blog/.env`)
	expect(t, add+" --encrypt", 0, "^Created compose/blog/.sops.env")
	wantReaders(t, "network/compose/blog/.sops.env", "ada alpha")
	wantReaders(t, "network/compose/blog/key.json.sops", "ada alpha")

	sh(t, "grep -q 'decrypt: true' network/projects/blog.yaml; grep -rq hunter network && exit 1"+commitEdits)
	expect(t, add+" --encrypt", 0, "Hosts get .env from")
	sh(t, `test -z "$(git status --porcelain)"`)
}

func TestSiteAddEncryptsMountedSettings(t *testing.T) {
	withSOPS(t)
	sh(t, `rm -r network; mkdir network blog; cd blog; echo password: hunter2 >config.yml
		echo 'services: {web: {image: a, expose: [80], volumes: [./config.yml:/c]}}' >compose.yaml`)
	expect(t, "init --ingress --node alpha=192.0.2.1 network", 0)
	sh(t, "mv blog network")
	t.Setenv("ADDRESS", "192.0.2.1")

	code, stdout, stderr := command(t, strings.Fields("site add blog.example.com --compose network/blog --encrypt network")...)
	if code != 0 || strings.Contains(stdout, "Warning") {
		t.Errorf("exit code %d: %s%s", code, stdout, stderr)
	}
	wantReaders(t, "network/blog/config.yml.sops", "ada alpha")
}

func TestSecretsSayHowToGetSOPS(t *testing.T) {
	inCloneWithProject(t)
	expect(t, "secrets network", 4, "add `decrypt: true`")

	sh(t, "sed -i 's/pods:/decrypt: true, &/' network/shop.yaml")
	t.Setenv("PATH", t.TempDir())
	expect(t, "secrets network", 4, "brew install sops.*github.com/getsops/sops/releases")
}
