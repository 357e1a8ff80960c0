//gate:norace The package has no goroutines.

package compose

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func tree(t *testing.T, files map[string]string) string {
	root := t.TempDir()
	for name, content := range files {
		file := filepath.Join(root, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, []byte(content), 0o644)); err != nil {
			t.Fatal(err)
		}
	}
	return root
}

func TestMounts(t *testing.T) {
	for want, mounts := range map[string][]string{
		"warning": {
			"./data:/data", "./new:/data:rw,z", "../db:/db", "${DATA:-./data}:/data", "$PWD/data:/data", "bound:/data",
			"/etc/poplin/config/db:/db", "{type: bind, source: data, target: /data}",
			"{type: bind, source: ./data, target: /data, read_only: false}",
		},
		"advisory": {"./www:/www", ".:/app", "./www/page:/page"},
		"": {
			"./data:/data:ro", "./data:/data:z,ro", "/data", "data:/data", "/srv/data:/data", "~/data:/data", "${DATA}:/data",
			"../../../srv:/srv", "./linked/db:/db", "bound:/data:ro", "/etc/poplin/configs:/x", "[]",
			"{type: bind, source: ./data, target: /data, read_only: true}", "{type: volume, source: data, target: /data}",
		},
	} {
		for _, mount := range mounts {
			root := tree(t, map[string]string{
				"shop/compose.yaml":  "services:\n  app:\n    volumes:\n    - " + mount + "\nvolumes: {data: , bound: {driver_opts: {device: ./db}}}",
				"shop/data/.gitkeep": "",
				"shop/www/page":      "hello",
			})
			if err := os.Symlink("/srv/shop", filepath.Join(root, "shop/linked")); err != nil {
				t.Fatal(err)
			}

			got := ""
			for _, d := range Warnings(root) {
				got += map[bool]string{false: "warning", true: "advisory"}[d.Advisory]
				if d.File != "shop/compose.yaml" || d.Line != 4 || d.Column != 7 {
					t.Errorf("wrong place: %s", d)
				}
			}
			if got != want {
				t.Errorf("%s: %q, want %q", mount, got, want)
			}
		}
	}
}

func TestFiles(t *testing.T) {
	const writable = "services: {app: {volumes: ['./data:/data']}}\n"

	for _, files := range []map[string]string{
		{"compose.yml": writable, "other.yaml": writable, ".devcontainer/compose.yaml": writable},
		{"a/docker-compose.yml": writable, "b/compose.yaml": "["},
		{"docker-compose.override.yaml": "services: {app: {volumes: !override ['./data:/data']}}"},
		{"podman-compose.yml": "\ufeffname: x\r\n---\r\n" + writable},
		{"compose.yaml": "x-base: &base {volumes: ['./data:/data']}\nservices: {a: {<<: *base}, b: *base, c: 1}"},
		{"compose.yaml": "include: [compose.yaml, {path: [db/db.yaml]}]", "db/db.yaml": writable},
		{"compose.yaml": "services: {a: {extends: {file: base.yml, service: app}}}", "base.yml": writable},
	} {
		if got := Warnings(tree(t, files)); len(got) != 1 {
			t.Errorf("%q: %v, want one warning", files, got)
		}
	}
}
