package catalog

var revocationProblems = []Problem{
	{
		Code: "revocation-failed", Level: Critical,
		Meaning: "This host may still admit a [removed node, client or key](guides/remove-node.md): the kernel refuses the change, or " +
			"cannot be read.",
		Remedy: "Remove the cause that the error names, or reboot the host.",
	},
	{
		Code: "revocation-unconfirmed", Level: Serious,
		Meaning: "Another node may still admit a [removed node, client or key](guides/remove-node.md), usually because it lacks the " +
			"commit.",
		Remedy: "Run `poplin status` on that node.",
	},
}

var nodeProblems = []Problem{
	{
		Code: "peer-too-old", Level: Serious, Shared: true,
		Meaning: "A live node runs a release that is too old to [share a cluster](reference/compatibility.md#mixed-releases) with this " +
			"one. It may reject commits, miss a revocation, or hold up a deployment.",
		Remedy: "Push no commit until you have [installed this node's release there](guides/upgrade.md#skip-releases).",
	},
	{
		Code: "node-unlisted", Level: Critical,
		Meaning: "No Node document names this node: it was [removed](guides/remove-node.md), or is not added yet.",
		Remedy: "To add the host, commit the Node document that `poplin enroll` prints, or correct `--node`. To retire it, stop " +
			"its containers and Poplin's units, and run `poplin cleanup`.",
	},
	{
		Code: "cut-off", Level: Summary, Shared: true, Causes: noGossip,
		Meaning: "At least half of the nodes with a subnet do not answer, so the fault may be here.",
		Remedy:  "Check the network of this host first. Then check the other hosts, and run `systemctl status poplin` there.",
	},
	{
		Code: "peer-not-joined", Level: Warning, Shared: true, Causes: noGossip,
		Meaning: "A Node is in the documents, but its host has never been heard of.",
		Remedy:  "Set up the host. If its daemon runs, check the firewalls between the nodes, and run `poplin status` there.",
	},
	{
		Code: "peer-failed", Level: Serious, Shared: true, Causes: noGossip,
		Meaning: "Some nodes do not answer, but fewer than half.",
		Remedy: "Check the host and its network, and run `systemctl status poplin` there. If it is gone for good, " +
			"[remove the node](guides/remove-node.md).",
	},
	{
		Code: "overlay-silent", Level: Critical, Causes: append([]string{"subnet-lost", "node-cloned"}, hostFaults...),
		Meaning: "A live node does not answer through the overlay.",
		Remedy: "Let the overlay's port through the firewalls on and between the nodes, and also the packets of the pod ranges, " +
			"including pings.",
	},
	{
		Code: "mtu-black-hole", Level: Either,
		Meaning: "Large packets to a node are lost without an ICMP error. A warning once the routes " +
			"[fit the line](reference/mesh.md#mtu). Critical if it is too narrow for IPv6.",
		Remedy: "Correct the MTU between the nodes, or lower `spec.overlay.mtu` in the Cluster.",
	},
	{
		Code: "peer-off-link", Level: Critical,
		Meaning: "With the backend `host-gw`, a node is on another link.",
		Remedy:  "Connect the nodes to one link, or use another `spec.overlay.backend` in the Cluster.",
	},
	{
		Code: "peer-underlay-family", Level: Critical,
		Meaning: "A node has no address of the tunnel's family.",
		Remedy: "Give that host an address of the family, or set `spec.overlay.underlayFamily` in the Cluster to a family that all " +
			"nodes have.",
	},
	{
		Code: "peer-backend-unknown", Level: Critical,
		Meaning: "A node has a backend that this release does not know.",
		Remedy:  "Install the same release of Poplin on all nodes.",
	},
	{
		Code: "peer-key-mismatch", Level: Critical,
		Meaning: "A node's WireGuard key differs from its document.",
		Remedy:  "Find out who uses the key. If it is that node, correct `spec.publicKey` of its Node.",
	},
	{
		Code: "paths-untested", Level: Critical,
		Meaning: "The daemon cannot send the pings by which it chooses the paths of a [mesh](guides/mesh.md).",
		Remedy:  "Let the daemon open raw sockets (`CAP_NET_RAW`).",
	},
	{
		Code: "relay-drops", Level: Critical, Causes: hostFaults,
		Meaning: "Relays forward pings to a node, but none of them carries its traffic.",
		Remedy: "Let the tunnel's packets through the firewalls of the relay (forward) and of both hosts (input). Check that the " +
			"peer's daemon runs with the same commit.",
	},
	{
		Code: "path-lossy", Level: Warning,
		Meaning: "The path to a node of a mesh [keeps losing packets](reference/mesh.md#failing-and-lossy-lines), and no relay does " +
			"better.",
		Remedy: "Check the cable or Wi-Fi, the router and the load at both ends.",
	},
	{
		Code: "advertised-port-closed", Level: Warning,
		Meaning: "A node of a mesh answers at the overlay's port, but not at " +
			"[the port in its `advertise`](guides/mesh.md#use-a-host-at-home-as-the-relay).",
		Remedy: "Forward that UDP port on the router to the host, or correct `spec.advertise` of its Node and the files of its " +
			"clients.",
	},
	{
		Code: "relay-unreachable", Level: Either, Causes: hostFaults,
		Meaning: "A relay of the [mesh](guides/mesh.md) does not answer. Critical if a live node has no path, or if this node is no " +
			"relay and reaches none. As a warning, it also names a relay that nobody reaches, or a mesh that needs one.",
		Remedy: "Check that the relay runs at the address of its Node, that its UDP port is open, and that this site lets UDP out. " +
			"If the mesh has no relay, set `relay: true` in a Node that all others reach.",
	},
	{
		Code: "node-key-differs", Level: Critical,
		Meaning: "With [node keys](guides/node-keys.md), [clients](guides/clients.md) or the backend `wireguard`, this host lacks the " +
			"key of its Node document. Or the host has the key of another Node, as a copy of that host does.",
		Remedy: "Commit the key of this host as `spec.publicKey` of its Node, or correct `--node`. A copy of another host needs a " +
			"new key first; the problem names the commands.",
	},
	{
		Code: "peer-unverified", Level: Critical, Causes: []string{"node-unlisted", "node-key-differs", "mtu-black-hole"},
		Meaning: "A live node keeps its last known pods, and its changes are ignored: its answers are lost, or have the seal of " +
			"another key than that of its Node document.",
		Remedy: "Run `poplin status` on both hosts. Commit the key that it names, or check that large packets arrive between them.",
	},
	{
		Code: "peer-key-duplicate", Level: Critical,
		Meaning: "Two nodes have one WireGuard key.",
		Remedy: "On the host that is a copy, stop the daemon, remove `/var/lib/poplin/wireguard.key`, and start it again. If a " +
			"host was renamed, [release its former name](guides/remove-node.md).",
	},
	{
		Code: "peer-mac-duplicate", Level: Critical,
		Meaning: "Two nodes have one MAC address for their VXLAN devices.",
		Remedy:  "Correct `spec.vtepMAC` of one Node, or start one of the daemons with another `--node`.",
	},
	{
		Code: "node-name-conflict", Level: Critical, Causes: []string{"node-cloned"},
		Meaning: "Two nodes have one name.",
		Remedy:  "Give the newer host its own name (hostname or `--node`), and restart its daemon.",
	},
	{
		Code: "node-address-conflict", Level: Critical,
		Meaning: "Two nodes have one underlay address.",
		Remedy: "Give one of the hosts another address, or correct `spec.addresses` of its Node or its `--underlay`. If one of " +
			"them is gone or renamed, [release its name](guides/remove-node.md).",
	},
	{
		Code: "node-cloned", Level: Critical,
		Meaning: "Two nodes have one ID, so one host is a copy of the other.",
		Remedy: "On the copy, run the commands that the problem names. Then give it its own name (hostname or `--node`), and " +
			"restart its daemon.",
	},
	{
		Code: "peer-ipv6-mtu", Level: Warning,
		Meaning: "Another node has the problem `ipv6-mtu`, so its pods have no IPv6.",
		Remedy:  "Run `poplin status` on that node.",
	},
	{
		Code: "peer-pods-outside-subnets", Level: Warning,
		Meaning: "Another node has pods outside of its subnets. They are no endpoints.",
		Remedy:  "Run `poplin status` on that node. If it reports no problem, give it the revision that this node has.",
	},
	{
		Code: "gossip-not-started", Level: Critical,
		Meaning: "Gossip lacks its port or its address.",
		Remedy: "Stop the program that has the port, or set another `spec.gossip.port` in the Cluster. If the address is missing, " +
			"correct `spec.addresses` of the Node, or `--underlay`.",
	},
	{
		Code: "gossip-key-unusable", Level: Critical,
		Meaning: "Gossip lacks its key: the file is missing, or cannot be used.",
		Remedy: "Copy the key from another node, for the owner root and with the mode 600. On the first node of a new cluster, run " +
			"`poplin key new`.",
	},
	{
		Code: "gossip-key-differs", Level: Critical,
		Meaning: "Nodes have different gossip keys.",
		Remedy:  "Copy the key from a node that sees most others to those that do not.",
	},
	{
		Code: "clock-differs", Level: Critical,
		Meaning: "The clocks of two nodes are more than a day apart.",
		Remedy:  "Correct the clock that is wrong, then run `systemctl restart poplin` there.",
	},
	{
		Code: "gossip-source", Level: Critical, Causes: removal,
		Meaning: "Other nodes refuse the address of this one.",
		Remedy:  "Correct `spec.addresses` of this host's Node, or add its address to `spec.gossip.allowedCIDRs` of the Cluster.",
	},
	{
		Code: "no-peers-known", Level: Critical,
		Meaning: "The node knows no other one to join, and has never had a peer or needs a subnet.",
		Remedy: "Start the daemon with `--join ADDRESS` of another node, or add Node documents. Start the first node of a cluster " +
			"with `--bootstrap`.",
	},
	{
		Code: "gossip-lost", Level: Serious, Shared: true, Causes: noGossip,
		Meaning: "A node's pods are reachable, but gossip with it is lost.",
		Remedy:  "Start the daemon there, or let the gossip port (TCP and UDP) through the firewalls.",
	},
	{
		Code: "gossip-tcp-only", Level: Warning, Causes: noUDP,
		Meaning: "Gossip with a node works only over TCP.",
		Remedy:  "Let UDP to the gossip port through the firewalls on and between the nodes.",
	},
	{
		Code: "gossip-indirect", Level: Warning, Causes: noUDP,
		Meaning: "A node answers this one neither over UDP nor over TCP, although gossip finds it alive, usually through other " +
			"nodes.",
		Remedy: "Check the routes and the network between the two nodes, and let the gossip port (TCP and UDP) through their " +
			"firewalls.",
	},
	{
		Code: "gossip-refused", Level: Warning,
		Meaning: "Gossip arrives from an address of no node.",
		Remedy: "If the sender is a node, correct `spec.addresses` of its Node, or add the address to `spec.gossip.allowedCIDRs` " +
			"of the Cluster.",
	},
	{
		Code: "gossip-key-readable", Level: Warning,
		Meaning: "Other users can read the gossip key.",
		Remedy:  "Give the file to root, with the mode 600.",
	},
	{
		Code: "gossip-still-encrypted", Level: Warning,
		Meaning: "The documents disable the encryption of gossip, but the daemon does not allow that.",
		Remedy: "Remove `spec.gossip.encryption` from the Cluster. Or start all daemons with `--unencrypted-gossip`; whoever " +
			"reaches the gossip port can then join the cluster.",
	},
	{
		Code: "subnet-lost", Level: Critical, Causes: removal,
		Meaning: "The node has lost a subnet that its pods use.",
		Remedy: "Remove the pods and containers of that subnet, wait until the problem is gone, and add them again. If the subnet " +
			"is still free, `systemctl restart poplin` claims it again.",
	},
	{
		Code: "subnet-former", Level: Warning,
		Meaning: "Pods still use a subnet outside of the pod ranges.",
		Remedy:  "Remove those pods and containers, and add them again, to give them new addresses.",
	},
	{
		Code: "claim-without-node", Level: Warning, Causes: removal,
		Meaning: "A node without a document claims a subnet.",
		Remedy:  "Commit a Node for it. If it is gone, run `poplin release NODE`.",
	},
}
