package hostfacts

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/vishvananda/netlink"
)

func TestOnlyLocalBridgesAreTrusted(t *testing.T) {
	var links []netlink.Link
	bridge := func(name string, ports ...netlink.Link) {
		index := len(links) + 1
		links = append(links, &netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: name, Index: index}})

		for _, port := range ports {
			port.Attrs().MasterIndex = index
			port.Attrs().Index = len(links) + 1
			links = append(links, port)
		}
	}
	veth := func(name string) netlink.Link { return &netlink.Veth{LinkAttrs: netlink.LinkAttrs{Name: name}} }
	card := func(name string) netlink.Link { return &netlink.Device{LinkAttrs: netlink.LinkAttrs{Name: name}} }

	bridge("docker0")
	bridge("br-0123456789ab", veth("veth1234567"))
	bridge("br-mailcow", veth("vethabcdef0"))
	bridge("podman1", veth("veth0"))
	bridge("virbr0")
	bridge("br-lan", veth("lan0"), veth("veth7654321"))
	bridge("br-empty")
	bridge("virbr1", card("eth1"))
	bridge("mypod", veth("veth1"))
	bridge("br-home", veth("veth2"))

	dir := t.TempDir()
	for name, content := range map[string]string{
		"own.json":  `{"driver": "bridge", "network_interface": "mypod"}`,
		"home.json": `{"driver": "bridge", "network_interface": "br-home", "options": {"mode": "unmanaged"}}`,
		"lan.json":  `{"driver": "macvlan", "network_interface": "br-lan"}`,
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o644); err != nil {
			t.Fatal(err)
		}
	}

	engines, guests := localBridges(links, readPodmanBridges(dir))
	if got := fmt.Sprint(engines, guests); got != "[br-0123456789ab br-mailcow docker0 mypod podman1] [virbr0]" {
		t.Errorf("got %s", got)
	}
}
