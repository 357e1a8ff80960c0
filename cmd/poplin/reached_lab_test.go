//go:build linux

package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"
	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/cmd/internal/lab"
	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/rollout/progress"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
	"github.com/poplin-net/poplin/schema/source"
)

// The parts of the lab that no document describes, or that no change concerns.
var (
	reachedNodes    = []string{"node-1", "node-2", "node-3"}
	reachedProxies  = map[string]string{"node-1": "ingress/proxy-1", "node-2": "ingress/proxy-2"}
	reachedResolver = netip.MustParseAddrPort("10.96.0.10:53")
	// outsideClients and outsideServers are addresses of the host client.
	outsideClients = []string{"192.0.2.254", "198.51.100.7", "172.16.0.9"}
	outsideServers = []api.Dialed{
		{Address: netip.MustParseAddr("192.0.2.253"), Protocol: "tcp", Port: 7000},
		{Address: netip.MustParseAddr("172.16.0.10"), Protocol: "tcp", Port: 7000},
	}
	// hostPrograms listen on each node.
	hostPrograms = []api.Dialed{{Protocol: "tcp", Port: 9100}, {Protocol: "tcp", Port: 9200}, {Protocol: "udp", Port: 9300}}
)

// markerHost redirects to a number, by which the test sees that a proxy has the routes of a revision.
const (
	markerHost     = "marker.test"
	markerDocument = `apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: marker, annotations: {nginx.ingress.kubernetes.io/temporal-redirect: "http://marker.invalid/%d"}}
spec: {rules: [{host: marker.test, http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: none, port: {number: 1}}}}]}}]}
`
)

// reachedLab is a lab whose nodes follow the link current.
type reachedLab struct {
	ts     *testscript.TestScript
	t      testing.TB
	client *lab.Client
	hosts  map[string]lab.HostInfo
	nodes  map[string]*api.Client
	dialer *net.UnixConn
	marker int
}

// labRevision is a revision that the nodes run, with the outcomes of the connections that were tried in it.
type labRevision struct {
	*schema.Config
	dir        string
	addresses  map[string]netip.Addr // of pods, by NAMESPACE/NAME
	announcers map[netip.Addr]string
	outcomes   map[labConnection]dialOutcome
}

// writeRevision creates a directory with documents and a marker, and returns it.
func writeRevision(ts *testscript.TestScript, documents string, marker int) string {
	dir, err := os.MkdirTemp(ts.MkAbs("."), fmt.Sprintf("revision-%d-", marker))
	ts.Check(err)
	ts.Check(os.Chmod(dir, 0o755))
	ts.Check(os.WriteFile(filepath.Join(dir, "all.yaml"), []byte(documents), 0o644))
	ts.Check(os.WriteFile(filepath.Join(dir, "marker.yaml"), fmt.Appendf(nil, markerDocument, marker), 0o644))
	return dir
}

// publishRevision lets the link current lead to a directory.
func publishRevision(ts *testscript.TestScript, dir string) {
	ts.Check(os.Symlink(filepath.Base(dir), ts.MkAbs("next")))
	ts.Check(os.Rename(ts.MkAbs("next"), ts.MkAbs("current")))
}

func openReachedLab(ts *testscript.TestScript) *reachedLab {
	l := &reachedLab{ts: ts, t: ts.Value(testingKey{}).(testing.TB), client: labClient(ts)}
	l.hosts, l.nodes = map[string]lab.HostInfo{}, map[string]*api.Client{}

	hosts, err := l.client.Hosts(l.t.Context())
	ts.Check(err)
	for _, h := range hosts {
		if l.hosts[h.Name] = h; len(h.Daemon) > 0 {
			l.nodes[h.Name] = l.client.Daemon(h)
		}
	}

	// The mark N sends a packet of an outside client through the node N. The main table has the routes for answers.
	const script = `
		for a in 198.51.100.7 172.16.0.9 192.0.2.253 172.16.0.10; do ip address add $a/32 dev eth0; done
		for n in 1 2 3; do
			ip rule add fwmark $n lookup $n
			ip route add default via 192.0.2.$n table $n
			ip route add 10.244.$n.0/24 via 192.0.2.$n
		done
		ip route add default via 192.0.2.1`
	if _, text, err := run(ts, lab.ClientName, "sh", "-ec", script); err != nil {
		ts.Fatalf("%v: %s", err, text)
	}

	l.startDialer()
	return l
}

func (l *reachedLab) startDialer() {
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	l.ts.Check(err)
	near, far := os.NewFile(uintptr(fds[0]), "dialer"), os.NewFile(uintptr(fds[1]), "test")
	defer near.Close()

	conn, err := net.FileConn(near)
	l.ts.Check(err)
	l.dialer = conn.(*net.UnixConn)

	ended := make(chan struct{})
	request := lab.Request{Host: lab.ClientName, Args: []string{"dialer"}, Env: l.ts.Value(variablesKey{}).([]string)}
	go func() {
		defer close(ended)
		defer far.Close()
		_, _ = l.client.Exec(l.t.Context(), request, lab.Streams{In: far, Out: os.Stderr, Err: os.Stderr}, nil) // ask notices its end
	}()

	l.ts.Defer(func() {
		conn.Close()
		<-ended
	})
}

// ask sends a request to the program dialer, with the network namespaces of the hosts and of the pods of a revision.
func (l *reachedLab) ask(c *schema.Config, request dialerRequest) (reply dialerReply) {
	paths := map[string]string{}
	for name, h := range l.hosts {
		paths[name] = l.client.Path(h, "/proc/1/ns/net")
	}
	for _, p := range isolatedPods(c) {
		paths[p.Meta.Name.String()] = l.client.Path(l.hosts[p.NodeName], "/run/netns/"+p.Namespace+"_"+p.Meta.Name.Name)
	}

	var fds []int
	for place, path := range paths {
		file, err := os.Open(path)
		l.ts.Check(err)
		defer file.Close()
		request.Places, fds = append(request.Places, place), append(fds, int(file.Fd()))
	}

	_, _, err := l.dialer.WriteMsgUnix([]byte{0}, unix.UnixRights(fds...), nil)
	l.ts.Check(err)

	text, err := json.Marshal(request) // without a newline, which the program would take for the next request
	l.ts.Check(err)
	_, err = l.dialer.Write(text)
	l.ts.Check(err)
	l.ts.Check(json.NewDecoder(l.dialer).Decode(&reply))
	return reply
}

// isolatedPods returns the pods that have a network namespace of their own.
func isolatedPods(c *schema.Config) []*schema.Pod {
	return lists.Filter(c.Pods, func(p *schema.Pod) bool { return !p.HostNetwork })
}

// serve lets the pods that run listen on the ports that they declare in some revisions, and the hosts on theirs.
func (l *reachedLab) serve(running *schema.Config, revisions ...*schema.Config) {
	var servers []dialerServer
	add := func(place string, address netip.Addr, to api.Dialed) {
		servers = append(servers, dialerServer{serverName(to), place, netip.AddrPortFrom(address, to.Port), to.Protocol == "udp"})
	}

	for _, to := range outsideServers {
		add(lab.ClientName, to.Address, to)
	}
	for _, node := range running.Nodes {
		for _, to := range hostPrograms {
			// The answer of a UDP server on all addresses might have the wrong source.
			if to.Node = node.Meta.Name.Name; to.Protocol == "udp" {
				add(to.Node, node.Addresses[0], to)
				add(to.Node, gatewayOf(to.Node), to)
			} else {
				add(to.Node, netip.IPv4Unspecified(), to)
			}
		}
	}

	for _, c := range revisions {
		for _, p := range isolatedPods(c) {
			if lists.Search(running.Pods, p.Meta.Name) != nil && c.Cluster.Ingress.ClassOf(p) == nil {
				for _, port := range p.Ports {
					add(p.Meta.Name.String(), netip.IPv4Unspecified(), podPort(p, port.Protocol, port.Port))
				}
			}
		}
	}
	l.ask(running, dialerRequest{Servers: servers})
}

// apply gives the nodes a revision, and waits until they and the proxies run it. former is the one that they run now.
func (l *reachedLab) apply(former, next *schema.Config, dir, documents string) *labRevision {
	l.serve(former, former, next) // otherwise a pod with a new port would not be ready for a moment
	l.follow(dir, func([]api.Status) string { return "" })
	l.serve(next, next)

	isSettled := func(all []api.Status) string {
		return cmp.Or(describeWrongReadiness(next, all), describeAnnouncers(all))
	}
	l.follow(dir, isSettled)

	l.marker++
	r := &labRevision{Config: next, dir: writeRevision(l.ts, documents, l.marker), outcomes: map[labConnection]dialOutcome{}}
	r.addresses, r.announcers = map[string]netip.Addr{}, map[netip.Addr]string{}

	for _, status := range l.follow(r.dir, isSettled) {
		for _, p := range lists.Filter(status.Pods, func(p api.Pod) bool { return !p.HostNetwork }) {
			r.addresses[p.Namespace+"/"+p.Name] = p.Addresses[0]
		}
		maps.Copy(r.announcers, announcersOf(status))
	}

	l.await(func() string { return l.describeLateProxy(next) })
	l.ask(next, dialerRequest{Forgets: true})
	return r
}

// await polls until a function has nothing to complain about.
func (l *reachedLab) await(complaint func() string) {
	const pause = 30 * time.Millisecond
	for deadline := time.Now().Add(changeTimeout); ; time.Sleep(pause) {
		switch why := complaint(); {
		case why == "":
			return
		case time.Now().After(deadline):
			l.ts.Fatalf("after %s: %s", changeTimeout, why)
		}
	}
}

// follow publishes a directory, and waits until all nodes have applied it, agree, and meet a condition. It acknowledges
// the revision where it is held back.
func (l *reachedLab) follow(dir string, complaint func([]api.Status) string) (all []api.Status) {
	tree, err := source.Read(dir)
	l.ts.Check(err)
	if current, _ := os.Readlink(l.ts.MkAbs("current")); current != filepath.Base(dir) {
		publishRevision(l.ts, dir)
	}

	l.await(func() (why string) {
		all = nil
		for _, name := range reachedNodes {
			status, err := l.nodes[name].Status(l.t.Context())
			l.ts.Check(err)
			all = append(all, status)

			if status.HeldBack != nil {
				// A status that is a moment old may still have a revision that is acknowledged.
				why = fmt.Sprintf("%s holds back %+v: %v", name, status.HeldBack, l.nodes[name].Ack(l.t.Context(), status.HeldBack.Revision))
			}

			isLate := func(p api.Peer) bool { return p.State != "alive" || p.Digest != tree.Digest }
			if status.AppliedDigest != tree.Digest || !status.InSync || slices.ContainsFunc(status.Peers, isLate) {
				why = cmp.Or(why, fmt.Sprintf("%s does not follow: %s %+v %+v", name, status.Unapplied, status.Peers, status.Problems))
			}
		}
		return cmp.Or(why, progress.Disagreement(all), complaint(all))
	})
	return all
}

// describeWrongReadiness names a pod whose probe has not yet found out whether its port is open, or returns "".
func describeWrongReadiness(c *schema.Config, all []api.Status) string {
	for _, status := range all {
		for _, running := range status.Pods {
			p := lists.Search(c.Pods, schema.Name{Namespace: running.Namespace, Name: running.Name})
			if p == nil || running.Ready != passesProbes(p) {
				return fmt.Sprintf("%s has %+v", status.Node, running)
			}
		}
	}
	return ""
}

func passesProbes(p *schema.Pod) bool {
	return !slices.ContainsFunc(p.Probes, func(probe schema.Probe) bool {
		return !slices.ContainsFunc(p.Ports, func(port schema.ContainerPort) bool {
			return probe.TCP != nil && probe.TCP.Port == port.Port || probe.HTTP != nil && probe.HTTP.Port == port.Port
		})
	})
}

func announcersOf(status api.Status) map[netip.Addr]string {
	out := map[netip.Addr]string{}
	for _, s := range status.ServiceList {
		for _, a := range s.Announced {
			out[a.Address] = a.Node
		}
	}
	return out
}

// describeAnnouncers returns "" if the nodes agree on who announces the load-balancer addresses.
func describeAnnouncers(all []api.Status) string {
	for _, status := range all {
		if first, own := announcersOf(all[0]), announcersOf(status); !maps.Equal(first, own) {
			return fmt.Sprintf("the announcers are %v and %v", first, own)
		}
	}
	return ""
}

// describeLateProxy returns "" if each proxy answers with the newest marker.
func (l *reachedLab) describeLateProxy(c *schema.Config) string {
	var dials []labDial
	for _, proxy := range reachedProxies {
		dials = append(dials, labDial{Place: proxy, To: netip.MustParseAddrPort("127.0.0.1:80"), Host: markerHost})
	}

	for i, o := range l.ask(c, dialerRequest{Dials: dials}).Outcomes {
		if o.Failed || !strings.HasSuffix(o.Servers[0], fmt.Sprint("/", l.marker)) {
			return fmt.Sprintf("%s has %+v, not the marker %d", dials[i].Place, o, l.marker)
		}
	}
	return ""
}
