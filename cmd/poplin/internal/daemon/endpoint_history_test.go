package daemon

import (
	"errors"
	"fmt"
	"os"
	"testing"

	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/reconciler/services"
	"github.com/poplin-net/poplin/schema"
)

func TestLostEndpointsOutlastAReboot(t *testing.T) {
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS("../compat/testdata/state-6")); err != nil {
		t.Fatal(err)
	}
	service := func(name string, endpoints int) *services.Service {
		s := &services.Service{Document: &schema.Service{}, HeadlessTotal: endpoints}
		s.Document.Meta.Name, _ = schema.ParseName(name)
		return s
	}

	boot := func(want string, list ...*services.Service) {
		t.Helper()
		var h endpointHistory
		spool := durable.OpenSpool(dir, t.TempDir())
		err := h.load(spool)
		got := fmt.Sprint(h.record(nil, list))
		if err = errors.Join(err, h.save(spool)); err != nil || got != want {
			t.Errorf("lost %s, %v; want %s", got, err, want)
		}
	}

	boot("[default/web shop/db]", service("default/new", 0), service("default/web", 0), service("shop/db", 0))
	boot("[default/web]", service("default/new", 1), service("default/web", 0))
	boot("[default/new]", service("default/new", 0), service("default/web", 1), service("shop/db", 0)) // db was deleted
}
