//gate:norace The package has no goroutines.

package dropin

import (
	"cmp"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/units/systemd"
	"github.com/poplin-net/poplin/schema"
)

func TestNames(t *testing.T) {
	for _, test := range []struct{ unit, pod, want string }{
		{"api", "api", "api.service default/api"},
		{"postgresql@17-main", "shop/db", "postgresql@17-main.service shop/db"},
		{"php8.4-fpm", "php-%l", "php8.4-fpm.service default/php-%l"},
		{"worker@", "worker-%i", "worker@.service default/worker-%i"},
		{"ssh.socket", "jump", "ssh.socket default/jump"},
		{"api", "api-%i", "no template"},
		{"backup.timer", "a", "name a service"},
		{"../../passwd", "a", "not the name of a unit"},
		{"api*", "a", "not the name of a unit"},
		{"api", "a\nExecStart=b", "not the name of a pod"},
		{"api", "default_api", "not the name of a pod"},
		{"api", "../a", "not the name of a pod"},
	} {
		var pod schema.Name
		unit, err := systemd.ParseName(test.unit)
		if err == nil {
			pod, err = ParsePod(test.pod, unit)
		}

		got := unit + " " + pod.String()
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, test.want) {
			t.Errorf("%q in %q: %s", test.unit, test.pod, got)
		}
	}
}

func TestUnitsThatCannotJoin(t *testing.T) {
	pod := []string{"poplin-pod@default_db.service"}

	for want, properties := range map[string]map[string]any{
		"":                      {"Type": "forking", "Before": []string{"multi-user.target"}, "PartOf": pod, "DropInPaths": []string{Path("a")}},
		"name a@1.service":      {"Type": "oneshot", "ConsistsOf": []string{"poplin-resume@a.service", "a@1.service"}},
		"before network-pre":    {"Before": []string{"shutdown.target", "network-pre.target"}},
		"refuses to be stopped": {"RefuseManualStop": true},
		"no longer accept":      {"Id": "ssh.socket"},
		"is transient":          {"Transient": true},
		"is a part of Poplin":   {"Id": "poplin.service", "FragmentPath": "/lib/systemd/system/poplin.service"},
		"/etc/a.service puts ":  {"Requires": pod, "FragmentPath": "/etc/a.service"},
	} {
		unit := systemd.Unit{Properties: properties}
		err := checkJoin(unit, cmp.Or(unit.Text("Id"), "a.service"))
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%v: %v, want %q", properties, err, want)
		}
	}
}
