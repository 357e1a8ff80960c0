package daemon

import (
	"encoding/binary"
	"fmt"
	"net"
	"net/netip"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/containers"
	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/goldentest"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

// bypassText has pods and containers in three roles: db admits only app, and jail may connect to nothing.
const bypassText = `apiVersion: poplin/v1alpha1
kind: Cluster
metadata: {name: c}
spec:
  podCIDRs: [10.244.0.0/16, "fd00:244::/48"]
  serviceCIDRs: [10.96.0.0/16, "fd00:96::/112"]
  overlay: {backend: none}
  runtimePods: [docker]
  networkPolicy: MODE
---
apiVersion: poplin/v1alpha1
kind: Subnet
metadata: {name: one}
spec: {cidrs: [10.244.1.0/24, "fd00:244:0:1::/64"], node: node-1}
---
apiVersion: poplin/v1alpha1
kind: Subnet
metadata: {name: docker}
spec: {cidrs: [10.244.2.0/24, "fd00:244:0:2::/64"], node: node-1, bridge: poplin-docker}
---
apiVersion: v1
kind: Pod
metadata: {name: app, labels: {role: app}, annotations: {poplin/ip: "10.244.1.2,fd00:244:0:1::2"}}
spec: {nodeName: node-1}
---
apiVersion: v1
kind: Pod
metadata: {name: db, labels: {role: db}, annotations: {poplin/ip: "10.244.1.3,fd00:244:0:1::3"}}
spec: {nodeName: node-1}
---
apiVersion: v1
kind: Pod
metadata: {name: other, annotations: {poplin/ip: "10.244.1.4,fd00:244:0:1::4"}}
spec: {nodeName: node-1}
---
apiVersion: v1
kind: Pod
metadata: {name: jail, labels: {role: jail}, annotations: {poplin/ip: "10.244.1.5,fd00:244:0:1::5"}}
spec: {nodeName: node-1}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: db}
spec: {podSelector: {matchLabels: {role: db}}, ingress: [{from: [{podSelector: {matchLabels: {role: app}}}]}]}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: jail}
spec: {podSelector: {matchLabels: {role: jail}}, policyTypes: [Egress]}
`

// dockerScript makes Docker's two bridges. The container of number N has the addresses that end in N.
const dockerScript = `
ip link set lo up
bridge() { ip link add $1 address 02:42:00:00:$2:01 up type bridge mcast_snooping 0; ip address add $3 dev $1; }
container() {
	ip netns add $1
	ip link add veth$1 master $2 up type veth peer name eth0 address 02:42:00:00:02:0$4 netns $1
	ip netns exec $1 sysctl -qw net.ipv6.conf.eth0.accept_dad=0
	ip -n $1 link set lo up
	ip -n $1 link set eth0 up
	ip -n $1 address add $3.$4/24 dev eth0
	ip -n $1 route add default via $3.1
	ip -n $1 address add fd00:244:0:2::$4/64 dev eth0
}
sysctl -qw net.ipv6.conf.default.accept_dad=0
bridge poplin-docker 02 10.244.2.1/24
bridge docker0 00 172.17.0.1/24
ip address add fd00:244:0:2::1/64 dev poplin-docker
n=2
for name in app db other jail unknown; do container $name poplin-docker 10.244.2 $n; n=$((n + 1)); done
container foreign docker0 172.17.0 7
`

// Each station listens on serverPort. Docker publishes that of db at publishedPort, where proxy listens.
const (
	serverPort    = 9000
	publishedPort = 9100
)

// station is a pod, a container or a socket of the host.
type station struct {
	netns      string
	link       rawLink
	mac        net.HardwareAddr
	gateway    net.HardwareAddr
	ipv4, ipv6 string
	socket     *net.UDPConn
}

func (s *station) linkLocal() string { return object.MAC(s.mac).LinkLocal().String() }

// policyHost is node-1 with pods, and with network namespaces in the place of Docker's containers.
type policyHost struct {
	*bridgeHost
	text       string
	dualStack  bool
	containers []round.Container
	stations   map[string]*station
	sent       int
	tags       []byte // of VLANs, in the frames that send makes
}

func newPolicyHost(t *testing.T, dualStack bool) *policyHost {
	if out, err := exec.Command("sh", "-ec", dockerScript).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}

	h := &policyHost{bridgeHost: newBridgeHost(t), text: bypassText, dualStack: dualStack, stations: map[string]*station{}}
	if !dualStack {
		h.text = ipv6InText.ReplaceAllString(h.text, "")
	}
	for i, name := range []string{"app", "db", "other", "jail"} {
		h.containers = append(h.containers, h.container(name, byte(i+2)))
	}
	h.apply(t, schema.PolicyOff, false)

	for i, name := range []string{"app", "db", "other", "jail"} {
		h.addStation(t, "pod "+name, "default_"+name, "poplin-br0", 1, i+2)
	}
	for i, name := range []string{"app", "db", "other", "jail", "unknown"} {
		h.addStation(t, name, name, "poplin-docker", 2, i+2)
	}
	h.addStation(t, "foreign", "foreign", "docker0", 0, 7)
	h.stations["foreign"].ipv4 = "172.17.0.7"
	h.stations["host"] = &station{socket: listenUDP(t, "", serverPort)}
	h.stations["proxy"] = &station{socket: listenUDP(t, "", publishedPort)}
	return h
}

func (h *policyHost) container(name string, number byte) round.Container {
	c := round.Container{
		Pod: record.Pod{
			Namespace: "default", Name: name + "-node-1", Engine: schema.Docker, Labels: map[string]string{"role": name},
			Addresses: []netip.Addr{netip.AddrFrom4([4]byte{10, 244, 2, number})},
		},
		ContainerName: name, Endpoint: name, Netns: "/run/netns/" + name, MAC: object.MAC{2, 0x42, 0, 0, 2, number},
	}
	if h.dualStack {
		c.Addresses = append(c.Addresses, netip.MustParseAddr(fmt.Sprint("fd00:244:0:2::", number)))
	}

	if name == "db" {
		for _, f := range schema.Families() {
			port := schema.HostPort{Address: f.Wildcard(), Port: publishedPort, ContainerPort: serverPort, Protocol: schema.UDP}
			c.Published = append(c.Published, port)
		}
	}
	return c
}

// apply converges to a mode.
func (h *policyHost) apply(t *testing.T, mode schema.PolicyMode, bridgeNF bool) {
	t.Helper()

	h.inputs.Containers = slices.Clone(h.containers)

	next := &revision.Revision{Config: goldentest.Config(t, strings.Replace(h.text, "MODE", `"`+string(mode)+`"`, 1)), ID: string(mode)}
	h.inputs.Revision = next
	h.inputs.Revision = new(round.RuntimePods).AddTo(next, h.inputs)

	h.inputs.DockerPorts = nil
	containers.NewPorts().AddTo(&h.inputs, h.containers)
	h.converge(t, bridgeNF)
}

func (h *policyHost) addStation(t *testing.T, name, netns, bridge string, subnet, number int) {
	h.stations[name] = &station{
		netns: netns, link: openLink(t, netns, "eth0"), mac: linkMAC(t, netns, "eth0"), gateway: linkMAC(t, "", bridge),
		ipv4: fmt.Sprintf("10.244.%d.%d", subnet, number), ipv6: fmt.Sprintf("fd00:244:0:%d::%d", subnet, number),
		socket: listenUDP(t, netns, serverPort),
	}
}

// listenUDP listens on all addresses of both families.
func listenUDP(t *testing.T, netns string, port int) (socket *net.UDPConn) {
	t.Helper()
	if err := inPod(netns, func() (err error) {
		socket, err = net.ListenUDP("udp", &net.UDPAddr{Port: port})
		return err
	}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { socket.Close() })

	raw, err := socket.SyscallConn()
	if err != nil {
		t.Fatal(err)
	}

	// An IPv6 socket would ignore the IPv4 groups that it has not joined.
	var optionErr error
	err = raw.Control(func(fd uintptr) { optionErr = unix.SetsockoptInt(int(fd), unix.IPPROTO_IP, unix.IP_MULTICAST_ALL, 1) })
	if err != nil || optionErr != nil {
		t.Fatal(err, optionErr)
	}
	return socket
}

// datagram is a UDP packet in a frame that a station makes itself.
type datagram struct {
	from           string // a station
	mac            net.HardwareAddr
	source, target string
	port           uint16           // 0: serverPort
	sourceMAC      net.HardwareAddr // nil: the station's
}

// send sends a datagram from a new port, so that it belongs to no connection. It returns the payload.
func (h *policyHost) send(t *testing.T, d datagram) string {
	h.sent++
	payload := fmt.Sprintf("%08d", h.sent)

	port, from := d.port, h.stations[d.from]
	if port == 0 {
		port = serverPort
	}
	if d.sourceMAC == nil {
		d.sourceMAC = from.mac
	}

	var udp []byte
	for _, field := range []uint16{uint16(10000 + h.sent), port, 16, 0} {
		udp = binary.BigEndian.AppendUint16(udp, field)
	}
	udp = append(udp, payload...)

	sum := uint32(0)
	for word := range slices.Chunk(slices.Concat(address(d.source), address(d.target), []byte{0, unix.IPPROTO_UDP, 0, 16}, udp), 2) {
		sum += uint32(binary.BigEndian.Uint16(word))
	}
	binary.BigEndian.PutUint16(udp[6:], uint16(0xffff-sum%0xffff))

	from.link.send(t, slices.Insert(ipFrame(d.mac, d.sourceMAC, d.source, d.target, unix.IPPROTO_UDP, udp), 12, h.tags...))
	return payload
}

// arrives sends a datagram, and reports whether a station has it before one that it sends to itself afterwards.
func (h *policyHost) arrives(t *testing.T, d datagram, at string) bool {
	t.Helper()

	payload, socket := h.send(t, d), h.stations[at].socket
	self := netip.AddrPortFrom(netip.IPv6Loopback(), socket.LocalAddr().(*net.UDPAddr).AddrPort().Port())
	if _, err := socket.WriteToUDPAddrPort([]byte("after "+payload), self); err != nil {
		t.Fatal(err)
	}
	if err := socket.SetReadDeadline(time.Now().Add(trafficTimeout)); err != nil {
		t.Fatal(err)
	}

	buffer := make([]byte, 64)
	for {
		n, err := socket.Read(buffer)
		if err != nil {
			t.Fatal(err)
		}
		if got := string(buffer[:n]); strings.HasSuffix(got, payload) {
			return got == payload
		}
	}
}

// soonArrives repeats arrives while addresses are tentative or unresolved.
func (h *policyHost) soonArrives(t *testing.T, d datagram, at string) bool {
	t.Helper()

	deadline := time.After(6 * trafficTimeout)
	for ticks := time.Tick(20 * time.Millisecond); !h.arrives(t, d, at); {
		select {
		case <-ticks:
		case <-deadline:
			return false
		}
	}
	return true
}
