package source

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestMisnamedFileWithRestrictionIsUnsafe(t *testing.T) {
	const policy = "apiVersion: networking.k8s.io/v1\nkind: NetworkPolicy\n"
	utf16 := "\xff\xfe" + strings.Join(strings.Split(policy, ""), "\x00") + "\x00"

	for _, test := range []struct {
		name, content    string
		unsafe, warnings int
	}{
		{"np.YAML", policy, 1, 0},
		{"np.yaml.txt", utf16, 1, 0},
		{"np.JSON", `{"apiVersion": "networking.k8s.io/v1", "kind":"NetworkPolicy"}`, 1, 0},
		{"admin.Yml", "items:\r\n- kind: 'Ingress'\r\n", 1, 0},
		{"Kustomization", "resources: [web.yaml]\npatches:\n- path: password.yaml\n", 1, 0},
		{"Kustomization", "namespace: a", 1, 0},
		{"Kustomization", "resources: [web.yaml]\n", 0, 1},
		{"kustomization.YAML", "resources: [np.yaml]\nnamespace: shop\n", 1, 0},
		{"mesh.YAML", "kind: AuthorizationPolicy\n", 1, 0},
		{"values.YAML", "namespace: shop\n", 0, 1},
		{"web.YAML", "kind: Service\n# kind: NetworkPolicy\n", 0, 1},
		{"class.YAML", "kind: IngressClass\n", 0, 1},
		{"large.YAML", policy + strings.Repeat(" ", MaxFile), 0, 1},
		{"README.md", policy, 0, 0},
	} {
		dir := t.TempDir()
		for name, content := range map[string]string{"web.yaml": "a: b\n", test.name: test.content} {
			if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o644); err != nil {
				t.Fatal(err)
			}
		}

		tree, err := Read(dir)
		if err != nil || len(tree.Files) != 1 || tree.Unsafe.Errors() != test.unsafe || len(tree.Warnings) != test.warnings {
			t.Errorf("%s: %v, %d files, unsafe %v, warnings %v", test.name, err, len(tree.Files), tree.Unsafe, tree.Warnings)
		}
	}
}
