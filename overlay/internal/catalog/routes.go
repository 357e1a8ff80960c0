package catalog

var routeProblems = []Problem{
	{
		Code: "proxy-down", Level: Critical,
		Meaning: "The [proxy](guides/ingress.md) in a pod of this node has not reported for 12 seconds.",
		Remedy:  "Read the journal of the proxy's unit, and restart it. Or take the proxy's Pod off this node.",
	},
	{
		Code: "proxy-unreachable", Level: Serious, Shared: true,
		Meaning: "A class has routes, but no running host has its proxy, NetworkPolicy lets no visitor reach one, or their Service " +
			"has a wrong `targetPort`.",
		Remedy: "Add the Pod of the proxy or start its host, allow its ports in your NetworkPolicies, or set `targetPort` to 80 " +
			"for HTTP and to 443 for HTTPS.",
	},
	{
		Code: "proxy-lacks-family", Level: Warning,
		Meaning: "The host has a public address, usually of IPv6, at which its proxy [takes no visitors](guides/ingress.md#switch-it-on).",
		Remedy:  "Add ranges of that family to the Cluster, and the address to the Node. Or publish no DNS record for that address.",
	},
	{
		Code: "proxy-resolver-lost", Level: Warning,
		Meaning: "The host's `/etc/resolv.conf` may have been replaced, and the daemon cannot give a proxy the cluster's resolver " +
			"back.",
		Remedy: "Run `systemctl restart 'poplin-ingress@*'`.",
	},
	{
		Code: "certificate-missing", Level: Serious,
		Meaning: "A host name has no certificate and cannot get one, or its certificate has expired.",
		Remedy: "Correct the cause that the problem names. Usually, all addresses of the name must lead to port 80 of the proxies, " +
			"also from outside.",
	},
	{
		Code: "certificate-expiring", Level: Serious, Causes: []string{"clock-differs"},
		Meaning: "A certificate [expires soon](guides/ingress.md#see-what-is-served), or cannot be renewed.",
		Remedy: "Correct the cause that the problem names. If the certificate comes from files, replace them below " +
			"`/etc/poplin/ingress/certificates` on each host.",
	},
	{
		Code: "certificate-unshared", Level: Warning, Causes: []string{"overlay-silent"},
		Meaning: "A proxy cannot [copy certificates](guides/certificates.md) from its peers, so it orders its own.",
		Remedy:  "Allow the TCP port that the problem names between the proxies in your NetworkPolicies, and check that they run.",
	},
	{
		Code: "route-refused", Level: Serious, Shared: true,
		Meaning: "A route [is not served](reference/proxy.md#routes-that-are-not-served).",
		Remedy:  "Correct the document that the problem names.",
	},
	{
		Code: "route-no-endpoints", Level: Serious, Shared: true, Causes: removal,
		Meaning: "The Service of a route has never had an endpoint, or has no ready one for that port.",
		Remedy:  "Start the pods or containers of the Service, or correct its selector or port.",
	},
	{
		Code: "route-unreachable", Level: Serious, Causes: removal,
		Meaning: "A proxy [gets no whole answer](reference/proxy.md#failing-sites) from the endpoints of a route.",
		Remedy: "Check that the application runs and listens on that port, not only on localhost. If a policy denies the proxy, " +
			"`poplin explain packet` names the rule to add.",
	},
	{
		Code: "route-closed", Level: Serious, Causes: removal,
		Meaning: "A proxy answers 503, because the route's [login server fails](reference/proxy.md#login-servers), its file " +
			"of passwords is unusable, its ExternalName has no address, or the proxy is older than the daemon.",
		Remedy: "Repair the login server, the passwords or the external name. If the proxy is older, install the daemon's release, " +
			"and run `systemctl restart 'poplin-ingress@*'`.",
	},
	{
		Code: "route-failing", Level: Serious,
		Meaning: "A route that has worked answers nearly all requests, or those for a whole part of the site, with 5xx.",
		Remedy:  "Read the log of the application, or go back to its last version. Then use the site to end the problem.",
	},
	{
		Code: "route-only-errors", Level: Warning,
		Meaning: "All recent requests for a route have got 5xx, but it has never worked, or only a broken URL was asked for.",
		Remedy:  "Read the log of the application.",
	},
	{
		Code: "route-paths-closed", Level: Serious, Shared: true,
		Meaning: "An open route answers 403 for [paths of its backend](guides/logins.md#protect-a-path-on-all-routes) that another " +
			"route protects with a login or source ranges.",
		Remedy: "Give those paths the same restriction on both routes. To leave them open, add the annotation that the problem names.",
	},
	{
		Code: "route-unprotected", Level: Warning, Shared: true,
		Meaning: "A route reaches a path of a backend without the restriction of another route, and " +
			"[may be meant to](reference/proxy.md#closed-paths).",
		Remedy: "Give that path the same restriction on both routes. If the difference is intended, add the annotation that the " +
			"problem names.",
	},
	{
		Code: "route-login-open", Level: Serious,
		Meaning: "A route answers 503, because its login server [admits an anonymous visitor](guides/logins.md#use-a-login-server).",
		Remedy: "Correct the annotation `auth-url` of the Ingress, or the rules of the login server. If it is intended, add the " +
			"annotation that the problem names.",
	},
	{
		Code: "route-client-hidden", Level: Warning,
		Meaning: "A Service in front of the proxies [hides clients](guides/private-sites.md) from their source ranges.",
		Remedy: "Set `externalTrafficPolicy: Local` in the Service. If the hidden clients are nodes, set " +
			"`trafficDistribution: PreferSameNode`, and run a proxy on those nodes.",
	},
}
