// Package ruleset defines Poplin's nftables tables as plain values: the constant
// skeleton of sets, chains and rules, the chains that select endpoints, and the
// encoding of set elements. It also traces packets through these rules and those
// of other programs. Package nft sends the tables to the kernel.
//
// # Packet path
//
// The first packet of a connection (nat chains see no other) enters the chain
// frontends from prerouting, or from output if this host sends it. The map
// services returns the frontend's number of slots, and the map picks returns the
// chain for that number. That chain selects a random slot and looks up its
// endpoint. If a commit removes the slot between the two lookups, the next rule
// tries slot 0, and the last rule drops the packet.
//
// Node ports are frontends on the wildcard address, 0.0.0.0 or ::. They match
// packets whose destination is in node-port-addresses, local and not loopback.
// Their chains clear all bits of the destination before they look it up.
//
// The map services holds a number instead of a verdict because verdicts are slow
// to update: for each endpoint that is added or removed, the kernel walks all
// verdict maps of the table from every base chain that reaches them
// (nft_table_validate, Linux 6.18). That takes 2 ms with 10,000 frontends and
// 10 ms with 45,000. Only frontends that need another chain have a verdict, in
// special-services. The packet's priority carries the number from one lookup to
// the next, since nft aborts when it lists a rule that uses one map's value as
// another map's key. This overwrites a priority that an application or another
// agent set on the packet; the chain then resets it to none. (The kernel sets
// the priority of forwarded IPv4 packets later, from their type of service.)
//
// Frontends with externalTrafficPolicy Local go to the chain external first. It
// separates external clients from pods and this host, and has a map for each.
// The slots of this node's endpoints are numbered from 65536. Other frontends
// skip this chain. If a policy leaves no endpoint, the packet is dropped instead of
// rejected, because other nodes have endpoints.
//
// Frontends with source ranges pass a sources chain before the chain external. Each such
// service has its own chains and its own set of ranges, which the kernel keeps in a tree.
// A shared set would need a key of several parts. The kernel then takes quadratic time to
// load the ranges, and linear time to look a client up (nft_set_pipapo).
//
// An endpoint with a higher weight has more slots. If the client's address
// selects the endpoint, the chain uses its hash instead of a random slot.
//
// A UDP flow has no end, so package nft deletes its conntrack entry when its endpoint
// leaves the maps. An endpoint that still serves but gets no new flows is therefore in the
// map standby, which no rule uses. Being in the kernel, the map also tells a restarted
// daemon which flows to move.
//
// Session affinity is stored in the set affinity, which packets fill. Its key is
// the number of the service port, the client and the endpoint's id, which stays the
// same for as long as the endpoint exists. All frontends of a service port share the
// number and the ids, and thus the entries. A sticky chain looks the number up in
// affinity-ports, and tries each id that its frontend has (chain
// recall). If none matches, it selects a random slot and goes to the chain that
// stores the slot's endpoint for the client (chain stick). The cost grows with
// the port's endpoints; frontends without affinity pay nothing. When an endpoint
// has left all frontends, its affinity entries are deleted after the commit, before
// the id is reused. Recreating the table deletes all entries. While a node may only be paused,
// the ids of its endpoints are in the map standby: their entries stay, but have no effect.
//
// Packets to a service range that match no frontend are rejected, so that
// clients fail at once.
//
// The first rule of prerouting drops new connections of pods that have filled the
// conntrack table. Their set is empty otherwise.
//
// # Masquerading
//
// A connection keeps its client's address if replies return through this node
// anyway. Postrouting masquerades these connections, in this order:
//
//   - a pod, or another endpoint in this node's subnets, that reaches itself
//     through a service (hairpin): it would drop packets from its own address;
//   - connections to a cluster IP from outside this node's pod subnets to an
//     endpoint on another node, which would reply to the client directly;
//   - the same for node ports, load-balancer addresses and external IPs. With
//     externalTrafficPolicy Local this applies to pods and this host only,
//     since a local endpoint may have an address outside this node's subnets;
//   - pods that connect to destinations outside the pod ranges, with or without
//     a service.
//
// The second and third rule test for this node's subnets, not for all pod
// ranges: if a remote pod used this node's port with its own address, a third
// node would reply to it. Connections of this host to a cluster IP have the
// source address of the route to the service range, usually one of the node's
// subnet. Connections between pods without a service match no rule, for any
// excluded prefixes.
//
// If the endpoint is a pod, the second and third rule translate the source to the
// address in pod-source instead of masquerading it. The kernel drops masqueraded
// connections when their route changes to another link (nf_nat_oif_changed), as
// it does when the overlay's backend changes.
//
// The second and third rule match the original destination in conntrack instead
// of a packet mark. Marks collide with those of other agents, and connections
// that another program translated must stay unchanged.
//
// If this host sends a datagram that is rejected, the call fails with EPERM, as
// always when the output hook drops. The next call returns the ICMP error.
//
// # Chains of links
//
// Some links have base chains of their own. They are objects and not part of the
// skeleton, so that hosts without such links do not pay for them.
//
// Peers accept only sources from this node's subnets in a tunnel, and also its underlay
// address on a direct route. If a program binds to another address of the host, the
// chain host-source translates that to the address in pod-source. The chain client-source
// does so for outside clients. That also brings the replies back through this node.
//
// Without br_netfilter, a reply between two ports of a bridge is not translated back. The
// ports of Poplin's bridges are isolated then, so that the host routes all packets. Those of
// Docker's bridge are not: the chain same-bridge masquerades such connections instead.
//
// With br_netfilter, a bridge runs the prerouting hook itself. If the destination has
// changed and its route uses the same bridge, the frame is bridged instead of routed
// (br_nf_pre_routing_finish), and a bridge drops frames to the port that they came
// from. Hairpin mode would also reflect broadcasts to the switch, and disabling
// br_netfilter would disable the firewalls of guests. Instead the chain hide-dnat, last
// in the hook, writes the old destination back, so the bridge passes the packet to the
// host. The host runs the hook again, until br_netfilter ends it at the lowest priority
// (ip_sabotage_in). The chain restore-dnat has the same priority and runs first, because
// it is created after the module was loaded (nf_hook_entries_grow). It writes the
// translated destination again, and the packet is routed like any other.
//
// The ports of pods have hairpin mode, but not those that other programs add to Poplin's
// bridges. While an endpoint may be behind such a port, hide-hairpin and restore-hairpin do
// the same for its connections to itself.
//
// The chain routed cannot guard an uplink that is a bridge: with br_netfilter, it would drop the
// packets of guests. The chain guard-bridge takes its place in the forward hook. It closes only
// the networks of container engines, because such hosts often route on purpose.
//
// A node that takes a load-balancer address over does not know its open connections, and their
// segments would be answered with resets. While a peer may only be paused, the chain await-paused
// drops such segments. Clients repeat them until the address has returned, or the chain is gone.
//
// # Spoofed packets
//
// Two chains drop spoofed packets before conntrack stores their connections, so
// that a flood of them does not fill its table.
//
// Tunnels without encryption keys (udp, vxlan) accept packets from peers only.
// The chain filter-input drops all others to the tunnel's port. It is on the input
// hook, because masquerading may select this port as the source of a connection:
// the replies, which prerouting translates back, must pass.
// The kernel has one socket for all VXLAN devices on a port. If another agent
// uses the same port for hosts that are not peers, its packets are dropped, too:
// give one of the two another port.
//
// The chain guard checks sources by link. Packets from a VXLAN link must have a
// source in a peer's subnet (guard-tunnel). On the underlay link this applies to
// sources in the pod ranges
// (guard-direct); if peers send through tunnels only, such packets are always
// dropped (guard-pods). This node's own subnets are not peer subnets. The set
// does not record which peer owns a subnet, since the outer source is already
// known to be a peer. Only the udp tunnel (in its process) and WireGuard (by its
// keys) check the source against the sending peer's own subnets. The backend
// none checks nothing: see reconciler/compile.
//
// The sets unknown-peers and foreign-sources count dropped packets by port and
// by link, because each is looked up last in a rule that drops. Forwarding 64
// bytes takes at most 4 % longer if the link is not guarded, and 29 % longer from
// a pod of one of 1,000 peers (BenchmarkGuard).
//
// # Pods' own addresses
//
// The table of the family bridge holds each pod to its MAC and IP addresses. Its
// chain ports sees every frame from a bridge port before the kernel learns the
// source, and before br_netfilter passes it to the other tables. Most frames of a
// pod match the first lookup. The rest are ARP and neighbour discovery, in which
// a pod may claim only its own addresses, and spoofed frames. The set spoofed
// counts those by link. Frames with VLAN tags and other protocols than IP are
// dropped, too. Ports of other programs, even of the same bridge, cost no lookup.
// A packet of 64 bytes between two pods of a node takes 3 to 5 % longer
// (BenchmarkBridge).
//
// Neighbour discovery is never fragmented (RFC 6980), but not every receiver ignores
// it in fragments. The rules accept only fragments that cannot contain it.
//
// # Network policies
//
// While a policy isolates a direction, the base chains policy-forward and policy-input check
// the packets that belong to no established connection, after destination NAT and before
// masquerading. Those from this node's subnets pass egress-policy, those to them ingress-policy.
// The host's own packets pass neither, so a node always reaches its pods.
//
// The rules are constant. Each looks up a list of ports by the address of the local pod and,
// in some, by the identity or the address of the peer. A connection that no list allows is
// recorded, and dropped unless the mode is audit. So an unknown local address is closed.
// Package reconciler/policy fills the maps.
//
// The packet's priority carries the numbers from one lookup to the next, as for services. The
// kernel only compares their bytes, so they are never converted. nft therefore lists an identity
// with its bytes reversed where it is a part of a key.
//
// The kernel picks a TCP connection up in the middle if it has no entry for it: after the rules were
// missing, or after package nft has deleted the entry. If the server sends first, it counts as the
// client. The chains ingress-replies, egress-replies and host-replies therefore check such a segment in reverse, too.
// A datagram does not show that it is a reply. So package nft pins the entry of a denied flow instead of deleting it, and
// the chain pinned-flows checks all its packets.
//
// # Ways around policies
//
// Those checks go by addresses, and see only what passes the hooks of ip and ip6. More base chains
// close the other ways while a policy isolates pods. Only published-ports exists in the mode audit.
//
// In the family bridge, to-isolated lets neighbours send an isolated pod nothing but ARP, neighbour
// discovery and packets to its own address. The chain from-isolated, which is part of the skeleton,
// drops its link-local packets.
//
// Docker names its ports like those of its other networks, and some kernels lack meta ibrname. So
// the set docker-ports lists the known ones, and the chain docker-ports treats them like those of
// pods. All other ports of all bridges are unknown: docker-sources and docker-destinations refuse
// them Docker's subnet, and docker-neighbours any frame to or from a known port. The tables ip and ip6
// see the bridge but not the port. There docker-bridge drops the sources that do not belong on that
// bridge, and pod-sources the addresses of pods on other bridges. Without br_netfilter, docker-routed
// forces the packets between known ports through the host.
//
// Docker's proxy connects to a container as the node, which no policy restricts. The chain
// published-ports therefore translates those ports first, on all addresses of the host, and
// proxied-ports refuses what it cannot translate. The host's own connections pass neither.
//
// # Counters
//
// Each frontend has two elements with counters. The one in the set connections
// is looked up at the start of chains that select endpoints. Since nat chains see
// only the first packet, it counts connections that got an endpoint. The one in
// the set traffic is looked up for all packets of translated connections, by
// original destination and in both directions. Each packet passes one of
// forward, input and output; packets from this host to itself count in output.
// The maps that select chains have no counters, since changing a value would
// reset them. The elements exist as long as the frontend is desired, with or
// without endpoints. Recreating the table resets them.
//
// The chains that count run after other filters, so that packets dropped there do not
// count. Packets without a service cost one conntrack status check. Packets with one
// cost 0.2 to 0.3 µs, for any number of services (Linux 6.18; forwarding 64 bytes
// between three veth pairs takes 2.1 µs). Bulk transfers use large segments and are
// not measurably slower.
//
// Counters are read on demand, without the lock of the reconciliation rounds.
// Observed state does not contain them, so that they never count as drift.
//
// # Tracing
//
// Table.Trace evaluates the expressions that are sent to the kernel for the
// first packet of a connection. It tries every random number, with its
// probability. An expression that it does not know is an error, never a guess.
// Trace is pure: the caller provides routing as a function, and reads session
// affinity beforehand (ReadAffinityKeys). A test compares it with the kernel for every
// pair of client and frontend. Unless Packet.Link is set, a packet arrives on
// the link that leads to its source. Trace covers neither reverse-path filters
// nor other hosts.
//
// # Other programs' filters
//
// Firewalls and container engines have their own base chains, and each of them
// can drop a packet that all others accept. Filters.Drops evaluates those on the
// hooks input and forward, and on prerouting before conntrack (the table raw of
// iptables). If a rule depends on something unknown, such as a
// mark, a rate or a match that only iptables has, both branches are followed,
// and the packet is certainly dropped only if all branches drop it. Sets are not
// read in full; the kernel looks up single elements. Tables of the family bridge
// and those of iptables-legacy are ignored.
//
// # Compatibility with nft
//
// nft 1.0.6 must be able to list the tables (testdata holds its output). A form
// that it does not know makes it abort, for every table of the host. Therefore
// the original destination is loaded by the family-specific keys, and slots have
// the type mark. nft prints marks next to numgen but cannot parse them, so a
// listing cannot be loaded with nft -f.
package ruleset
