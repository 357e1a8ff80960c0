package catalog

var podProblems = []Problem{
	{
		Code: "pod-subnets-full", Level: Critical,
		Meaning: "No address is free for a pod.",
		Remedy:  "Pin another Subnet to the node, remove other pods, or move the pod to another node.",
	},
	{
		Code: "pod-subnet-missing", Level: Warning,
		Meaning: "The node does not have the Subnet that a pod asks for.",
		Remedy:  "Pin that Subnet to the node, or set another one in the pod's annotation `poplin/subnet`.",
	},
	{
		Code: "pod-subnet-pending", Level: Warning,
		Meaning: "A pod has no address, because its node has no subnet in the current pod ranges yet.",
		Remedy:  "Wait until `poplin status` shows a subnet.",
	},
	{
		Code: "pod-address-outside-subnets", Level: Warning,
		Meaning: "The address of a pod is in no subnet of its node.",
		Remedy:  "Correct the pod's annotation `poplin/ip`, or pin the Subnet to the node.",
	},
	{
		Code: "policies-too-large", Level: Critical,
		Meaning: "Policies exceed the node's [limits](reference/policies.md#limits), so isolated pods are allowed nothing.",
		Remedy:  "Select fewer pods with policies that have many peers. Or give the peers one label, and use a wider `ipBlock`.",
	},
	{
		Code: "policies-large", Level: Warning,
		Meaning: "Policies are so large that a change takes seconds.",
		Remedy:  "Select fewer pods with policies that have many peers. Or give the peers one label, and use a wider `ipBlock`.",
	},
	{
		Code: "policy-denials", Level: Serious,
		Meaning: "Policies have [kept denying a pod](reference/policies.md#alerts) for `spec.alerts.deniedFor`.",
		Remedy:  "Allow the connections, or stop the client. `poplin explain packet` names the rule to add.",
	},
	{
		Code: "policy-connections-kept", Level: Warning,
		Meaning: "The node cannot delete the tracked connections of [pods that have ended](reference/security.md#network-policies), " +
			"or those that began [without its rules](reference/services.md#when-the-rules-were-missing).",
		Remedy: "Check that the kernel has the module `nf_conntrack_netlink`.",
	},
	{
		Code: "tables-saved", Level: Warning,
		Meaning: "The configuration of nftables has a copy of Poplin's tables. So that it still loads, the daemon does not " +
			"[protect the policies](reference/policies.md#reloads-of-nftables) from a flush.",
		Remedy: "Remove the tables named `poplin` from the file.",
	},
	{
		Code: "pod-unreadable", Level: Warning,
		Meaning: "A pod changes its network all the time.",
		Remedy:  "Stop the process in the pod that changes its network, and run `ip -n NAMESPACE address flush dev eth0`.",
	},
	{
		Code: "exec-probes-off", Level: Warning,
		Meaning: "A pod has an exec probe, which this node does not run.",
		Remedy: "Use another kind of probe. Or start the daemon with `--exec-probes`; whoever writes the documents can then run " +
			"commands on this node.",
	},
	{
		Code: "orphan-process", Level: Warning,
		Meaning: "A process runs in a removed pod.",
		Remedy:  "Stop the process.",
	},
	{
		Code: "unit-waiting", Level: Warning,
		Meaning: "A systemd unit is stopped, because [its pod](reference/units.md) is not on the node.",
		Remedy:  "Correct the Pod, and the unit starts by itself. If the unit is no longer needed, run `systemctl disable --now UNIT`.",
	},
	{
		Code: "units-unfollowed", Level: Serious,
		Meaning: "The daemon cannot stop or start the units of a pod, or restore their `resolv.conf`.",
		Remedy:  "Correct the cause that the problem names, such as a masked unit.",
	},
	{
		Code: "client-address-taken", Level: Warning,
		Meaning: "A new [client](guides/clients.md) cannot connect, because a running pod has its address.",
		Remedy:  "Give the client a free address, both in its annotation `poplin/ip` and in the line `Address` of its file.",
	},
	{
		Code: "container-bypasses-policy", Level: Serious,
		Meaning: "A policy limits the egress of a container, but [another of its networks](reference/containers.md#several-networks) " +
			"leads to other machines, and Poplin cannot route around it.",
		Remedy: "Take the container off that network, or create it as a bridge with `--internal` (`internal: true` in compose).",
	},
	{
		Code: "client-limited", Level: Warning,
		Meaning: "A pod has filled the connection tracking table.",
		Remedy: "`conntrack -L -s ADDRESS` lists the connections of the pod. If it needs them, raise " +
			"`net.netfilter.nf_conntrack_max`.",
	},
	{
		Code: "container-not-joined", Level: Warning, Causes: removal,
		Meaning: "A container did not become a pod.",
		Remedy: "Correct the cause that the problem names. The container needs Poplin's network, its engine in `spec.runtimePods`, " +
			"a valid namespace, and a name that no Pod document has.",
	},
	{
		Code: "container-label", Level: Warning,
		Meaning: "A label of a container has no effect.",
		Remedy:  "Correct or remove the label.",
	},
	{
		Code: "container-not-listening", Level: Warning,
		Meaning: "A container passes its health check, but listens only on loopback, or on no port of its Services.",
		Remedy:  "Correct the address on which the server listens, or the `targetPort` or selector of the Service.",
	},
	{
		Code: "container-dns", Level: Warning,
		Meaning: "A container of Docker lacks [the cluster's DNS address](guides/containers.md#resolve-the-names-of-services).",
		Remedy:  "Start it with `--dns ADDRESS`, or with `dns: ADDRESS` in compose.",
	},
	{
		Code: "container-labels-missing", Level: Warning,
		Meaning: "The daemon has not received podman's [labels of a container](reference/containers.md#podman-and-cni), so it is not " +
			"ready.",
		Remedy: "Run `podman restart CONTAINER`. A systemd unit that starts the container must not kill its other processes.",
	},
	{
		Code: "container-mac-ignored", Level: Warning,
		Meaning: "A container did not get the MAC address that it asked for.",
		Remedy: "Start it without a MAC address. The MAC address follows from the IP address, so a fixed IP address keeps it the " +
			"same.",
	},
	{
		Code: "containers-unreadable", Level: Warning,
		Meaning: "The daemon cannot tell which containers of podman or CNI have ended.",
		Remedy:  "Make the path in the error readable for the daemon, or remove the container with its engine.",
	},
	{
		Code: "container-hides-service", Level: Warning,
		Meaning: "Docker answers the name of a Service with [a container that has this name or " +
			"alias](guides/containers.md#resolve-the-names-of-services).",
		Remedy: "Rename the container, or change its hostname, alias or compose service.",
	},
	{
		Code: "container-name-shared", Level: Warning,
		Meaning: "Containers of different compose projects or namespaces answer to one name.",
		Remedy: "Rename one of them. Or use `network_mode` instead of `networks`, and give each project a namespace with its own " +
			"Services.",
	},
	{
		Code: "container-port-unknown", Level: Warning,
		Meaning: "A container of Docker has no network, because [policies](reference/containers.md#network-policies) need to know its " +
			"port on the bridge, and the daemon has not found it.",
		Remedy: "Run `docker restart CONTAINER`.",
	},
	{
		Code: "container-routes", Level: Warning,
		Meaning: "A container with [several networks](reference/containers.md#several-networks) did not get its routes to pods and " +
			"Services.",
		Remedy: "Restart the container, or connect it only to Poplin's network.",
	},
	{
		Code: "docker-not-answering", Level: Warning,
		Meaning: "Docker fails, takes over 10 seconds, or is stopped while containers run.",
		Remedy:  "Check Docker with `docker ps` and `journalctl -u docker`. Start or restart it if necessary.",
	},
	{
		Code: "docker-network", Level: Warning,
		Meaning: "Docker's network is not as desired.",
		Remedy: "Do what the problem says. Before Poplin can recreate the network, you must " +
			"[disconnect its containers](guides/containers.md#create-dockers-network-again), on one host at a time.",
	},
	{
		Code: "docker-rules-lost", Level: Critical,
		Meaning: "The running Docker [lacks firewall rules](guides/other-firewalls.md#restore-lost-rules) that it has had.",
		Remedy:  "Run `systemctl restart docker`. That stops the containers, unless `live-restore` is on.",
	},
	{
		Code: "docker-rootless", Level: Warning,
		Meaning: "The host has only [rootless Docker](guides/containers.md).",
		Remedy:  "Run the containers with the system's Docker: `systemctl enable --now docker`.",
	},
	{
		Code: "host-port-refused", Level: Warning,
		Meaning: "A host port is taken, or the host lacks its address.",
		Remedy:  "Change `hostPort` or `hostIP` of the pod, or publish another port or address for the container.",
	},
}
