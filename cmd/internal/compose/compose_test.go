//gate:norace The package has no goroutines.

package compose

import (
	"slices"
	"strings"
	"testing"
	"testing/fstest"
	"time"
)

func TestFindInputs(t *testing.T) {
	tree := fstest.MapFS{
		"app/compose.yaml": {Data: []byte(`
name: shop-${STAGE}
x-files: &files [a.env, {path: "${STAGE}.env", required: false}, "${OTHER:-fall-back}.env", ~/shop.env]
include: [{path: ../db/db.yaml, project_directory: ../data, env_file: ../db/vars}]
services:
  web: {env_file: *files, extends: {file: ../base.yaml, service: base}, ports: !reset []}`)},
		"base.yaml":   {Data: []byte("services: {base: {env_file: base.env, extends: {file: app/compose.yaml}}}")},
		"db/db.yaml":  {Data: []byte("services: {db: {env_file: db.env}}")},
		"unused.yaml": {Data: []byte("services: {db: {env_file: unused.env}}")},
	}

	in := FindInputs(tree, []string{"app/compose.yaml"}, []byte("export STAGE='live' # remark\r\n"))

	if want := []string{"app/compose.yaml", "base.yaml", "db/db.yaml"}; !slices.Equal(in.Files, want) || in.Name != "shop-live" {
		t.Errorf("files %q, name %q", in.Files, in.Name)
	}
	for name := range strings.FieldsSeq("app/.env app/a.env app/live.env app/fall-back.env /root/shop.env base.env db/vars data/db.env") {
		if !slices.Contains(in.EnvFiles, name) {
			t.Errorf("%s is not in %q", name, in.EnvFiles)
		}
	}
	if slices.Contains(in.EnvFiles, "unused.env") || slices.Contains(in.EnvFiles, "app/false") {
		t.Errorf("too many env files: %q", in.EnvFiles)
	}
}

func TestErrorsHideSecrets(t *testing.T) {
	for _, c := range []struct{ env, message, want string }{
		{"A=hunter2\nDEBUG=1", "invalid hostPort: hunter2, exit code 1", "invalid hostPort: ***, exit code 1"},
		{"export A='correct horse' # remark\r\n", `exec: "horse": not found`, `exec: "***": not found`},
		{"URL=postgres://ada:hunter2@db/x", "invalid spec hunter2@db", "invalid spec ***@db"},
		{"PASSWORD=abc", "invalid size: abc", "invalid size: ***"},
		{"KEY=\"first\nc2Vjb25k==\n\"", `bad "first\nc2Vjb25k=="`, `bad "***\n***"`},
		{`A="a b c`, `.env: line 2: unterminated quoted value "a b c`, ".env: line 2: invalid syntax"},
		{"a!b", `.env: line 1: unexpected character "!" in variable name "a!b"`, ".env: line 1: invalid syntax"},
		{"# network", "no network", "no network"},
	} {
		var s Secrets
		s.Add([]byte(c.env))
		if got := s.Hide(c.message); got != c.want {
			t.Errorf("with %q: got %q, want %q", c.env, got, c.want)
		}
	}
}

func TestUnsetNamesNoPartOfAPassword(t *testing.T) {
	in := FindInputs(fstest.MapFS{"c.yaml": {Data: []byte("a: ${TAG} $TAG")}}, []string{"c.yaml"}, nil)

	names, inEnvFile := in.Unset(`msg="The \"TAG\" variable is not set." The "TAG" variable is not set. The "TA" variable is not set.`)
	if !slices.Equal(names, []string{"TAG"}) || !inEnvFile {
		t.Errorf("got %q, %v", names, inEnvFile)
	}
}

func TestEditsKeepOtherFields(t *testing.T) {
	c, err := Parse(`services:
  web:
    build: {context: /work}
    devices: ["/dev/a:/dev/x", {source: /dev/b}]
    future: {"on": "no", mode: "0440", price: $$5, path: /work/data}
    healthcheck: {interval: 1m30s}
`, "/work", "/srv")
	if err != nil {
		t.Fatal(err)
	}
	c.Delete("web", "build")
	c.Set("web", "no", "labels", "a")

	if web := c.Services["web"]; web.Healthcheck.Interval != 90*time.Second || !slices.Equal(web.Devices, []Device{"/dev/a", "/dev/b"}) {
		t.Errorf("got %+v", web)
	}
	for _, want := range []string{`{"on": "no", mode: "0440", price: $$5, path: /srv/data}`, `"a": "no"`} {
		if text := c.Text(); !strings.Contains(text, want) || strings.Contains(text, "build") {
			t.Errorf("want %s and no build in:\n%s", want, text)
		}
	}
}

func TestEnvFileBehindSeveralVariables(t *testing.T) {
	tree := fstest.MapFS{"c.yaml": {Data: []byte("services: {web: {env_file: [$STACK/a.env, $LOCAL/b.env, $PLAIN.env]}}")}}
	in := FindInputs(tree, []string{"c.yaml"}, []byte("BASE=/opt\nSTACK=\"${BASE}/stack\"\nLOCAL=$PWD/env\nPLAIN='$BASE'\n"))

	if want := []string{"$BASE.env", ".env", "/opt/stack/a.env", "env/b.env"}; !slices.Equal(in.EnvFiles, want) {
		t.Errorf("got %q, want %q", in.EnvFiles, want)
	}
}

func TestSecretsAreHiddenInAnotherCase(t *testing.T) {
	var s Secrets
	s.Add([]byte("PASSWORD=Hunter2"))

	if got := s.Hide("CAP_HUNTER2 on hunter2"); got != "CAP_*** on ***" {
		t.Errorf("got %q", got)
	}
}
