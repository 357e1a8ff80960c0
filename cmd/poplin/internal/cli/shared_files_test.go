package cli

import (
	"os"
	"path/filepath"
	"testing"
)

// shareWeb moves a document of inClone into a shared folder, and commits a link to that.
const shareWeb = "mkdir common; mv network/web.yaml common; ln -s ../common network/common" + commitEdits

func TestExport(t *testing.T) {
	inClone(t)
	sh(t, shareWeb+`
		printf '#!/bin/sh' >tool; chmod +x tool; ln -s tool hop; ln -s ../hop common/run; ln -s common/run network/inner
		echo .env >.gitignore; echo secret >network/.env`+commitEdits)
	output := filepath.Join(t.TempDir(), "out")
	t.Setenv("OUT", output)

	code, _, stderr := command(t, "export", "network", output)
	if code != 0 || stderr != "" {
		t.Fatalf("exit code %d: %s", code, stderr)
	}
	sh(t, `test -z "$(find $OUT -type l -o -name '.*')"; cmp common/web.yaml $OUT/common/web.yaml
		cmp tool $OUT/inner; test -x $OUT/common/run`)

	expect(t, "export network "+output, 2, "is not an empty directory")
	sh(t, "test -f $OUT/cluster.yaml; rm -r $OUT/*; echo 'kind: [' >common/web.yaml")
	expect(t, "export network "+output, 0, "uncommitted changes in 1 file are left out, first in network/common/web.yaml")

	sh(t, "rm -r $OUT"+commitEdits)
	expect(t, "export network "+output, 3, "common/web.yaml:")
	if _, err := os.Stat(output); err == nil {
		t.Error("invalid documents were left in the output")
	}

	expect(t, "export "+t.TempDir()+" "+output, 4, "not a directory in a git clone")
}

// badLinks has commands that add a link which hosts cannot follow, and the message for each.
var badLinks = map[string]string{
	`ln -s "$PWD/common" network/bad`: "absolute or leaves the repository",
	"ln -s ../.. network/bad":         "leaves the repository|out of the clone",
	"ln -s ../.git network/bad":       `leads to \.git, which`,
	"ln -s .. network/bad":            "back to itself|folder above it",
	"mkdir own; cp common/web.yaml own; echo own >.gitignore; ln -s ../own network/bad":                          "leads to own, which",
	`mkdir sub; git update-index --add --cacheinfo "160000,$(git rev-parse HEAD),sub"; ln -s ../sub network/bad`: "leads to sub, which",
}

func TestBadLinksAreRefused(t *testing.T) {
	for commands, message := range badLinks {
		t.Run("", func(t *testing.T) {
			inClone(t)
			sh(t, shareWeb+"; "+commands+commitEdits)
			expect(t, "export network "+t.TempDir(), 3, "bad", message)
			expect(t, "validate network", 3, "bad", message)
		})
	}
}

func TestValidateAndPlanFollowSharedFiles(t *testing.T) {
	inClone(t)
	sh(t, shareWeb+"; echo other.yaml >ignore; echo [ >network/other.yaml; ln -s ../ignore network/.poplinignore"+commitEdits)
	expect(t, "validate --strict network", 0, "1 Service.* 0 errors, 0 warnings")
	expect(t, "plan --base HEAD~ network", 0, "^No changes")

	sh(t, "sed -i 's/port: 80,/port: 81,/' common/web.yaml")
	expect(t, "plan --base HEAD network", 1, "now answers on 10.96.0.80:81")

	sh(t, "git checkout -qb ahead"+commitEdits+"; git checkout -q main")
	expect(t, "plan --base ahead network", 1, "ahead has commits that the checkout lacks")

	sh(t, "echo 'kind: [' >common/web.yaml; mv network/common network/alias")
	t.Setenv("GITHUB_WORKSPACE", "")
	expect(t, "validate network", 3, "alias/web.yaml:")
	expect(t, "validate -o github network", 3, "^::error title=Poplin,file=common/web.yaml,")

	sh(t, "rm -r common")
	expect(t, "validate network", 3, `a restriction may be lost: this symbolic link to "../common" leads nowhere`)
}

func TestPlanSeesChangeOfSharedProject(t *testing.T) {
	inClone(t)
	sh(t, `mkdir shop; echo 'services: {web: {image: shop}}' >shop/compose.yaml; ln -s ../shop network; echo /shop >network/.poplinignore
		echo '{apiVersion: poplin/v1alpha1, kind: Project, metadata: {name: shop}, spec: {path: shop, nodeName: alpha}}' \
		>network/shop.yaml`+commitEdits)
	expect(t, "plan --base HEAD network", 0, "^No changes")

	sh(t, "sed -i s/image:.shop/image:\\ other/ shop/compose.yaml")
	expect(t, "plan --base HEAD network", 1, "shop/compose.yaml")
}
