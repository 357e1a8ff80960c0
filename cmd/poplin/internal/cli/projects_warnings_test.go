package cli

import (
	"os"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
	"github.com/poplin-net/poplin/schema/source"
)

func TestValidateFindsIgnoredMounts(t *testing.T) {
	const none, file = "0 errors, 0 warnings", "error: git ignores compose/shop/a.yml, so hosts mount an empty directory.*host-files"
	const directory = "git ignores compose/shop/dir/.*, so hosts mount ./dir without it"

	for _, c := range []struct{ name, mounts, script, want string }{
		{"file", "./a.yml:/a:ro", "touch a.yml", file},
		{"fresh clone", "./a.yml:/a", "", file},
		{"long syntax", "{type: bind, source: a.yml, target: /a}", "touch a.yml", file},
		{"default", `"${A:-${B:-./a.yml}}:/a"`, "touch a.yml", file},
		{"any file", "./dir/users:/a", "touch dir/users", "warning: .*dir/users, so hosts mount an empty directory"},
		{"read-only file", "./dir/users:/a:ro", "touch dir/users", "error: .*dir/users, so hosts mount an empty directory"},
		{"file of the host", "./a.yml:/a",
			`touch a.yml; sed -i 's/name: shop/&, annotations: {secrets.poplin\/host-files: a.yml}/' ../../shop.yaml`, none},
		{"link", "./link:/a:ro", "touch a.yml; ln -s a.yml link", "error: git ignores compose/shop/link"},
		{"directory", "./dir:/a", "touch dir/.gitkeep dir/app.toml", directory},
		{"directory in etc", "./dir:/etc/app:ro", "touch dir/users", directory},
		{"tracked", "./a.yml:/a", "touch a.yml; git add -f a.yml", none},
		{"not ignored", "./b.yml:/a", "touch b.yml", none},
		{"env file", "./.env:/app/.env:ro", "touch .env", none},
		{"no data yet", "./dir:/a, ./dir/db:/b", "", none},
		{"data", "./dir:/a", "touch dir/PG_VERSION dir/postgresql.conf", none},
		{"read-only data", "./dir:/media:ro", "touch dir/a.mp3", none},
		{"shared data", "./dir:/a, ./dir:/etc/certs:ro", "touch dir/a.pem", none},
	} {
		t.Run(c.name, func(t *testing.T) {
			inCloneWithProject(t)
			sh(t, `cd network/compose/shop; mkdir dir; printf 'a.yml\ndir/\n.env\n' >.gitignore
				echo 'services: {web: {volumes: [`+c.mounts+`]}}' >compose.yaml;`+c.script)

			code := 0
			if strings.HasPrefix(c.want, "error") {
				code = 3
			}
			expect(t, "validate --strict network", code, c.want)
		})
	}
}

func TestSiteAddRequiresIgnoredMountBeforeFirstCommit(t *testing.T) {
	inWebCluster(t, map[string]string{
		"a/compose.yaml": "services: {web: {expose: [80], volumes: ['./users:/users:ro']}}", "a/users": "ada", "a/.gitignore": "users",
	})
	sh(t, "git init")

	expectCommand(t, exit.Done, "users stays out of git", addSite("a.example.com --compose a")...)
	wantParts(t, "projects/a.yaml", `host-files: "users"`)
}

func TestValidateWarnsOfLargeComposeFile(t *testing.T) {
	inCloneWithProject(t)
	must(t, os.Truncate("network/compose/shop/compose.yaml", source.MaxFile+1))

	const warning = "warning: .*compose file.* larger than 8 MiB, so it was not checked"
	expect(t, "validate --strict network", 0, warning)
	expect(t, "plan --base HEAD network", 1, warning)

	must(t, os.Remove("network/shop.yaml"))
	expect(t, "validate --strict network", 0, warning, "compose/shop/compose.yaml")
}
