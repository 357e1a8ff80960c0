package compose

import (
	"strings"
	"testing"
)

func mustParse(t *testing.T, text string) *Config {
	t.Helper()
	c, err := Parse(text, "", "")
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// Hosts have stored digests of this form.
func TestCompatibleMeaning(t *testing.T) {
	const want = `{"entrypoint":[],"environment":{"A":null,"B":"null","C":"yes"},"secrets":[{"mode":"288"}],"volumes":[{"type":"bind"}]}`

	for _, fields := range []string{
		`environment: {A: null, B: "null", C: "yes"}, secrets: [{mode: 288}], volumes: [{type: bind, bind: {create_host_path: true}}]`,
		`volumes: [{type: bind, bind: {}}], secrets: [{mode: "0440"}], environment: {C: 'yes', B: 'null', A: }`,
	} {
		if got := mustParse(t, "services: {web: {entrypoint: [], "+fields+"}}").Meaning("services", "web"); got != want {
			t.Errorf("got %s", got)
		}
	}
}

func TestWithoutComments(t *testing.T) {
	for other, want := range map[string]bool{
		"# remark\na:\n  - b # remark\n  - |\n    # text\n": true,
		`{a: [b, "# other\n"]}`:                             false,
		`{a: !reset [b, "# text\n"]}`:                       false,
		"{a: [b, \"# text\\n\"]}\n---\nc: d":                false,
	} {
		if got := WithoutComments([]byte(other)) == WithoutComments([]byte(`{a: [b, "# text\n"]}`)); got != want {
			t.Errorf("%q: same is %t", other, got)
		}
	}
}

func TestPreStartFile(t *testing.T) {
	c := mustParse(t, `services: {web: {image: app, command: [serve], ports: [{target: 80}], environment: {A: a, B: b}, networks: {n: null},
  pre_start: [{image: tool, environment: {B: c}, future: 1}]}}`)

	got := mustParse(t, c.PreStartFile("web", 0, "hook", "id")).Meaning("services", "hook")
	if strings.ReplaceAll(got, `"`, "") != "{environment:{A:a,B:c},future:1,image:tool,networks:{n:null},volumes_from:[container:id]}" {
		t.Errorf("got %s", got)
	}
}
