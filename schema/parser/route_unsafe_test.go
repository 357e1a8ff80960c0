package parser_test

import (
	"strings"
	"testing"
)

func TestWeakerRestrictionIsAnError(t *testing.T) {
	const (
		admin  = "a.test Prefix /admin app "
		www    = "www.a.test Prefix / app "
		office = "poplin/source-ranges: 198.51.100.0/24"
		desk   = "poplin/source-ranges: 198.51.100.7"
		remedy = `web.poplin/open-paths: "/admin"`
	)

	for name, c := range map[string]struct{ guard, route, want string }{
		"ranges for a login":     {password, office, remedy},
		"wider ranges":           {desk, office, remedy},
		"a deny list for ranges": {office, nginx + "denylist-source-range: 203.0.113.7", remedy},
		"on purpose":             {password, office + ", " + remedy, ""},
		"a name for the LAN":     {password, "poplin/source-ranges: 192.168.1.0/24", ""},
		"the same ranges":        {office, office, ""},
		"another network":        {office, "poplin/source-ranges: 203.0.113.0/24", ""},
		"another login":          {password, nginx + "auth-url: http://other/", ""},
	} {
		t.Run(name, func(t *testing.T) { wantUnsafe(t, bypassTree(admin+c.guard, www+c.route), c.want) })
	}
}

func TestMisspeltHostInTLSIsAnError(t *testing.T) {
	const typo, plain = "tls: [{hosts: [aa.test]}],", nginx + `ssl-redirect: "false"`
	withSecure := func(host, names string) string {
		return strings.Replace(site{host: host, spec: "tls: [{hosts: [" + names + "]}],"}.String(), "rules: [", "rules: [{host: b.example}, ", 1)
	}

	for name, c := range map[string]struct{ documents, want string }{
		"a typo":            {site{spec: typo}.String(), plain},
		"on purpose":        {site{spec: typo, annotations: plain}.String(), ""},
		"another's tls":     {site{spec: typo}.String() + site{name: "z", path: "/z", spec: "tls: [{}],"}.String(), ""},
		"one of two hosts":  {withSecure("shop.example", "b.example, shpo.example"), plain},
		"a name in the LAN": {withSecure("lan.b.example", "b.example, www.b.example"), ""},
	} {
		tree := routedTree()
		tree["site.yaml"] = c.documents
		t.Run(name, func(t *testing.T) { wantUnsafe(t, tree, c.want) })
	}
}
