//go:build linux

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"net"
	"net/netip"
	"os"
	"unsafe"

	"github.com/miekg/dns"
	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/cmd/internal/lab"
	"github.com/poplin-net/poplin/reconciler/linux"
)

// dialerRequest is the work for the program dialer. One byte precedes it, with a network namespace for each of Places.
type dialerRequest struct {
	Places []string
	// Servers replace the former ones, unless the list is empty.
	Servers []dialerServer
	// Lookups are names to resolve on the first node.
	Lookups []string
	// Forgets says that the nodes have new rules, so that conntrack must forget the earlier connections.
	Forgets bool
	Dials   []labDial
}

// dialerReply has the addresses for each lookup, and an outcome for each dial.
type dialerReply struct {
	Addresses [][]netip.Addr
	Outcomes  []dialOutcome
}

// dialerServer answers each request or datagram with its name.
type dialerServer struct {
	Name, Place string
	Address     netip.AddrPort
	UDP         bool
}

// labDial describes the connections of one client to one destination.
type labDial struct {
	Place string
	// Source and Mark choose the address and the router of an outside client.
	Source netip.Addr
	Mark   int
	To     netip.AddrPort
	UDP    bool
	// Endpoints is at least the number of servers among which a node chooses.
	Endpoints int
	// Host and Path make a request to a proxy.
	Host, Path string
	// Unawaited says that the server does not answer the request, as is known from other connections.
	Unawaited bool
}

// dialOutcome sums up some connections.
type dialOutcome struct {
	Servers []string // that have answered
	Failed  bool     // some connection got no such answer
	Tries   int
}

// unnamedServer stands for a proxy or a DNS server.
const unnamedServer = "?"

// dialer is the program that serves and tries all connections of the command reached. Its standard input is a Unix socket.
//
// It tells a drop from a delay without a timeout. The kernel forwards a packet through veth, bridge and VXLAN devices on the
// CPU that has sent it, in a first-in first-out queue, and it answers a SYN there, too. The program stays on one CPU.
// When a datagram of its own has passed that queue often enough, each earlier packet has therefore arrived or been dropped.
func dialer() {
	conn, err := net.FileConn(os.Stdin)
	if err != nil {
		log.Fatal(err)
	}

	d := &dialerState{listeners: map[listenerKey]net.Listener{}, receivers: map[listenerKey]int{}}
	for {
		oob := make([]byte, unix.CmsgSpace(4*250))
		_, n, _, _, err := conn.(*net.UnixConn).ReadMsgUnix(make([]byte, 1), oob)
		if err != nil || n == 0 {
			return // the test has ended
		}

		var request dialerRequest
		var reply dialerReply
		err = errors.Join(json.NewDecoder(conn).Decode(&request), d.setPlaces(oob[:n], &request))
		if err == nil {
			err = linux.OnThread(func() error { return d.handle(request, &reply) })
		}
		if err := errors.Join(err, json.NewEncoder(conn).Encode(reply)); err != nil {
			log.Fatal(err)
		}
	}
}

// dialerState is the state of the program dialer.
type dialerState struct {
	places    map[string]int // descriptors of network namespaces
	listeners map[listenerKey]net.Listener
	receivers map[listenerKey]int // UDP sockets
	loopback  int                 // a UDP socket that is connected to itself
}

// listenerKey has the inode of the namespace, because a pod that moves keeps its name.
type listenerKey struct {
	dialerServer
	inode uint64
}

func (d *dialerState) setPlaces(oob []byte, request *dialerRequest) error {
	for _, fd := range d.places {
		unix.Close(fd)
	}

	messages, err := unix.ParseSocketControlMessage(oob)
	if err != nil {
		return err
	}

	fds, err := unix.ParseUnixRights(&messages[0])
	d.places = map[string]int{}
	for i, fd := range fds {
		d.places[request.Places[i]] = fd
	}
	return err
}

func (d *dialerState) enter(place string) error {
	fd, found := d.places[place]
	if !found {
		return fmt.Errorf("no place %q", place)
	}
	return unix.Setns(fd, unix.CLONE_NEWNET)
}

// handle must run on a thread of its own.
func (d *dialerState) handle(request dialerRequest, reply *dialerReply) (err error) {
	if len(request.Servers) > 0 {
		return d.serve(request.Servers)
	}

	for _, name := range request.Lookups {
		found, err := d.lookUp(name)
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		reply.Addresses = append(reply.Addresses, found)
	}

	if request.Forgets {
		if err := d.forgetConnections(); err != nil {
			return err
		}
	}

	if err := d.openLoopback(); err != nil {
		return err
	}
	defer unix.Close(d.loopback)

	reply.Outcomes, err = d.dialAll(request.Dials)
	return err
}

// serve opens and closes sockets, so that exactly the given servers listen.
func (d *dialerState) serve(servers []dialerServer) error {
	wanted := map[listenerKey]bool{}
	for _, s := range servers {
		var stat unix.Stat_t
		if err := errors.Join(d.enter(s.Place), unix.Fstat(d.places[s.Place], &stat)); err != nil {
			return err
		}

		key := listenerKey{s, stat.Ino}
		wanted[key] = true
		if err := d.listen(key); err != nil {
			return fmt.Errorf("%s: %w", s.Name, err)
		}
	}

	for key, l := range d.listeners {
		if !wanted[key] {
			l.Close()
			delete(d.listeners, key)
		}
	}
	for key, fd := range d.receivers {
		if !wanted[key] {
			unix.Close(fd)
			delete(d.receivers, key)
		}
	}
	return nil
}

func (d *dialerState) listen(key listenerKey) error {
	if d.listeners[key] != nil || d.receivers[key] != 0 {
		return nil
	}

	if key.UDP {
		fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_NONBLOCK, 0)
		d.receivers[key] = fd
		return errors.Join(err, unix.Bind(fd, socketAddress(key.Address)))
	}

	config := net.ListenConfig{KeepAlive: -1}
	config.SetMultipathTCP(false)
	l, err := config.Listen(context.Background(), "tcp4", key.Address.String())
	if err != nil {
		return err
	}

	d.listeners[key] = l
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			go answerWithName(conn, key.Name)
		}
	}()
	return nil
}

// answerWithName has the client close the connection, so that a proxy cannot use it under the rules of the next revision.
// It leaves no socket in TIME_WAIT, which could delay the handshake of a later connection from the same port.
func answerWithName(conn net.Conn, name string) {
	defer conn.Close()
	_ = conn.(*net.TCPConn).SetLinger(0) // it fails only if the client has gone

	request := make([]byte, 1024)
	if _, err := conn.Read(request); err == nil {
		fmt.Fprintf(conn, "HTTP/1.1 200 OK\r\nX-Server: %s\r\nConnection: close\r\nContent-Length: 0\r\n\r\n", name)
		_, _ = conn.Read(request) // it returns when the client closes
	}
}

func socketAddress(a netip.AddrPort) unix.Sockaddr {
	return &unix.SockaddrInet4{Addr: a.Addr().As4(), Port: int(a.Port())}
}

func (d *dialerState) lookUp(name string) (found []netip.Addr, err error) {
	if err := d.enter(reachedNodes[0]); err != nil {
		return nil, err
	}

	client := dns.Client{Net: "tcp", Timeout: minTimeout}
	answer, _, err := client.Exchange(new(dns.Msg).SetQuestion(name, dns.TypeA), reachedResolver.String())
	if err != nil {
		return nil, err
	}

	for _, record := range answer.Answer {
		if a, ok := record.(*dns.A); ok {
			found = append(found, netip.AddrFrom4([4]byte(a.A.To4())))
		}
	}
	return found, nil
}

// openLoopback keeps the thread on its CPU, and opens the socket for awaitKernel.
func (d *dialerState) openLoopback() (err error) {
	var cpu uint32
	if _, _, errno := unix.RawSyscall(unix.SYS_GETCPU, uintptr(unsafe.Pointer(&cpu)), 0, 0); errno != 0 {
		return errno
	}

	var only unix.CPUSet
	only.Set(int(cpu))
	if err := errors.Join(unix.SchedSetaffinity(0, &only), d.enter(lab.ClientName)); err != nil {
		return err
	}

	if d.loopback, err = unix.Socket(unix.AF_INET, unix.SOCK_DGRAM, 0); err != nil {
		return err
	}
	self := socketAddress(netip.MustParseAddrPort("127.0.0.1:7"))
	return errors.Join(unix.Bind(d.loopback, self), unix.Connect(d.loopback, self))
}

// awaitKernel returns when the packets that this thread has sent, and the kernel's answers, have arrived or been dropped.
func (d *dialerState) awaitKernel() error {
	const hops = 100 // the longest path has 8, and two lookups of neighbours may precede each
	datagram := []byte{0}

	for range hops {
		if _, err := unix.Write(d.loopback, datagram); err != nil {
			return err
		}
		if _, err := unix.Read(d.loopback, datagram); err != nil {
			return err
		}
	}
	return nil
}

// answerDatagrams answers what has arrived at the UDP servers.
func (d *dialerState) answerDatagrams() {
	for key, fd := range d.receivers {
		for {
			_, from, err := unix.Recvfrom(fd, make([]byte, 1), 0)
			if err != nil {
				break
			}
			_ = unix.Sendto(fd, []byte("X-Server: "+key.Name), 0, from) // a rule may refuse it, and the client then gets nothing
		}
	}
}
