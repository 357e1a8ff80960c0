package rollout

import (
	"reflect"
	"testing"

	"github.com/poplin-net/poplin/schema"
)

func TestACMEWaitsForTheConfirmation(t *testing.T) {
	settings := func(acme, class string) schema.IngressSettings {
		return schema.IngressSettings{ACMEServer: acme, ACMEEmail: acme, ACMEReissue: acme, Classes: []schema.IngressClass{{Name: class}}}
	}
	confirmed := &schema.Config{Cluster: &schema.Cluster{Ingress: settings("old", "old")}}
	candidate := &schema.Config{Cluster: &schema.Cluster{Ingress: settings("new", "new")}}

	if got := Defer(confirmed, candidate, "a").Cluster.Ingress; !reflect.DeepEqual(got, settings("old", "new")) {
		t.Errorf("on probation: %+v", got)
	}
}
