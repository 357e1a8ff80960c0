package cli

import (
	"os"
	"strings"
	"testing"
	"time"
)

// dataProject writes a Project. metadata and spec are fields in flow style.
func dataProject(t *testing.T, name, metadata, spec string) {
	t.Helper()
	text := "{apiVersion: poplin/v1alpha1, kind: Project, metadata: {name: " + name + ", " + metadata + "}, spec: {" + spec + "}}\n"
	must(t, os.WriteFile("network/"+name+".yaml", []byte(text), 0o644))
}

func shopFile(t *testing.T, name, text string) {
	t.Helper()
	must(t, os.WriteFile("network/compose/shop/"+name, []byte(text+"\n"), 0o644))
}

const shopOnAlpha = "path: compose/shop, nodeName: alpha"

// inCloneWithShop is inClone with a committed Project shop on alpha.
func inCloneWithShop(t *testing.T, composeFile string) {
	t.Helper()
	inCloneWithProject(t)
	dataProject(t, "shop", "", shopOnAlpha)
	shopFile(t, "compose.yaml", composeFile)
	sh(t, "true"+commitEdits)
}

func leaveBehind(list string) string {
	return `annotations: {data.poplin/leave-behind: "` + list + `"}`
}

func dbWith(mounts, volumes string) string {
	return "{services: {db: {image: postgres, volumes: [" + mounts + "]}}, volumes: {" + volumes + "}}"
}

const (
	planHarmful = "plan --base HEAD --fail-on harmful network"
	noFindings  = "0 errors, 0 warnings"
)

func TestValidateSharedVolumes(t *testing.T) {
	inCloneWithShop(t, dbWith("", ""))
	dataProject(t, "staging", "", shopOnAlpha)
	sh(t, "git add --all")

	for _, c := range []struct {
		volume, mode string
		code         int
		want         string
	}{
		{"{name: pg}", "rw", 3,
			`error: service db writes volume:pg, and so does Project default/shop on alpha; .*external: true.*\n.*yaml:1:`},
		{"{driver_opts: {o: bind, device: /opt/pg}}", "rw", 3, "error: service db writes path:/opt/pg"},
		{"{name: pg}", "ro", 0, noFindings},
		{"{name: pg, external: true}", "rw", 0, noFindings},
		{"{}", "rw", 0, noFindings},
		{"{name: '${COMPOSE_PROJECT_NAME}-pg'}", "rw", 0, noFindings},
		{"{name: '${VOLUME}'}", "rw", 0, noFindings},
		{"{name: '${VOLUME:-pg}'}", "rw", 0, "warning: .*volume:pg.*unless the host's variables"},
	} {
		shopFile(t, "compose.yaml", dbWith("'v:/d:"+c.mode+"'", "v: "+c.volume))
		expect(t, "validate --strict network", c.code, c.want)
	}

	shopFile(t, "compose.yaml", dbWith("v:/d", "v: {name: pg}"))
	dataProject(t, "staging", "", "path: compose/shop, nodeName: beta")
	expect(t, "validate --strict network", 0, noFindings)
}

func TestPlanSharedVolumes(t *testing.T) {
	inCloneWithShop(t, dbWith("v:/d", "v: {name: pg}"))
	dataProject(t, "staging", "", shopOnAlpha)
	expect(t, planHarmful, 1,
		`^Harmful:\nproject default/staging is refused on alpha: service db writes volume:pg, .*compose.yaml:1\)\n\n`)

	sh(t, "true"+commitEdits+";"+addPort)
	expect(t, planHarmful, 0, "hosts will refuse the next change of a project: .*volume:pg")
}

func TestStartFirstWithWritableMount(t *testing.T) {
	inCloneWithShop(t, dbWith("./data:/d", ""))
	const refused = "with start-first, two containers of service db write path:/srv/poplin/shop/data .*net.poplin.shared-data"

	for fields, want := range map[string]string{
		"volumes: [./data:/d]": refused,
		"volumes: [./data:/d], labels: [net.poplin.shared-data=false]": refused,
		"volumes: [./data:/d], labels: [net.poplin.shared-data=true]":  noFindings,
		"volumes: [./data:/d], labels: {net.poplin.shared-data: true}": noFindings,

		"volumes: ['./data:/d:ro', /var/run/docker.sock:/s, /etc/localtime:/t]": noFindings,
		"volumes: ['./data:/d:${MODE:-rw}']":                                    "warning: .*unless the host's variables",
	} {
		shopFile(t, "compose.yaml", "services: {db: {image: postgres, deploy: {update_config: {order: start-first}}, "+fields+"}}")
		if want == refused {
			expect(t, "validate network", 3, "error: "+want+`.*\n.*compose/shop/compose.yaml:1:`)
			expect(t, planHarmful, 1, "^Harmful:\nproject default/shop is refused on alpha: "+want)
		} else {
			expect(t, "validate --strict network", 0, want)
			expect(t, planHarmful, 0)
		}
	}

	shopFile(t, "compose.yaml", "services: {db: {image: postgres, deploy: {update_config: {order: start-first}}, volumes: [/d]}}")
	shopFile(t, "compose.override.yaml", "services: {db: {deploy: {update_config: {order: stop-first}}}}")
	expect(t, "validate --strict network", 0, noFindings)
}

func TestValidateDataAnnotations(t *testing.T) {
	inCloneWithShop(t, dbWith("v:/d", "v: {}"))

	for _, c := range []struct {
		metadata string
		code     int
		want     string
	}{
		{leaveBehind("volume:shop_old, node:beta, project:old, path:/opt/a"), 0, noFindings},
		{leaveBehind("shop_old"), 3, `"shop_old" in data.poplin/leave-behind is not a place; .*volume, path, anonymous`},
		{leaveBehind("path:./data"), 3, "matches no place"},
		{leaveBehind("volume:shop_v, node:alpha, project:shop"), 0,
			"node:alpha, which the project uses now(?s:.*)0 errors, 1 warning"},
		{"annotations: {data.poplin/skip-export: 'volume:shop_v'}", 0, noFindings},
		{"annotations: {data.poplin/skip-export: 'volumes:a'}", 3, "is not a place"},
		{"annotations: {data.poplin/leave-behnid: 'node:beta'}", 3, `is unknown.*did you mean "data.poplin/leave-behind"`},
	} {
		dataProject(t, "shop", c.metadata, shopOnAlpha)
		expect(t, "validate --strict network", c.code, c.want)
	}
}

func TestPlanReplacedPlaces(t *testing.T) {
	for name, c := range map[string]struct{ before, after, place string }{
		"volume":  {dbWith("a:/d", "a: {}"), dbWith("b:/d", "b: {}"), "volume:shop_a"},
		"name":    {dbWith("a:/d", "a: {}"), dbWith("a:/d", "a: {name: pg}"), "volume:shop_a"},
		"path":    {dbWith("./data:/d", ""), dbWith("./store:/d", ""), "path:/srv/poplin/shop/data"},
		"service": {dbWith("/d", ""), "services: {pg: {image: postgres, volumes: [/d]}}", "anonymous:shop/db:/d"},
	} {
		t.Run(name, func(t *testing.T) {
			inCloneWithShop(t, c.before)
			sh(t, "cp -r network ../former")
			shopFile(t, "compose.yaml", c.after)

			for _, base := range []string{"HEAD", "../former"} {
				expect(t, "plan --fail-on harmful network --base "+base, 1,
					"^Harmful:\nproject default/shop is changed on alpha: service .* of "+
						c.place+"; hosts refuse that if .*`poplin project stop shop`.*`data.poplin/leave-behind: \""+c.place+"\"`\n\n")
			}

			dataProject(t, "shop", leaveBehind(c.place), shopOnAlpha)
			expect(t, planHarmful, 1, "^Harmful:\n.* in place of "+c.place+", and starts without that data.*\n\n")
			expect(t, "validate --strict network", 0, noFindings)
		})
	}
}

func TestPlanOtherEditsOfPlaces(t *testing.T) {
	inCloneWithShop(t, dbWith("a:/a, b:/b, './conf:/c:ro', './${DIR:-data}:/d'", "a: {}, b: {}"))

	for _, c := range []struct {
		script string
		code   int
		want   string
	}{
		{"sed -i 's,a:/a. b:/b,b:/a\\, a:/b,' compose.yaml", 1,
			"gets volume:shop_b in place of volume:shop_a.*\n.*in place of volume:shop_b"},
		{"echo DIR=store >.env", 1, "gets path:/srv/poplin/shop/store in place of path:/srv/poplin/shop/data"},
		{"mkdir sub; mv compose.yaml sub; sed -i 's,nodeName,files: [sub/compose.yaml]\\, &,' ../../shop.yaml", 1,
			"gets path:/srv/poplin/shop/sub/data in place of path:/srv/poplin/shop/data"},
		{"sed -i 's,a:/a. ,,' compose.yaml", 0, ""},
		{"sed -i 's,a:/a,&\\, ./new:/n,' compose.yaml", 0, ""},
		{"sed -i 's,./conf,./etc,' compose.yaml", 0, ""},
		{"sed -i 's,a:/a,c:/a,; s,a: {},c: {name: shop_a},' compose.yaml", 0, ""},
		{"sed -i 's,db: {image: postgres,pg: {image: postgres:18,' compose.yaml", 0, "service pg replaces db, with the same image"},
	} {
		sh(t, "git checkout .; git clean -fd; cd network/compose/shop;"+c.script)
		expect(t, planHarmful, c.code, c.want)
	}
}

func TestPlanOfNodeNamesReplacedPlaces(t *testing.T) {
	inCloneWithProject(t)
	writeState(t, time.Now())
	shopFile(t, "compose.yaml", "services: {web: {image: shop, volumes: [./store:/data]}}")
	expect(t, "plan --state state.json --fail-on harmful network", 1, "on alpha, beta: service web gets path:/srv/poplin/shop/store in")
}

func TestPlanMove(t *testing.T) {
	inCloneWithShop(t, dbWith("./data:/d", ""))
	const onBeta = "path: compose/shop, nodeName: beta"

	dataProject(t, "shop", leaveBehind("volume:old"), onBeta)
	expect(t, planHarmful, 1, "^project default/shop is removed on alpha; if it has data there, it keeps serving there, .*"+
		"`poplin project move shop --to beta` before or after you merge this commit.*leave-behind: \"volume:old, node:alpha\"`$")

	dataProject(t, "shop", leaveBehind("node:alpha"), onBeta)
	expect(t, planHarmful, 1, "^Harmful:\n.*starts on beta without that data.*\n\n")

	// The hosts refuse the first commit, so it is the second that gives up the data.
	dataProject(t, "shop", "", onBeta)
	sh(t, "true"+commitEdits)
	dataProject(t, "shop", leaveBehind("node:alpha"), onBeta)
	expect(t, planHarmful, 1, "^Harmful:\n.*on beta: it may start without the data of node:alpha")
}

func TestPlanRenamedProject(t *testing.T) {
	inCloneWithShop(t, dbWith("v:/d", "v: {}"))
	sh(t, "rm network/shop.yaml; cp -r network/compose/shop network/compose/store")

	const refused = "^project default/store is renamed on (alpha|beta) from shop to store; hosts refuse that if there is data in " +
		"volume:shop_v, and shop keeps serving. To keep the data, set `composeName: shop`"
	const empty = "^Harmful:\n.*from shop to store; it starts without the data of shop.*\n\n"

	for _, c := range []struct {
		metadata, spec string
		code           int
		want           string
	}{
		{"", shopOnAlpha, 1, refused + ". To start without it, .*leave-behind: \"project:shop\"`$"},
		{"", "path: compose/store, nodeName: alpha", 1, refused},
		{"", "path: compose/shop, nodeName: beta", 1, refused + ", and run `poplin project move store --to beta`"},
		{"", "path: compose/shop, nodeName: beta, composeName: shop", 1, "removed on alpha; if it has data there"},
		{leaveBehind("project:shop"), shopOnAlpha, 1, empty},
		{leaveBehind("volume:shop_v"), shopOnAlpha, 1, empty},
		{"", shopOnAlpha + ", composeName: shop", 0, "renamed on alpha from default/shop; it keeps the compose name shop"},
		{"", "path: compose/store, nodeName: alpha, composeName: shop", 0, "it keeps the compose name shop"},
	} {
		dataProject(t, "store", c.metadata, c.spec)
		if out := expect(t, planHarmful, c.code, c.want); strings.Count(out, "is renamed") > 1 {
			t.Errorf("the rename has several lines:\n%s", out)
		}
	}

	dataProject(t, "store", "", shopOnAlpha+", composeName: shop")
	shopFile(t, "compose.yaml", dbWith("w:/d", "w: {}"))
	expect(t, planHarmful, 1, "service db gets volume:shop_w in place of volume:shop_v")
}
