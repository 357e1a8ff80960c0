package catalog

var serviceProblems = []Problem{
	{
		Code: "no-endpoints", Level: Serious, Shared: true, Causes: removal,
		Meaning: "A Service has only unready endpoints, has lost all, or keeps losing them within ten seconds.",
		Remedy: "Start or repair its pods or containers, or correct its selector. `poplin explain service NAME` says why each " +
			"endpoint is not used.",
	},
	{
		Code: "endpoint-failed", Level: Serious, Causes: []string{"node-unlisted", "underlay-down"},
		Meaning: "An endpoint of an EndpointSlice fails its [probe](guides/outside-servers.md) on this node.",
		Remedy: "Start or repair the server. If only some nodes report it, check their route and the server's firewall. If the " +
			"server works, correct the `readinessProbe`.",
	},
	{
		Code: "endpoint-isolated", Level: Serious,
		Meaning: "An endpoint of an EndpointSlice is in a pod subnet but is no pod, so " +
			"[policies close it](reference/policies.md#where-kubernetes-leaves-a-choice).",
		Remedy: "Move the server to an address outside of the pod subnets, or correct its address.",
	},
	{
		Code: "policy-client-hidden", Level: Warning,
		Meaning: "An `ipBlock` tests the clients of a Service that " +
			"[replaces their addresses](reference/policies.md#node-ports-and-load-balancers).",
		Remedy: "Set `externalTrafficPolicy: Local` in the Service.",
	},
	{
		Code: "service-too-large", Level: Warning,
		Meaning: "Not all endpoints of a Service get connections.",
		Remedy:  "Split the Service.",
	},
	{
		Code: "affinity-full", Level: Warning,
		Meaning: "Further clients get no session affinity.",
		Remedy: "Reduce `sessionAffinityConfig.clientIP.timeoutSeconds`, or use the annotation " +
			"`poplin/load-balancing: consistent-hash`.",
	},
	{
		Code: "socket-taken", Level: Critical,
		Meaning: "Another program has the port of a health check, or a node port on loopback.",
		Remedy:  "Stop the process that uses the port. `ss -ltnp` shows it.",
	},
	{
		Code: "address-unannounced", Level: Warning, Causes: removal,
		Meaning: "No node can announce a load-balancer address.",
		Remedy:  "Remove `spec.drain` from a Node, or check the nodes with `poplin status peers`.",
	},
	{
		Code: "address-conflict", Level: Serious,
		Meaning: "[Another machine](guides/lan-names.md#if-another-machine-has-an-address) has a load-balancer address, and gets " +
			"some of its clients.",
		Remedy: "Remove the address from the machine with the MAC address in the message, or give the Service another one.",
	},
	{
		Code: "load-balancer-off-link", Level: Warning,
		Meaning: "No link has the network of a load-balancer address, and the Cluster does not list it as [routed](guides/bgp.md).",
		Remedy: "Correct `spec.loadBalancerCIDRs` of the Cluster. With BGP, add the pool to `spec.loadBalancerRoutedCIDRs`. If the " +
			"pool is routed to a link, add a route for it on the host.",
	},
	{
		Code: "device-needs-gossip", Level: Critical,
		Meaning: "With enforced egress policies, `poplin run --once` lets no other node reach a [device](guides/site-networks.md) of " +
			"this one.",
		Remedy: "Run the daemon on all nodes instead of `poplin run --once`.",
	},
	{
		Code: "load-balancer-site-ambiguous", Level: Warning,
		Meaning: "Several sites have the network of a [load-balancer address](guides/site-networks.md#load-balancer-addresses).",
		Remedy: "Name the site in `spec.loadBalancerZones` of the Cluster, and give only the Nodes of that site the label of its " +
			"zone.",
	},
	{
		Code: "bgp-session-down", Level: Either,
		Meaning: "The host has no [BGP session](guides/bgp.md#check-it). A warning if other nodes announce the addresses.",
		Remedy: "Check `birdc show protocols` and the router. To do without the session, take it out of `bird.conf`, and restart " +
			"the daemon.",
	},
	{
		Code: "load-balancer-link-down", Level: Either,
		Meaning: "The link to a pool has no carrier, or does not forward. A warning if other nodes announce the addresses.",
		Remedy:  "Check the cable and the switch of the link, or run `sysctl -w net/ipv4/conf/LINK/forwarding=1`.",
	},
	{
		Code: "load-balancer-no-local-endpoint", Level: Warning,
		Meaning: "The announcing node has no endpoint, and the traffic policy is Local.",
		Remedy:  "Run an endpoint on that node, or use `externalTrafficPolicy: Cluster`.",
	},
	{
		Code: "dns-not-listening", Level: Either,
		Meaning: "The DNS server cannot open its port. A warning until two retries have failed, and for addresses that pods do not " +
			"use.",
		Remedy: "Stop the process that uses the port, or keep it off Poplin's links; `ss -lnptu` shows it. If there is none, check " +
			"that the daemon has `CAP_NET_BIND_SERVICE`.",
	},
	{
		Code: "dns-upstream-failed", Level: Warning,
		Meaning: "An upstream is silent, replies only with errors, or forwards queries back to the node.",
		Remedy: "Correct `spec.dns.upstreams` of the Cluster, or `/etc/resolv.conf` of the node. Check a resolver that runs on the " +
			"node.",
	},
	{
		Code: "dns-resolved-failed", Level: Warning,
		Meaning: "systemd-resolved does not use the cluster's server.",
		Remedy:  "Check that D-Bus runs, and that no other program manages the link.",
	},
	{
		Code: "dns-no-nameserver", Level: Warning,
		Meaning: "The cluster's DNS is off, and pods reach no nameserver of the host.",
		Remedy:  "Set `spec.dns.enabled` of the Cluster to `true`, or set `dnsConfig.nameservers` of the pods.",
	},
	{
		Code: "dns-client-ignored", Level: Warning,
		Meaning: "A client floods the DNS server.",
		Remedy:  "Make the client send fewer queries. `poplin run --dns-rate` limits the queries of each client.",
	},
}
