package round

import (
	"encoding/json"
	"testing"

	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

// People share the output of `poplin state`, so a new field of Container must not get there by accident.
func TestContainerInState(t *testing.T) {
	got, err := json.Marshal(Container{
		Pod: record.Pod{Namespace: "shop", Name: "web-1-alpha", Engine: schema.Docker}, Health: "healthy",
		ID: "1f", ContainerName: "web_1", Netns: "/run/docker/netns/1f", Inode: 7,
		Endpoint: "2e", MAC: object.MAC{2}, Published: []schema.HostPort{{Port: 80}}, OtherNetworks: true,
	})

	const want = `{"s":"shop","n":"web-1-alpha","e":"docker","Ports":null,"HostPorts":null,"Health":"healthy"}`
	if err != nil || string(got) != want {
		t.Errorf("got %s, %v; want %s", got, err, want)
	}
}
