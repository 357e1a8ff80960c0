package cli

import (
	"strings"
	"testing"
	"time"
)

// inCloneWithProject is inClone with a second commit. Its Project shop runs on both nodes, which have the label role: web.
func inCloneWithProject(t *testing.T) {
	t.Helper()
	inClone(t)
	sh(t, `cd network; mkdir -p compose/shop; echo /compose/ >.poplinignore
		sed -i -E 's/^  overlay/  runtimePods: [docker]\n&/; s/name: (alpha|beta)/&, labels: {role: web}/' cluster.yaml
		echo 'services: {web: {image: shop, volumes: ["./data:/data"]}}' >compose/shop/compose.yaml
		echo '--- {apiVersion: poplin/v1alpha1, kind: Project, metadata: {name: shop},
		spec: {path: compose/shop, nodeSelector: {role: web}, pods: [web]}}' | tr -d '\t' >shop.yaml`+commitEdits)
}

func TestValidateProjects(t *testing.T) {
	spec := func(edit string) string { return "sed -i '" + edit + "' ../../shop.yaml;" }
	write := func(file, text string) string { return "printf '" + text + "' >" + file + ";" }
	main := func(text string) string { return write("compose.yaml", text) }
	web := func(fields string) string { return main("services: {web: {" + fields + "}}") }
	override := func(fields string) string { return write("compose.override.yaml", "services: {web: {"+fields+"}}") }
	const valid, leaves = "0 errors, 0 warnings", `leaves compose/shop.* path: compose, files: \[shop/compose.yaml\]$`

	for _, c := range []struct{ name, script, want string }{
		{"writable mount", "", valid},
		{"mount without a Project", "rm ../../shop.yaml", "writable mount"},
		{"path", spec("s,compose/shop,shop,"), "no directory shop"},
		{"linked path", "mv ../shop ../other; ln -s other ../shop", valid},
		{"linked file", "mv compose.yaml ..; ln -s ../compose.yaml", valid},
		{"invalid linked file", write("../a.yml", "[") + "ln -sf ../a.yml compose.yaml", "invalid YAML"},
		{"linked directory", "mkdir ../lib; mv compose.yaml ../lib/a.yml; ln -s ../lib;" + main("include: [lib/a.yml]"), valid},
		{"ignored target", "mv compose.yaml ../a.yml; ln -s ../a.yml compose.yaml;" + write("../.gitignore", "a.yml"), "git ignores it"},
		{"shared file", "mv compose.yaml ../../../a.yml; ln -s ../../../a.yml compose.yaml", valid},
		{"shared folder", "cd ..; mv shop ../..; ln -s ../../shop", valid},
		{"invalid shared file", main("[") + "cd ..; mv shop ../..; ln -s ../../shop", "invalid YAML"},
		{"ignored shared file", write(".gitignore", "*.yaml") + "cd ..; mv shop ../..; ln -s ../../shop", "has no compose.yaml"},
		{"target outside", "mv compose.yaml ../../../../a.yml; ln -s ../../../../a.yml compose.yaml", "leaves the root of the documents"},
		{"links of the host", "ln -s /srv/data; ln -s ../missing .env", valid},
		{"link to a parent", "ln -s .. up", valid},
		{"loop", "mkdir ../lib; ln -s ../lib; ln -s ../shop ../lib", "compose/shop/lib leads back to itself"},
		{"endless link", "ln -sf compose.yaml a; rm compose.yaml; ln -s a compose.yaml", "leads back to itself"},
		{"no file", "mv compose.yaml stack.yaml", "has no compose.yaml"},
		{"older name", "mv compose.yaml docker-compose.yml", valid},
		{"files", spec("s/pods:/files: [a.yml], &/"), "compose/shop/a.yml: it does not exist"},
		{"empty", main(""), "have no services"},
		{"syntax", main(`services:\n\tweb: {}`), `invalid YAML.*tabs.*\n.*compose/shop/compose.yaml:2`},
		{"list", main("services: [web]"), "must be a map"},
		{"kind", spec("s/Project/project/"), "did you mean Project of poplin/v1alpha1"},
		{"duplicate", main(`services:\n  web: {}\n  web: {}`), `invalid YAML.*\n.*compose.yaml:3`},
		{"endless alias", main(`services: &a {web: *a}`), "invalid YAML"},
		{"override", override("["), "compose.override.yaml:"},
		{"private override", override("[") + write(".gitignore", "*.override.yaml"), valid},
		{"included", main("include: [a.yml]") + write("a.yml", "["), `a.yml:(?s:.*) 1 error`},
		{"included service", "mv compose.yaml a.yml;" + main("include: [a.yml, {path: [a.yml]}]"), valid},
		{"includes itself", "mv compose.yaml a.yml;" + main("include: [compose.yaml, {path: [a.yml]}]"),
			"warning: .*compose.yaml: it includes itself(?s:.*) 0 errors, 1 warning"},
		{"cycle of includes", main(`include: [a.yml]\nservices: {web: {}}`) + write("a.yml", "include: [./compose.yaml]"),
			"includes itself"},
		{"cycle of extends", main("services: {web: {extends: a}, a: {extends: web}}"), "warning: .*a service extends itself"},
		{"extends its namesake", override("extends: {file: compose.yaml, service: web}"), valid},
		{"unknown keys", main(`models: {m: {model: a}}\nfuture: [1]\nservices: {db: {provider: {type: a}}, ` +
			`web: {pre_start: [{command: a, image: b}], models: [m], future: {a: 1}}}`), valid},
		{"unknown include", main(`include: ["${STACK}.yml", "oci://example.com/a"]`), valid},
		{"extended", web("extends: {file: a.yml, service: a}") + write("a.yml", "["), "a.yml:"},
		{"anchors", main(`x-a: &a {web: {restart: no}}\nservices: {<<: *a}`), valid},
		{"tags", web("build: .., env_file: ../a") + override("build: !reset null, env_file: !override [a]"), valid},
		{"replaced mount", web("volumes: [../a:/a]") + override("volumes: [./a:/a]"), valid},
		{"other profile", main("services: {web: {}, dev: {profiles: [dev], build: ..}}"), valid},
		{"dropped ports file", write("poplin.web-80.yaml", "services: {web: {}}"), "error: without poplin.web-80.yaml"},
		{"ports file below the path", write("poplin.web-80.yaml", "") + spec("s|compose/shop|compose, files: [shop/compose.yaml]|"),
			"error: without shop/poplin.web-80.yaml"},
		{"ports file of a base", "mkdir a; mv compose.yaml a; touch a/poplin.db-80.yaml;" +
			web("extends: {file: a/compose.yaml, service: web}"), valid},
		{"disabled empty profile", web(`profiles: ["", dev]`) + spec("s/pods:/profiles: [a], &/"), `needs the profile "dev"`},
		{"empty profile", web(`profiles: ["", dev]`), valid},
		{"disabled pod", web("profiles: [dev]"), `warning: the service web needs the profile "dev"`},
		{"pods", spec(`s/\[web/[wbe/`), `no service "wbe"; did you mean "web"`},
		{"jobs", spec("s/pods:/jobs: [migrate], &/"), `no service "migrate"`},
		{"selector", spec("s/role: web/role: db/"), "role=db matches no Node"},
		{"not ignored", "rm ../../.poplinignore", `add this line to .poplinignore: /compose/shop/$`},
		{"beside documents", "rm ../../.poplinignore; mv ../../web.yaml .", `.poplinignore: /compose/shop/compose.yaml$`},
		{"mount outside", web("volumes: [../a:/a:ro]"), leaves},
		{"long mount outside", web("volumes: [{type: bind, source: ../a, target: /a}]"), leaves},
		{"build outside", web("build: .."), leaves},
		{"Dockerfile outside", web("build: {dockerfile: ../Dockerfile}"), leaves},
		{"context outside", web("build: {additional_contexts: {a: ../a}}"), leaves},
		{"env outside", web("env_file: [{path: ../a}]"), leaves},
		{"extends outside", web("extends: {file: ../a.yml, service: a}"), leaves},
		{"include outside", main("include: [../a.yml]"), leaves},
		{"secret outside", main(`services: {web: {}}\nsecrets: {a: {file: ../a}}`), leaves},
		{"root", web("build: ../.."), "move both into a common parent"},
		{"common parent", web("build: ..") + spec("s|compose/shop|compose, files: [shop/compose.yaml]|"), valid},
	} {
		t.Run(c.name, func(t *testing.T) {
			inCloneWithProject(t)
			sh(t, "cd network/compose/shop;"+c.script)

			code := 3
			if c.want == valid {
				code = 0
			}
			expect(t, "validate --strict network", code, c.want)
		})
	}
}

func TestPlanProjects(t *testing.T) {
	inCloneWithProject(t)
	const plan = "plan --base HEAD --fail-on harmful network"
	expect(t, "plan --base HEAD^ --fail-on harmful network", 0, "^project default/shop is added on alpha, beta$")

	for script, want := range map[string]string{
		"rm shop.yaml": "removed on alpha, beta; its containers stop",
		"sed -i '/beta/s/role: web/role: db/' cluster.yaml": "removed on beta; its data stays there",
		"sed -i 's/pods:/composeName: new, &/' shop.yaml":   "renamed on alpha, beta from shop to new",

		"sed -i 's|compose/shop|compose, files: [shop/compose.yaml]|' shop.yaml": "changed .* to /srv/poplin/shop/shop; data and .env do not",
	} {
		sh(t, "cd network; git checkout .;"+script)
		expect(t, plan, 1, "^Harmful:\nproject default/shop is "+want)
	}

	sh(t, `cd network; git checkout .; sed -i 's/^  overlay/  rollout: {}\n&/' cluster.yaml`+commitEdits+"; sed -i s/pods:/jobs:/ shop.yaml")
	expect(t, plan, 0, "^Nodes apply this revision at once", "changed on alpha, beta: spec.jobs, spec.pods$")
}

func TestPlanProjectFiles(t *testing.T) {
	inCloneWithProject(t)
	writeState(t, time.Now())
	sh(t, `cp -r network ../former; echo .env >.gitignore; cd network/compose; touch other shop/.env; sed -i 's/$/\r/' shop/compose.yaml`)
	expect(t, "plan --base HEAD network", 0, "^No changes")

	const changed = `project default/shop is changed on alpha, beta: 1 file \(compose/shop/`
	for _, script := range []string{"touch a", "ln -s b a", "chmod +x compose.yaml", "rm compose.yaml", "echo [ >compose.yaml"} {
		sh(t, "git checkout .; cd network/compose/shop; rm -f a;"+script)
		for _, form := range []string{"--base HEAD", "--base ../former -o markdown", "--state state.json", "--base HEAD --state state.json"} {
			expect(t, "plan network "+form, 1, changed)
		}
	}

	expect(t, "plan --base HEAD --fail-on harmful -o json network", 0, `"action": "changed",\s+"nodes": \[\s+"alpha"`,
		"hosts will refuse a project: .*invalid YAML")
	expect(t, "plan --state state.json ../former", 1, "^project default/shop may change on alpha, beta; its files were not compared")
}

func TestPlanFollowsLinksOfProjects(t *testing.T) {
	inCloneWithProject(t)
	sh(t, `cd network/compose; mkdir lib; touch common.env lib/a far private; echo /private >.gitignore; ln -s ../far lib/b
		mv shop real; ln -s real shop; ln -s ../common.env shop/.env; ln -s ../lib ../private /srv/data shop; ln -s .env shop/local`+
		commitEdits+"; rm private; cp -a .. ../../../former")

	for script, file := range map[string]string{
		"echo A=1 >common.env": ".env",
		"rm common.env":        ".env",
		"touch lib/new":        "lib/new",
		"echo 1 >far":          "lib/b",
		"touch real/new":       "new",

		"echo 1 >private; touch other":          "",
		"rm shop/.env; cp common.env shop/.env": "",
	} {
		sh(t, "cd network/compose; git checkout .; git clean -fd;"+script)
		for _, base := range []string{"HEAD", "../former"} {
			if file == "" {
				expect(t, "plan network --base "+base, 0, "^No changes")
			} else {
				expect(t, "plan network --base "+base, 1, `changed on alpha, beta: 1 file \(compose/shop/`+file+`\)`)
			}
		}
	}
}

func TestRemovalLimitCoversProjects(t *testing.T) {
	const relabel, revoke = "sed -i '/beta/s/role: web/role: db/' cluster.yaml", "sed -i s/beta/gamma/ cluster.yaml web.yaml"

	inCloneWithProject(t)
	sh(t, `cd network; for i in $(seq 9); do sed "s/name: shop/&$i/" shop.yaml; done >more.yaml`+commitEdits+
		`; cp -r . ../../former; sed 's/name: shop/&0/' shop.yaml >last.yaml`+commitEdits)

	for _, c := range []struct {
		base, script string
		isHeld       bool
	}{
		{"../former", "rm more.yaml", true},
		{"HEAD", "rm more.yaml", false}, // a revert
		{"HEAD", relabel, true},
		{"HEAD", relabel + "; rm last.yaml", true}, // more than a revert
		{"HEAD", "sed -i s/Project/Projekt/ last.yaml", true},
		{"HEAD", "sed -i s,poplin/v1alpha1,v1, shop.yaml", true},
		{"HEAD", revoke, false},
	} {
		sh(t, "cd network; git checkout .;"+c.script)
		if out := expect(t, "plan network --base "+c.base, 1); strings.Contains(out, "held back: it removes") != c.isHeld {
			t.Errorf("%s:\n%s", c.script, out)
		}
	}
}

func TestLostProjectsAreNamedBeforeOtherLosses(t *testing.T) {
	inCloneWithProject(t)
	sh(t, `cd network; for i in $(seq 9); do sed "s/name: shop/&$i/" shop.yaml; done >more.yaml`+commitEdits)

	// The loss of the last Node document is a reason, too.
	sh(t, `cd network; sed -i '/^---/,$d' cluster.yaml; rm web.yaml`)
	if out := expect(t, "plan network --base HEAD", 1); !strings.Contains(out, "held back: it removes 10 of 10 Projects") {
		t.Error(out)
	}
}
