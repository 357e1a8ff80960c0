package parser_test

import (
	"fmt"
	"strings"
	"testing"
)

// bypassTree has the Services app, its twin, and other. Each route is "HOST PATHTYPE PATH SERVICE [ANNOTATIONS]".
func bypassTree(routes ...string) map[string]string {
	tree := routedTree()
	tree["cluster.yaml"] = strings.Replace(tree["cluster.yaml"], "default: true}", "default: true, nodeClients: true}, {name: private}", 1)
	tree["services.yaml"] = `--- {apiVersion: v1, kind: Service, metadata: {name: app}, spec: {selector: {a: b}, ports: [{port: 80}]}}
--- {apiVersion: v1, kind: Service, metadata: {name: twin}, spec: {selector: {a: b, c: d}, ports: [{port: 80}]}}
--- {apiVersion: v1, kind: Service, metadata: {name: other}, spec: {selector: {a: b}, ports: [{port: 80, targetPort: 81}]}}
`

	for i, route := range routes {
		words := append(strings.SplitN(route, " ", 5), "")
		text := site{name: fmt.Sprint("r", i), host: words[0], path: words[2], service: words[3], annotations: words[4]}.String()
		tree["sites.yaml"] += strings.Replace(text, "ImplementationSpecific", words[1], 1)
	}
	return tree
}

func TestBypasses(t *testing.T) {
	const (
		login   = nginx + "auth-url: http://other/auth"
		regex   = nginx + `use-regex: "true"`
		rewrite = nginx + "rewrite-target: "
		site    = "a.test Prefix / app"
		admin   = "a.test Prefix /admin app " + password
		whole   = "a.test Prefix / app " + password
		www     = "www.a.test Prefix / app"
	)

	for name, c := range map[string]struct {
		routes []string
		want   string // the paths and restrictions of all warnings
	}{
		"one host":                    {[]string{site, admin}, ""},
		"a second name":               {[]string{site, admin, www}, "/admin/* the password"},
		"a protected second name":     {[]string{site, admin, www, "www." + admin}, ""},
		"another part":                {[]string{admin, "b.test Prefix /blog app"}, ""},
		"a part of the part":          {[]string{admin, "b.test Exact /admin/users app"}, "/admin/users the password"},
		"only its start is protected": {[]string{admin, www, "www.a.test Prefix /admin/users app " + password}, "/admin/* the password"},
		"only its end is open": {
			[]string{admin, www, "www.a.test Prefix /admin/.* app " + password + ", " + regex}, "/admin the password"},
		"another spelling":          {[]string{admin, "b.test Prefix /ADMIN app"}, "/ADMIN/* the password"},
		"a site with an open path":  {[]string{whole, "a.test Prefix /api app"}, ""},
		"its second name":           {[]string{whole, "a.test Prefix /api app", www}, "/* the password"},
		"its open path elsewhere":   {[]string{whole, "a.test Prefix /api app", "api.test Prefix /api/v1 app"}, ""},
		"a wildcard":                {[]string{admin, "'*.test' Prefix / app"}, "/admin/* the password"},
		"an exception to all hosts": {[]string{"'' Prefix /admin app " + password, site}, "/admin/* the password"},
		"another class":             {[]string{admin, site + " kubernetes.io/ingress.class: private"}, "/admin/* the password"},
		"another port":              {[]string{admin, "b.test Prefix / other"}, ""},
		"the same pods":             {[]string{admin, "b.test Prefix / twin"}, "/admin/* the password"},
		"the same pods by case":     {[]string{admin, "a.test Prefix / twin"}, "/ADMIN/* the password"},
		"a redirect":                {[]string{admin, www + " " + nginx + "permanent-redirect: https://a.test/"}, ""},
		"a pattern":                 {[]string{admin, `b.test Prefix /.*\.css$ app ` + regex}, "/admin/*.css the password"},
		"a rewrite that is refused": {[]string{admin, "b.test Prefix /x/(.*) app " + rewrite + "/$1"}, ""},
		"a rewrite into a site":     {[]string{whole, "b.test Prefix /x/(.*) app " + rewrite + "/files/$1"}, "/files/* the password"},
		"a protected rewrite":       {[]string{"a.test Prefix /p/(.*) app " + password + ", " + rewrite + "/admin/$1", www}, "/admin/* the password"},

		"a class of characters": {[]string{"a.test Prefix /api/v[0-9]+/admin app " + password + ", " + regex, "b.test Prefix /api/v2 app"},
			"/api/v2/admin* the password"},
		"two of its characters are intended": {[]string{"a.test Prefix /v[0-9]/admin app " + password + ", " + regex,
			www + " web.poplin/open-paths: '/v0/admin, /v9/admin'"}, "/v* the password"},
		"all alternatives": {[]string{"a.test Prefix /(admin|root) app " + password + ", " + regex, www},
			"/admin* the password, /root* the password"},
		"a restricted redirect": {[]string{site, "old.test Prefix / app " + password + ", " + nginx + "permanent-redirect: https://a.test/"}, ""},
		"a login that asks for a group": {[]string{www + " " + login,
			"a.test Prefix /admin app " + login + ", " + nginx + "auth-snippet: proxy_set_header X-Group admins;"},
			"/admin/* the login, /admin/* the login"},
		"ranges beside a whole family":     {[]string{site + " poplin/source-ranges: '10.0.0.0/8, ::/0'", www}, "/* the source ranges"},
		"a private name for a public site": {[]string{site, admin, "lan.test Prefix / app web.poplin/open-paths: /*, " + privateRange}, ""},

		"ranges":         {[]string{site + " " + privateRange, www}, "/* the source ranges"},
		"smaller ranges": {[]string{site + " " + privateRange, www + " poplin/source-ranges: 10.1.0.0/16"}, "/* the source ranges"},
		"denied ranges":  {[]string{site + " " + nginx + "denylist-source-range: 192.0.2.1", www}, "/* the denied ranges"},
		"another login":  {[]string{admin, www + " " + login, "www.a.test Prefix /x other"}, "/admin/* the login, /admin/* the password"},
		"one login at two names": {[]string{
			site + " " + nginx + "auth-url: http://a.test/auth", www + " " + nginx + "auth-url: http://www.a.test/auth",
			"a.test Prefix /auth other", "www.a.test Prefix /auth other"}, ""},

		"intended":            {[]string{admin, www + " web.poplin/open-paths: /admin"}, ""},
		"intended for all":    {[]string{admin, www + " web.poplin/open-paths: /"}, ""},
		"intended for others": {[]string{admin, www + " web.poplin/open-paths: '/adm, /admin/x'"}, "/admin/* the password"},
		"intended at the guard": {[]string{admin + ", web.poplin/open-paths: /", www + " " + privateRange},
			"/admin/* the password"},
		"a private network skips the login": {[]string{whole, www + " web.poplin/open-paths: /, " + privateRange}, ""},

		"a string prefix":             {[]string{site, "a.test ImplementationSpecific /wp-login app " + password}, "/wp-login* the password"},
		"a prefix with its slash":     {[]string{site, "a.test ImplementationSpecific /wp-admin/ app " + password}, ""},
		"a prefix as a pattern":       {[]string{site, "a.test ImplementationSpecific /wp-login app " + password + ", " + regex}, ""},
		"a prefix of its own app":     {[]string{site, "a.test ImplementationSpecific /wp-login other " + password}, ""},
		"an exact path":               {[]string{site, "a.test Exact /metrics app " + privateRange}, "/metrics/* the source ranges"},
		"a route below an exact path": {[]string{"a.test Exact /docs app " + password, "a.test Prefix /docs/public app"}, ""},
	} {
		config, diagnostics := newParser(t).Parse(filesOf(bypassTree(c.routes...)))
		if config == nil {
			t.Fatalf("%s: %v", name, diagnostics)
		}

		var got []string
		for _, b := range config.Bypasses {
			if !b.IsIntended {
				got = append(got, b.Path+" "+b.Lacks)
			}
			if isWarned := strings.Contains(fmt.Sprint(diagnostics), b.String()); isWarned == b.IsIntended {
				t.Errorf("%s: %v has the warnings %v", name, b, diagnostics)
			}
		}
		if strings.Join(got, ", ") != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestManyProtectedSitesOfOneBackend(t *testing.T) {
	var alike, apart, costly []string
	for i := range 500 {
		host := fmt.Sprintf("h%d.test Prefix ", i)
		own := fmt.Sprint(password, i)

		alike = append(alike, host+"/ app", host+"/admin app "+password)
		apart = append(apart, fmt.Sprintf("%s/p%d app %s", host, i, own))
		costly = append(costly, fmt.Sprintf(`%s/(a|b)/v[0-9]+/p%d/ app %s, %suse-regex: "true"`, host, i, own, nginx))
	}

	for i, routes := range [][]string{alike, apart, costly} {
		config, diagnostics := newParser(t).Parse(filesOf(bypassTree(routes...)))
		if isCut := strings.Contains(fmt.Sprint(diagnostics), "not all were checked"); isCut != (i == 2) || len(config.Bypasses) > 0 {
			t.Errorf("%s: %d bypasses, and %.300v", routes[0], len(config.Bypasses), diagnostics)
		}
	}
}
