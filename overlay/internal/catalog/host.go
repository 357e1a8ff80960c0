package catalog

var hostProblems = []Problem{
	{
		Code: "range-overlap", Level: Either,
		Meaning: "The pod or service range overlaps a network, gateway or nameserver of the host. A warning in " +
			"[some cases](reference/hosts.md#networks-of-the-host).",
		Remedy: "Choose other `spec.podCIDRs` or `spec.serviceCIDRs` in the Cluster, or renumber the other network.",
	},
	{
		Code: "address-taken", Level: Either,
		Meaning: "A Service or the cluster's DNS has an address of the host, its gateway or its nameserver. A warning if it takes " +
			"only single ports.",
		Remedy: "Give the Service another address, or choose other `spec.dns.addresses` in the Cluster.",
	},
	{
		Code: "port-taken", Level: Either,
		Meaning: "A Service or a host port has the port of the host's SSH server. A warning if it has the port of another program.",
		Remedy:  "Choose another port in the documents, or stop or move the program. `ss -lntup` and `docker ps` show it.",
	},
	{
		Code: "ephemeral-ports", Level: Either,
		Meaning: "The node ports leave the host fewer than 1,024 source ports. A warning if they take at most half of " +
			"`ip_local_port_range`.",
		Remedy: "Narrow `spec.nodePortRange` of the Cluster, or widen `net.ipv4.ip_local_port_range`.",
	},
	{
		Code: "kernel-module-missing", Level: Either,
		Meaning: "The kernel lacks [a module](reference/hosts.md#kernel-modules) that the documents need. A warning if traffic works " +
			"without it.",
		Remedy: "Load it with `modprobe`. If it is not found, install the extra modules of the kernel, or reboot after an upgrade " +
			"of the kernel.",
	},
	{
		Code: "routing-rule", Level: Critical,
		Meaning: "A routing rule, often of a VPN, sends packets for pods or for the [mesh](reference/mesh.md#hosts-with-a-vpn) to " +
			"another table.",
		Remedy: "Run the commands that the problem names, and add their rules to the network configuration of the host.",
	},
	{
		Code: "client-route", Level: Warning,
		Meaning: "A routing rule misroutes the requests of outside clients, or the replies to them. See " +
			"[several links](reference/services.md#hosts-with-several-links). Or [a VPN](reference/mesh.md#hosts-with-a-vpn) takes " +
			"the replies of a relay.",
		Remedy: "Run the commands that the problem names, and add their settings to the network configuration of the host.",
	},
	{
		Code: "metrics-not-listening", Level: Warning,
		Meaning: "The [metrics port](guides/monitoring.md#the-metrics-port) cannot be opened, usually because another program has it.",
		Remedy:  "Stop the program that has the port, or change `spec.metrics.port` in the Cluster or `--metrics-address`.",
	},
	{
		Code: "firewall-failed", Level: Critical,
		Meaning: "The daemon cannot load [the firewall](guides/firewall.md), so ports are open or closed against the documents.",
		Remedy:  "Correct the error that the problem names, often a missing kernel module.",
	},
	{
		Code: "firewall-incomplete", Level: Serious,
		Meaning: "The daemon cannot load an audit, read the host, save the firewall for the next boot, or check the connections " +
			"that began without it.",
		Remedy: "Correct the error that the problem names.",
	},
	{
		Code: "firewall-switched-off", Level: Serious,
		Meaning: "A file on the host [switches its firewall off](guides/firewall.md#if-you-are-locked-out).",
		Remedy:  "Correct `spec.firewall`, and then remove the file that the problem names.",
	},
	{
		Code: "firewall-reopened", Level: Serious,
		Meaning: "A change that closed ports has failed its probation, so the rollback has opened them again.",
		Remedy:  "Correct the change, or commit the change of `spec.firewall` without the rest.",
	},
	{
		Code: "firewall-drops", Level: Either,
		Meaning: "A chain of another program drops packets that the node needs. A warning if it only drops pings of the pod " +
			"ranges, keeps pods from other networks, or closes the second address family of a relay.",
		Remedy: "Let the packets through [that firewall](guides/other-firewalls.md).",
	},
	{
		Code: "shutting-down", Level: Warning,
		Meaning: "The host [hands its traffic over](guides/maintenance.md) before a shutdown.",
		Remedy:  "None is needed. If the host stays up, run `poplin leave --undo`.",
	},
	{
		Code: "underlay-down", Level: Critical,
		Meaning: "The link with the node's address is down.",
		Remedy:  "Run `ip link set LINK up`, or check the cable or VPN of the link.",
	},
	{
		Code: "forwarding-off", Level: Critical,
		Meaning: "The link with the node's address does not forward IPv4.",
		Remedy:  "Run `sysctl -w net/ipv4/conf/LINK/forwarding=1`, and correct the program that switched it off.",
	},
	{
		Code: "underlay-in-vrf", Level: Either,
		Meaning: "A link with an address of the node is in a VRF. A warning in a cluster of one node, if the address is not the " +
			"node's first, or with `udp_l3mdev_accept`.",
		Remedy: "Take the link out of the VRF, or give the Node an address of a link outside of it.",
	},
	{
		Code: "ipv6-mtu", Level: Critical,
		Meaning: "The MTU is too small for IPv6; IPv4 works.",
		Remedy:  "Raise the MTU of the link, and `spec.mtu` of the Node if it is set. Or remove the IPv6 ranges from the Cluster.",
	},
	{
		Code: "neighbour-table-full", Level: Critical,
		Meaning: "The [neighbour table](reference/daemon.md#what-poplin-changes-on-a-host) is full.",
		Remedy:  "Raise `net.ipv4.neigh.default.gc_thresh3`, or its counterpart for IPv6, outside of any container.",
	},
	{
		Code: "conntrack-full", Level: Critical,
		Meaning: "The connection tracking table is full.",
		Remedy:  "Raise `net.netfilter.nf_conntrack_max`.",
	},
	{
		Code: "pings-ignored", Level: Warning,
		Meaning: "This host ignores pings, or a peer answers TCP but no pings. The MTU of the path is then not tested.",
		Remedy: "Set `net.ipv4.icmp_echo_ignore_all=0`, and let pings from the pod ranges through the firewalls on and between the " +
			"nodes.",
	},
	{
		Code: "bridge-routed", Level: Warning,
		Meaning: "In the last hour, hosts on a [guarded bridge](reference/security.md#guarded-links) have used the node as a router.",
		Remedy: "If that is intended, list them in `spec.clientCIDRs`, or enable forwarding in `/etc/sysctl.d`. Both also open the " +
			"networks of Docker and podman to them. Otherwise drop their packets in a forward chain of your own.",
	},
	{
		Code: "node-address-unused", Level: Warning,
		Meaning: "An address of the Node document is not an underlay address. In a mesh: a relay lacks an address at which the " +
			"others call it.",
		Remedy: "Correct `spec.addresses` of the Node, or add the address to the host. An address of NAT belongs in " +
			"`spec.advertise`.",
	},
	{
		Code: "underlay-missing", Level: Warning,
		Meaning: "A host of a [mesh](reference/mesh.md#when-addresses-change) has no address that it may use for node ports.",
		Remedy: "Check the cable or Wi-Fi of the host, and its DHCP client. If it has moved to another network, correct " +
			"`--underlay` or `spec.addresses` of its Node.",
	},
	{
		Code: "node-name-unresolved", Level: Warning,
		Meaning: "The [DNS name of a peer](guides/mesh.md#use-a-host-at-home-as-the-relay) does not resolve.",
		Remedy:  "Check the DNS record, `/etc/resolv.conf` of this host, and `spec.advertise` of the peer's Node.",
	},
	{
		Code: "family-missing", Level: Warning,
		Meaning: "The host lacks the [address family](guides/dual-stack.md) of the pods, of a node port or of a load-balancer range, or " +
			"has IPv6 disabled.",
		Remedy: "Enable that family on the host and give it an address, or use only the other family in the documents.",
	},
	{
		Code: "no-node-port-address", Level: Warning,
		Meaning: "`nodePortAddresses` selects no address of the host.",
		Remedy:  "Add `primary` or a network of this host to `spec.nodePortAddresses` of the Cluster.",
	},
	{
		Code: "no-bridge-rules", Level: Warning,
		Meaning: "The kernel lacks nftables for bridges, so a pod can forge its source address.",
		Remedy:  "Use a kernel with `CONFIG_NF_TABLES_BRIDGE`.",
	},
	{
		Code: "policy-bypass", Level: Critical,
		Meaning: "The kernel lacks nftables for bridges, so pods can bypass policies.",
		Remedy:  "Use a kernel with `CONFIG_NF_TABLES_BRIDGE`.",
	},
	{
		Code: "host-unreadable", Level: Warning,
		Meaning: "The check of the host is incomplete.",
		Remedy:  "Let the daemon use netlink sockets of the families `route` and `sock_diag`.",
	},
}
