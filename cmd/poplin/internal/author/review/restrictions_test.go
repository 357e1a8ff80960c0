package review

import (
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/admission"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/web/rules"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/parser"
	"github.com/poplin-net/poplin/schema/source"
)

const openSite = `
--- {apiVersion: poplin/v1alpha1, kind: Cluster, metadata: {name: c}, spec: {podCIDRs: [10.244.0.0/16], serviceCIDRs: [10.96.0.0/16],
  ingress: {classes: [{name: poplin, default: true}, {name: private}]}}}
--- {apiVersion: v1, kind: Service, metadata: {name: app}, spec: {selector: {app: app}, ports: [{port: 80}]}}
--- {apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {name: site}, spec: {rules: [{host: a.test,
  http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: app, port: {number: 80}}}}]}}]}}
`

const ranges = "poplin/source-ranges: 198.51.100.0/24,2001:db8::/48"

const restricted = `apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: admin
  namespace: default
  annotations:
    ` + ranges + `
spec:
  ingressClassName: poplin
  rules:
  - host: a.test
    http:
      paths:
      - path: /admin
        pathType: Prefix
        backend:
          service:
            name: app
            port:
              number: 80
`

// edited returns the restricted Ingress after replacements, given as pairs.
func edited(pairs ...string) string { return strings.NewReplacer(pairs...).Replace(restricted) }

func besideOpenSite(text string) []schema.File {
	return []schema.File{{Path: "admin.yaml", Content: []byte(text)}, {Path: "site.yaml", Content: []byte(openSite)}}
}

func changeOf(before, after string) (*Change, error) {
	base := &Base{first: source.Tree{Digest: "before", Files: besideOpenSite(before)}}
	return New(base, api.Tree{Digest: "after", Files: besideOpenSite(after)})
}

func isHarmful(p api.Plan) bool {
	return slices.ContainsFunc(p.Consequences, func(c api.Consequence) bool { return c.Severity == api.Harmful })
}

// typos returns the text with each single slip in a character, a word or a line.
func typos(text string) []string {
	var out []string
	replace := func(from, to int, slips ...string) {
		for _, slip := range slips {
			out = append(out, text[:from]+slip+text[to:])
		}
	}

	for i := range len(text) - 1 {
		c := text[i : i+1]
		replace(i, i+1, "", c+c, "x", "1", strings.ToUpper(c), strings.ToLower(c))
		replace(i, i+2, text[i+1:i+2]+c)
	}
	for _, at := range regexp.MustCompile(`[\w./-]+`).FindAllStringIndex(text, -1) {
		word := text[at[0]:at[1]]
		replace(at[0], at[1], "", word+"s", word+"/*", "["+word+"]")
		replace(at[0], at[1], "labels", "Exact", "private", "v1", "poplin/v1alpha1", "example.com/v1")
	}
	for _, at := range regexp.MustCompile(`.*\n`).FindAllStringIndex(text, -1) {
		line := text[at[0]:at[1]]
		replace(at[0], at[1], "", line+line, "  "+line, strings.TrimPrefix(line, "  "))
	}

	slices.Sort(out)
	return slices.Compact(out)
}

// served returns which of some requests for the restricted paths reach a backend.
func served(c *schema.Config) (out []string) {
	for _, path := range []string{"/admin", "/admin/x"} {
		r := rules.NewRouter(c.Routes).RouteFor(&schema.Route{Class: "poplin", Host: "a.test", Match: schema.MatchExact, Path: path})

		for _, client := range []string{"198.51.100.7", "198.51.101.7", "198.1.100.7", "203.0.113.1", "2001:db8::1", "2001:db8:1::1"} {
			has := func(p netip.Prefix) bool { return p.Contains(netip.MustParseAddr(client)) }
			keepsOut := func(r *schema.Route) bool {
				return len(r.Allow) > 0 && !slices.ContainsFunc(r.Allow, has) || slices.ContainsFunc(r.Deny, has)
			}

			// The proxy also applies the source ranges of /Admin to /admin of the same backend.
			guards := func(other *schema.Route) bool {
				return other.Path != "/admin" && strings.EqualFold(other.Path, "/admin") && other.Application == r.Application && keepsOut(other)
			}

			if r.Refusal == "" && !keepsOut(r) && !slices.ContainsFunc(c.Routes, guards) {
				out = append(out, fmt.Sprint(path, " for ", client))
			}
		}
	}
	return out
}

// A typo that opens the path is harmful. If the parser can tell that it is a mistake, nodes also hold it back.
func TestNoTypoOpensAPathUnnoticed(t *testing.T) {
	for name, before := range map[string]string{
		"ranges":    restricted,
		"address":   edited(ranges, "nginx.ingress.kubernetes.io/whitelist-source-range: 198.51.100.7"),
		"deny list": edited("poplin/source-ranges", "haproxy.org/deny-list", "  ingressClassName: poplin\n", ""),
		"login":     edited(ranges, "nginx.ingress.kubernetes.io/auth-type: basic"),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			all, openings, held := typos(before), 0, 0
			for _, after := range all {
				c, err := changeOf(before, after)
				if errors.As(err, new(*api.InvalidError)) {
					continue
				} else if err != nil {
					t.Fatal(err)
				}

				allowed := served(c.base.Config)
				opened := slices.DeleteFunc(served(c.next.Config), func(request string) bool { return slices.Contains(allowed, request) })
				if len(opened) == 0 {
					continue
				}

				// A bypass may be deliberate.
				p := c.Plan()
				isMistake := func(note string) bool { return !strings.Contains(note, " of default/app:80 without the ") }
				if !isHarmful(p) || (p.HeldBack != "") != (len(p.Errors) > 0 || slices.ContainsFunc(c.notes, isMistake)) {
					t.Errorf("opens %s; harmful: %t, held back: %q, new warnings: %q\n%s",
						opened[0], isHarmful(p), p.HeldBack, c.notes, after)
				}

				openings++
				if p.HeldBack != "" {
					held++
				}
			}

			t.Logf("%d typos, %d would open the path, %d of these are held back", len(all), openings, held)
			if held == 0 {
				t.Error("no typo was held back")
			}
		})
	}
}

func TestLossesOfRestrictions(t *testing.T) {
	const cors = "nginx.ingress.kubernetes.io/enable-cors: 'true'"
	another := func(pairs ...string) string { return "---\n" + edited(append(pairs, "name: admin", "name: other")...) }
	asLabel := []string{"annotations", "labels", ranges, "nginx.ingress.kubernetes.io/limit-rps: '5'"}
	rangeAsLabel := []string{"annotations", "labels", ranges, "poplin/source-ranges: 198.51.100.7"}
	private := []string{ranges, "kubernetes.io/ingress.class: private", "  ingressClassName: poplin\n", ""}
	wildcard := edited("a.test", "'*.test'")

	const intended, origin = "web.poplin/open-paths: /admin", "nginx.ingress.kubernetes.io/cors-allow-origin: https://b.test"
	www := strings.Replace(another(ranges, "a: b", "a.test", "www.a.test", "/admin", "/"), "name: other", "name: www", 1)
	wwwWithTLS := strings.Replace(www, "rules:", "tls: [{}]\n  rules:", 1)
	pattern := func(path string) string {
		return another(ranges, "nginx.ingress.kubernetes.io/use-regex: 'true'", "a.test", "b.test", "/admin", path)
	}

	for name, test := range map[string]struct {
		before, after string
		harmful, held bool
	}{
		"removed":                          {restricted, "", true, false},
		"annotation removed":               {restricted, edited(ranges, cors), true, false},
		"widened":                          {restricted, edited("/24", "/22"), true, false},
		"deny list dropped":                {edited("poplin/source-ranges", "haproxy.org/deny-list"), edited(ranges, "a: b"), true, false},
		"longer open path":                 {restricted, restricted + another(ranges, "a: b", "/admin", "/admin/x"), true, false},
		"exact open path":                  {restricted, restricted + another(ranges, "a: b", "Prefix", "Exact"), true, false},
		"host hides a wildcard":            {wildcard, wildcard + another(ranges, "a: b", "a.test", "b.test", "/admin", "/"), true, false},
		"removed, typo elsewhere":          {restricted, another("a.test", "b.test", "/admin", "/x/*"), true, false},
		"removed, old warning":             {edited("/admin", "/a*"), edited("/admin", "/a*", ranges, "a: b"), true, false},
		"second name":                      {restricted, restricted + another(ranges, "a: b", "a.test", "b.test", "/admin", "/"), true, false},
		"second name on purpose":           {restricted, restricted + another(ranges, intended, "a.test", "b.test", "/admin", "/"), false, false},
		"second name that has run":         {restricted + www, restricted + www + another("a.test", "b.test"), false, false},
		"second name with HTTPS":           {restricted + www, restricted + wwwWithTLS, false, false},
		"origin for a restricted site":     {restricted, edited(ranges, ranges+"\n    "+cors+"\n    "+origin), true, false},
		"pattern of a second name grows":   {restricted + pattern("/admin/(a)"), restricted + pattern("/admin/(a|z)"), true, false},
		"renamed":                          {restricted, another(), false, false},
		"invalid range repaired":           {edited("/24", "/244"), restricted, false, false},
		"open route repaired":              {edited(ranges, "a: b", "80", "81"), edited(ranges, "a: b"), false, false},
		"mistake that runs already":        {edited(asLabel...), edited(asLabel...) + another("/admin", "/x"), false, false},
		"label":                            {restricted, edited(asLabel...), true, true},
		"label that closes the route":      {restricted, edited(rangeAsLabel...), true, false},
		"closed paths lose their guard":    {edited("a.test", "c.test") + www, www, true, false},
		"closed paths opened on purpose":   {restricted + www, restricted + strings.Replace(www, "a: b", intended, 1), false, false},
		"closed paths get their own guard": {restricted + www, restricted + www + another("a.test", "www.a.test"), false, false},
		"guard of closed paths is refused": {restricted + www, edited(rangeAsLabel...) + www, true, true},
		"renamed with a typo":              {restricted, another("spec", "sepc"), true, true},
		"second typo":                      {edited("annotations", "anotations"), edited("rules", "rule"), true, true},
		"faulty copy remains":              {restricted + another(asLabel...), another(asLabel...), true, true},
		"longer path with a label":         {restricted, restricted + another(append(asLabel, "/admin", "/admin/x")...), true, true},
		"private class in the labels":      {edited(private...), edited(append(private, "annotations", "labels")...), true, true},
	} {
		c, err := changeOf(test.before, test.after)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if p := c.Plan(); isHarmful(p) != test.harmful || (p.HeldBack != "") != test.held {
			t.Errorf("%s: held back: %q, consequences: %+v", name, p.HeldBack, p.Consequences)
		}
	}
}

func TestLossesOfLogins(t *testing.T) {
	count := 0
	route := func(url, service string, annotations ...string) string {
		count++
		host, path, _ := strings.Cut(url, "/")
		lines := strings.Join(append([]string{"a: b"}, annotations...), "\n    nginx.ingress.kubernetes.io/")
		return "---\n" + edited("name: admin", fmt.Sprint("name: r", count), "a.test", host, "/admin", "/"+path,
			"app", service, ranges, lines)
	}

	const sso = "--- {apiVersion: v1, kind: Service, metadata: {name: sso}, spec: {ports: [{port: 80}]}}\n"
	const login, regex = "auth-url: http://sso/", "use-regex: 'true'"
	admin, strip := route("b.test/admin", "app", login), route("b.test/pub/(.*)", "app", "rewrite-target: /$1")
	panel := route("a.test/panel/(.*)", "app", login, "rewrite-target: /inner/$1")
	shops, shop := route("b.test/[^/]+/x", "app", login, regex), route("b.test/shop", "app")
	bySite := route("c.test/", "sso", "auth-url: http://a.test/oauth2/auth")
	part, other := route("a.test/x", "app", login), route("b.test/pub/(.*)", "app", "rewrite-target: /$1", login+"other")
	private := route("c.test/", "sso", login)

	for name, test := range map[string]struct {
		before, after string
		harmful, held bool
	}{
		"a pattern lacks the prefix itself": {route("a.test/x", "app", login), route("a.test/x/.*", "app", login, regex), true, false},
		"a typo beside a rewrite":           {admin + strip, strings.Replace(admin, "rules", "rule", 1) + strip, true, true},
		"a wrong Service beside a rewrite":  {admin + strip, strings.Replace(admin, "app", "ap", 1) + strip, true, true},
		"a wrong Service beside a login":    {admin + other, strings.Replace(admin, "app", "ap", 1) + other, true, true},
		"a wrong Service opens upper case":  {part, strings.Replace(part, "app", "ap", 1), true, true},
		"a rewrite that stays out":          {admin, admin + strip, false, false},
		"an open route for the target":      {panel, panel + route("a.test/inner", "app"), true, false},
		"a typo in a pattern across routes": {shops + shop, strings.Replace(shops, "rules", "rule", 1) + shop, true, true},
		"a site becomes the login server":   {bySite + route("a.test/oauth2", "sso"), bySite, true, true},
		"the same after a refusal":          {bySite + route("a.test/oauth2", "gone"), bySite, true, true},
		"a second site for the backend":     {private, private + route("d.test/", "sso"), true, false},
	} {
		c, err := changeOf(sso+test.before, sso+test.after)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if p := c.Plan(); isHarmful(p) != test.harmful || (p.HeldBack != "") != test.held {
			t.Errorf("%s: held back: %q, consequences: %+v", name, p.HeldBack, p.Consequences)
		}
	}
}

func TestRestrictionOnProbationIsGuarded(t *testing.T) {
	parse := func(text string) admission.Documents {
		config, _ := parser.New().Parse(besideOpenSite(text))
		return admission.Documents{Config: config, Digest: text}
	}

	node := admission.Node{Subjects: subjects.Guards, Accepted: []admission.Documents{parse(restricted), parse("")}}
	if reason := node.Decide(parse(edited("rules", "rule"))).HeldBack.String(); !strings.Contains(reason, "opens http://a.test/admin/*") {
		t.Errorf("got %q", reason)
	}
}
