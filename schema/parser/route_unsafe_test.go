package parser_test

import "testing"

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
		"the same ranges":        {office, office, ""},
		"another network":        {office, "poplin/source-ranges: 203.0.113.0/24", ""},
		"another login":          {password, nginx + "auth-url: http://other/", ""},
	} {
		t.Run(name, func(t *testing.T) { wantUnsafe(t, bypassTree(admin+c.guard, www+c.route), c.want) })
	}
}
