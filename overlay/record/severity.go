package record

// WithSeverity returns p with the severity that is declared for its code. Every problem that a
// node creates goes through it. It leaves Critical as it is if the severity depends on a condition,
// or if the code is unknown, as that of another release may be.
func (p Problem) WithSeverity() Problem {
	switch severities[p.Code] {
	case SeverityCritical:
		p.Critical = true
	case SeverityWarning:
		p.Critical = false
	}

	return p
}

// severityEither marks a code that is critical only under a condition, which docs/problems.md
// describes. Only problems with such a code set Critical themselves.
const severityEither Severity = "either"

// severities declares the code and the severity of each problem. Tests compare it with the source
// and with docs/problems.md.
var severities = map[ProblemCode]Severity{
	// Documents and updates.
	"revision-rejected":     SeverityCritical,
	"revision-held-back":    SeverityCritical,
	"revision-rolled-back":  SeverityCritical,
	"revision-blocked":      SeverityCritical,
	"policy-rolled-back":    SeverityWarning,
	"policies-not-enforced": SeverityWarning,
	"kinds-unknown":         SeverityWarning,
	"list-ignored":          SeverityWarning,
	"documents-not-applied": SeverityWarning,
	"file-ignored":          SeverityWarning,
	"nodes-behind":          SeverityWarning,
	"nodes-unprotected":     SeverityWarning,
	"sync-refused":          SeverityCritical,
	"sync-failed":           severityEither,
	"sync-incomplete":       SeverityWarning,
	"sync-unencrypted":      SeverityWarning,
	"sync-stale":            SeverityCritical,
	"sync-stray-files":      SeverityWarning,
	"documents-unreadable":  severityEither,
	"conflict":              SeverityCritical,
	"apply-failed":          SeverityCritical,
	"update-failed":         SeverityCritical,
	"state-unsaved":         SeverityCritical,
	"state-damaged":         SeverityWarning,
	"daemon-unreachable":    SeverityCritical,

	// Removed nodes and clients.
	"revocation-failed":      SeverityCritical,
	"revocation-unconfirmed": SeverityWarning,

	// The host.
	"range-overlap":         severityEither,
	"address-taken":         severityEither,
	"port-taken":            severityEither,
	"ephemeral-ports":       severityEither,
	"kernel-module-missing": severityEither,
	"routing-rule":          SeverityCritical,
	"firewall-drops":        severityEither,
	"underlay-down":         SeverityCritical,
	"underlay-in-vrf":       severityEither,
	"forwarding-off":        SeverityCritical,
	"ipv6-mtu":              SeverityCritical,
	"neighbour-table-full":  SeverityCritical,
	"conntrack-full":        SeverityCritical,
	"pings-ignored":         SeverityWarning,
	"link-unguarded":        SeverityWarning,
	"node-address-unused":   SeverityWarning,
	"family-missing":        SeverityWarning,
	"no-node-port-address":  SeverityWarning,
	"no-bridge-rules":       SeverityWarning,
	"policy-bypass":         SeverityWarning,
	"host-unreadable":       SeverityWarning,
	"shutting-down":         SeverityWarning,
	"client-route":          SeverityWarning,
	"metrics-not-listening": SeverityWarning,

	// Other nodes.
	"node-unlisted":             SeverityCritical,
	"cut-off":                   SeverityCritical,
	"peer-failed":               SeverityWarning,
	"overlay-silent":            SeverityCritical,
	"mtu-black-hole":            SeverityCritical,
	"peer-off-link":             SeverityCritical,
	"peer-underlay-family":      SeverityCritical,
	"peer-backend-unknown":      SeverityCritical,
	"peer-key-mismatch":         SeverityCritical,
	"peer-unverified":           SeverityCritical,
	"paths-untested":            SeverityCritical,
	"relay-unreachable":         severityEither,
	"node-key-differs":          SeverityCritical,
	"peer-key-duplicate":        SeverityCritical,
	"peer-mac-duplicate":        SeverityCritical,
	"node-name-conflict":        SeverityCritical,
	"node-address-conflict":     SeverityCritical,
	"node-cloned":               SeverityCritical,
	"peer-ipv6-mtu":             SeverityWarning,
	"peer-pods-outside-subnets": SeverityWarning,
	"gossip-not-started":        SeverityCritical,
	"gossip-key-unusable":       SeverityCritical,
	"gossip-key-differs":        SeverityCritical,
	"clock-differs":             SeverityCritical,
	"gossip-source":             SeverityCritical,
	"no-peers-known":            SeverityCritical,
	"gossip-lost":               SeverityWarning,
	"gossip-tcp-only":           SeverityWarning,
	"gossip-refused":            SeverityWarning,
	"gossip-key-readable":       SeverityWarning,
	"gossip-still-encrypted":    SeverityWarning,
	"subnet-lost":               SeverityCritical,
	"subnet-former":             SeverityWarning,
	"claim-without-node":        SeverityWarning,

	// Pods and containers.
	"pod-subnets-full":            SeverityCritical,
	"pod-subnet-missing":          SeverityWarning,
	"pod-subnet-pending":          SeverityWarning,
	"pod-address-outside-subnets": SeverityWarning,
	"policies-too-large":          SeverityCritical,
	"policies-large":              SeverityWarning,
	"policy-denials":              SeverityWarning,
	"policy-connections-kept":     SeverityWarning,
	"pod-unreadable":              SeverityWarning,
	"exec-probes-off":             SeverityWarning,
	"orphan-process":              SeverityWarning,
	"client-address-taken":        SeverityWarning,
	"container-bypasses-policy":   SeverityWarning,
	"client-limited":              SeverityWarning,
	"container-not-joined":        SeverityWarning,
	"container-label":             SeverityWarning,
	"container-dns":               SeverityWarning,
	"container-labels-missing":    SeverityWarning,
	"container-mac-ignored":       SeverityWarning,
	"containers-unreadable":       SeverityWarning,
	"container-hides-service":     SeverityWarning,
	"container-name-shared":       SeverityWarning,
	"container-port-unknown":      SeverityWarning,
	"container-routes":            SeverityWarning,
	"docker-not-answering":        SeverityWarning,
	"docker-rootless":             SeverityWarning,
	"docker-network":              SeverityWarning,
	"host-port-refused":           SeverityWarning,

	// Services and DNS.
	"no-endpoints":                    SeverityWarning,
	"policy-client-hidden":            SeverityWarning,
	"service-too-large":               SeverityWarning,
	"affinity-full":                   SeverityWarning,
	"socket-taken":                    SeverityCritical,
	"address-unannounced":             SeverityWarning,
	"load-balancer-off-link":          SeverityWarning,
	"load-balancer-link-down":         severityEither,
	"load-balancer-no-local-endpoint": SeverityWarning,
	"dns-not-listening":               severityEither,
	"dns-upstream-failed":             SeverityWarning,
	"dns-resolved-failed":             SeverityWarning,
	"dns-no-nameserver":               SeverityWarning,
	"dns-client-ignored":              SeverityWarning,

	// HTTP routes.
	"proxy-down":           SeverityCritical,
	"certificate-missing":  SeverityWarning,
	"certificate-expiring": SeverityWarning,
	"route-refused":        SeverityWarning,
	"route-no-endpoints":   SeverityWarning,
	"route-client-hidden":  SeverityWarning,

	// Notifications.
	"notify-failed": SeverityWarning,
}
