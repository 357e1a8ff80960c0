package cli

import (
	"bytes"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/cmdutil"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/validate"
)

// command runs a poplin command in this process.
func command(t *testing.T, args ...string) (code int, stdout, stderr string) {
	t.Helper()
	return commandWithInput(t, nil, args...)
}

func commandWithInput(t *testing.T, stdin []byte, args ...string) (code int, stdout, stderr string) {
	t.Helper()
	var out, errs bytes.Buffer
	root := newRootCommand(cmdutil.Options{})
	rejectUnknownSubcommands(root)
	root.SetArgs(args)
	root.SetIn(bytes.NewReader(stdin))
	root.SetOut(&out)
	root.SetErr(&errs)
	code, text := exit.Status(root.Execute())
	return code, out.String(), errs.String() + text
}

// documents writes a directory with a Cluster and one more file.
func documents(t *testing.T, text string) string {
	t.Helper()
	dir := t.TempDir()
	cluster := "apiVersion: poplin/v1alpha1\nkind: Cluster\nmetadata: {name: test}\nspec: {podCIDRs: [10.244.0.0/16], serviceCIDRs: [10.96.0.0/16]}\n"
	for name, content := range map[string]string{"cluster.yaml": cluster, "sub/a.yaml": text} {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(content), 0o640); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

const (
	podDocument      = "apiVersion: v1\nkind: Pod\nmetadata: {name: web, labels: {app: web}}\nspec: {nodeName: node-1}\n"
	serviceDocument  = "---\napiVersion: v1\nkind: Service\nmetadata: {name: web}\nspec: {selector: {app: web}, ports: [{port: 80}]} # kept\n"
	unmatchedService = "---\napiVersion: v1\nkind: Service\nmetadata: {name: nobody}\nspec: {selector: {app: other}, ports: [{port: 80}]}\n"
)

func TestValidateCodes(t *testing.T) {
	for name, test := range map[string]struct {
		text string
		args []string
		code int
		want string
	}{
		"valid":   {podDocument, nil, exit.Done, "2 files, 2 documents (1 Cluster, 1 Pod): 0 errors, 0 warnings."},
		"error":   {podDocument + "spce: {}\n", nil, exit.Invalid, "--> sub/a.yaml:5:1  (Pod default/web)"},
		"warning": {unmatchedService, nil, exit.Done, "matches no Pod"},
		"strict":  {unmatchedService, []string{"--strict"}, exit.Invalid, "0 errors, 1 warning."},
		"usage":   {podDocument, []string{"-o", "yaml"}, exit.Usage, ""},
	} {
		t.Run(name, func(t *testing.T) {
			code, out, errs := command(t, append([]string{"validate", documents(t, test.text)}, test.args...)...)
			if code != test.code || !strings.Contains(out, test.want) {
				t.Errorf("code %d, want %d; output:\n%s%s", code, test.code, out, errs)
			}
		})
	}
	if code, _, errs := command(t, "validate", filepath.Join(t.TempDir(), "none")); code != exit.Runtime {
		t.Errorf("a missing directory: code %d (%s)", code, errs)
	}
	if code, out, _ := command(t, "validate", t.TempDir()); code != exit.Invalid || !strings.Contains(out, "no document of kind Cluster") {
		t.Errorf("an empty directory: code %d\n%s", code, out)
	}
}

func TestValidateJSON(t *testing.T) {
	got := validateJSON(t, nil, documents(t, podDocument+"spce: {}\n"))
	if got.Kind != "Validation" || got.Valid || len(got.Diagnostics) != 1 || got.Summary.Errors != 1 || got.Summary.Documents != 2 {
		t.Errorf("%+v", got)
	}
	if d := got.Diagnostics[0]; d.File != "sub/a.yaml" || d.Line != 5 || d.Column != 1 || d.Width != 4 || d.Object != "Pod default/web" {
		t.Errorf("%+v", d)
	}
}

// TestKubernetesTrees checks that directories made for Kubernetes are accepted, and
// that the result is the same if the documents are read from standard input.
func TestKubernetesTrees(t *testing.T) {
	dashboard := "---\napiVersion: v1\nkind: ConfigMap\nmetadata: {name: dashboard}\ndata:\n  dashboard.json: |\n" +
		strings.Repeat("    {\"type\": \"graph\", \"datasource\": null},\n", 50_000)
	for _, name := range []string{"kustomize", "kubectl", "apps"} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			if err := os.CopyFS(dir, os.DirFS(filepath.Join("testdata", "kubernetes", name))); err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(filepath.Join(dir, "dashboard.yaml"), []byte(dashboard), 0o640); err != nil {
				t.Fatal(err)
			}
			var stdin []byte
			paths, _ := filepath.Glob(filepath.Join(dir, "*.yaml"))
			for _, path := range paths {
				text, err := os.ReadFile(path)
				if err != nil {
					t.Fatal(err)
				}
				stdin = append(append(stdin, "---\n"...), text...)
			}
			fromDir, fromStdin := validateJSON(t, nil, dir), validateJSON(t, stdin, "-")
			if !fromDir.Valid || !fromStdin.Valid || fromDir.Summary.Ignored["ConfigMap"] == 0 {
				t.Errorf("from the directory: %+v\nfrom standard input: %+v", fromDir, fromStdin)
			}
			if diff := cmp.Diff(fromDir.Summary.ByKind, fromStdin.Summary.ByKind); diff != "" {
				t.Errorf("documents (-directory +standard input):\n%s", diff)
			}
		})
	}
}

func validateJSON(t *testing.T, stdin []byte, dir string) (v validate.Result) {
	t.Helper()
	_, out, errs := commandWithInput(t, stdin, "validate", "-o", "json", dir)
	if err := json.Unmarshal([]byte(out), &v); err != nil {
		t.Fatal(err, out, errs)
	}
	return v
}

// TestStandardInput checks all commands that read documents from standard input.
func TestStandardInput(t *testing.T) {
	cluster, err := os.ReadFile(filepath.Join(documents(t, ""), "cluster.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	for _, test := range []struct {
		args, text string
		code       int
		want       string
	}{
		{"validate -", "spce: {}\n", exit.Invalid, "--> stdin:5:1  (Cluster test)"},
		{"allocate -", serviceDocument, exit.Differences, "# stdin:9: Service default/web"},
		{"env -", serviceDocument, exit.Done, "WEB_SERVICE_PORT=80"},
		{"plan - --run-dir /nonexistent", "spce: {}\n", exit.Invalid, "--> stdin:5:1  (Cluster test)"},
	} {
		code, out, errs := commandWithInput(t, append(bytes.Clone(cluster), test.text...), strings.Fields(test.args)...)
		if code != test.code || !strings.Contains(out, test.want) {
			t.Errorf("%s: code %d, want %d; output:\n%s%s", test.args, code, test.code, out, errs)
		}
	}
}

func TestAllocateCommand(t *testing.T) {
	dir := documents(t, podDocument+serviceDocument)
	code, out, errs := command(t, "allocate", dir)
	where, line, _ := strings.Cut(out, "\n")
	if code != exit.Differences || where != "# sub/a.yaml:9: Service default/web" || !strings.HasPrefix(line, "clusterIP: 10.96.") {
		t.Fatalf("code %d\n%s%s", code, out, errs)
	}
	// With the printed line in the document, nothing is missing.
	path := filepath.Join(dir, "sub/a.yaml")
	text := strings.Replace(podDocument+serviceDocument, "{selector", "{"+strings.TrimSpace(line)+", selector", 1)
	if err := os.WriteFile(path, []byte(text), 0o640); err != nil {
		t.Fatal(err)
	}
	if code, out, errs := command(t, "allocate", dir); code != exit.Done || out != "" {
		t.Errorf("afterwards: code %d\n%s%s", code, out, errs)
	}
	if code, _, errs := command(t, "allocate", documents(t, "a: [")); code != exit.Invalid || !strings.Contains(errs, "error: ") {
		t.Errorf("a broken file: code %d\n%s", code, errs)
	}
}

func TestSchemaCommand(t *testing.T) {
	_, out, _ := command(t, "schema")
	if !json.Valid([]byte(out)) {
		t.Error("the schema is not JSON")
	}
	for _, kind := range []string{"cluster", "Subnet", "node", "service", "endpoints", "endpointslice", "pod", "list"} {
		if code, out, errs := command(t, "schema", kind); code != exit.Done || !strings.Contains(out, "Fields\n") {
			t.Errorf("%s: code %d\n%s%s", kind, code, out, errs)
		}
	}
	if code, _, errs := command(t, "schema", "pdo"); code != exit.Usage || !strings.Contains(errs, `did you mean "Pod"`) {
		t.Errorf("an unknown kind: code %d, %s", code, errs)
	}
}

func TestValidateWithoutWorkingDirectory(t *testing.T) {
	gone := t.TempDir()
	t.Chdir(gone)
	must(t, os.Remove(gone))
	if code, _, errs := command(t, "validate", documents(t, podDocument)); code != exit.Done {
		t.Errorf("code %d: %s", code, errs)
	}
}

// TestSyntaxErrorComesFirst checks that the missing Cluster does not hide its cause.
func TestSyntaxErrorComesFirst(t *testing.T) {
	if _, _, errs := commandWithInput(t, []byte("kind: ["), "env", "-"); !strings.Contains(errs, "stdin:1: ") {
		t.Error(errs)
	}
}

func TestValidatePrintsJSONForUnreadableDirectories(t *testing.T) {
	refused := documents(t, podDocument)
	if err := os.Symlink("gone", filepath.Join(refused, "b.yaml")); err != nil {
		t.Fatal(err)
	}

	for dir, want := range map[string]int{refused: exit.Invalid, filepath.Join(refused, "none"): exit.Runtime} {
		code, out, _ := command(t, "validate", "-o", "json", dir)

		var got validate.Result
		if err := json.Unmarshal([]byte(out), &got); err != nil || code != want || got.Valid || got.Summary.Errors != 1 {
			t.Errorf("%s: code %d, want %d; %v; output:\n%s", dir, code, want, err, out)
		}
	}
}

func TestValidateInAClone(t *testing.T) {
	const commit = "git add --all; git -c user.name=Ada -c user.email=ada@example.com commit -qm change"
	t.Setenv("GIT_CONFIG_GLOBAL", os.DevNull)

	for script, want := range map[string]string{
		"touch new.yaml":                         "git does not track this file",
		"mv sub .sub; ln -s .sub sub; " + commit: "0 errors, 0 warnings",
	} {
		dir := documents(t, podDocument)
		setup := exec.Command("sh", "-ec", "unset GIT_DIR GIT_INDEX_FILE GIT_WORK_TREE; git init -q; "+commit+"; "+script)
		setup.Dir = dir
		if out, err := setup.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}

		if code, out, _ := command(t, "validate", dir); code != exit.Done || !strings.Contains(out, want) {
			t.Errorf("%s: code %d, output:\n%s", script, code, out)
		}
		if code, _, _ := command(t, "validate", "--strict", dir); code != exit.Done {
			t.Errorf("%s: code %d with --strict", script, code)
		}
	}
}
