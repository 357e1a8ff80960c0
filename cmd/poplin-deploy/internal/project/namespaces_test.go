package project

import (
	"fmt"
	"testing"
)

func TestClientFollowsTheNetworkOfAnotherProject(t *testing.T) {
	const vpn = "{tunnel: {image: %s, container_name: tunnel}}"
	const client = "{client: {image: client, network_mode: 'container:tunnel'}}"

	simulate(t, func(t *testing.T, f *fake) {
		f.open("vpn")
		f.deploy(fmt.Sprintf(vpn, "v1"), "")
		f.open("shop")
		f.deploy(client, "")
		f.wantDown(minFaultTime, "")
		f.wantEvents("start client")

		f.act("stop", f.containers[0])
		f.wantDown(minFaultTime, "service client is cut off, because the container of its network_mode does not run")
		f.act("start", f.containers[0])
		f.wantDown(minFaultTime, "")
		f.wantEvents("stop v1", "start v1", "stop client", "start client")

		f.open("vpn")
		f.deploy(fmt.Sprintf(vpn, "v2"), "")
		f.open("shop")
		if f.Watch(t.Context()); !f.Outcome().Lost {
			t.Error("the project asks for no turn")
		}

		f.deploy(client, "")
		f.wantDown(minFaultTime, "")
		f.wantEvents("stop client", "start client")
	})
}

func TestClientWithAHookRejoinsInATurn(t *testing.T) {
	const client = "{client: {image: client, network_mode: 'container:tunnel', post_start: [{command: [route]}]}}"

	simulate(t, func(t *testing.T, f *fake) {
		f.open("vpn")
		f.deploy("{tunnel: {image: tunnel, container_name: tunnel}}", "")
		f.open("shop")
		f.deploy(client, "")

		f.act("restart", f.containers[0])
		if f.Watch(t.Context()); !f.Outcome().Lost {
			t.Error("the project asks for no turn")
		}

		f.deploy(client, "")
		f.wantEvents("stop client", "start client")
	})
}
