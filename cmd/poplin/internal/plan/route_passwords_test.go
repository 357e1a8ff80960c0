package plan

import (
	"fmt"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/changes"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects"
	"github.com/poplin-net/poplin/reconciler/goldentest"
	"github.com/poplin-net/poplin/schema"
)

func TestPasswordConsequences(t *testing.T) {
	withFile := strings.Replace(sites(1), "name: s0",
		"name: s0, annotations: {nginx.ingress.kubernetes.io/auth-type: basic, nginx.ingress.kubernetes.io/auth-secret: users}", 1)
	withUsers := func(lines string) string {
		lines = strings.ReplaceAll(lines, ":", ":$2y$05$"+strings.Repeat("Q", 52))
		return withFile + fmt.Sprintf("--- {apiVersion: v1, kind: Secret, metadata: {name: users}, stringData: {auth: %q}}\n", lines)
	}
	alice := withUsers("alice:1")

	for _, c := range []struct{ before, after, want string }{
		{alice, withUsers("alice:1\nbob:1"), "Secret default/users adds the users: bob"},
		{alice, withUsers("bob:1"), "removes the users: alice"},
		{alice, withUsers("alice:2"), "has new passwords for: alice"},
		{alice, withFile, "from /etc/poplin/ingress/passwords/users/auth"},
		{sites(0), withFile, "from /etc/poplin/ingress/passwords/users/auth"},
		{withFile, alice, "instead of a file on the hosts: alice"},
		{withFile, withFile, "[] []"},
		{string(schema.HideHashes([]byte(alice))), alice, "[] []"},
	} {
		before := goldentest.Config(t, c.before)
		after := goldentest.Config(t, c.after)

		got := fmt.Sprint(CompareDocuments(subjects.Plans, before, after), changes.Between(before, after))
		if !strings.Contains(got, c.want) || (c.want == "[] []" && got != c.want) || strings.Contains(got, "$2y") {
			t.Errorf("got %s, want %s", got, c.want)
		}
	}
}
