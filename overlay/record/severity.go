package record

import (
	"maps"
	"slices"
)

// WithSeverity returns p with the severity that is declared for its code. The code that collects
// problems calls it for each. It leaves Critical as it is if the severity depends on a condition,
// or if the code is unknown, as that of another release may be.
func (p Problem) WithSeverity() Problem {
	if row, isDeclared := table[p.Code]; isDeclared && row.level != either {
		p.Critical = row.level == critical || row.level == summary
	}
	return p
}

// IsAlert reports whether a person must act on the problem.
func (p Problem) IsAlert() bool {
	level := table[p.Code].level
	return level == serious || (p.Critical && level != summary)
}

// IsShared reports whether each node finds such problems by itself. It learns the others from the node that has them.
func (c ProblemCode) IsShared() bool { return table[c].shared }

// Explains reports whether problems with the code effect follow from p, so that their remedies would mislead.
func (p Problem) Explains(effect ProblemCode) bool {
	return p.Critical && slices.Contains(table[effect].causes, p.Code)
}

// ProblemCodes returns all codes of this release, sorted.
func ProblemCodes() []ProblemCode { return slices.Sorted(maps.Keys(table)) }

// level is the severity of a code, and whether it alerts.
type level int

const (
	warning  level = iota
	serious        // a warning that is an alert
	critical       // always an alert
	either         // the producer sets Critical, under a condition that docs/problems.md describes
	summary        // critical, but no alert, because it sums up alerts
)

// The causes that several rows have, or that do not fit into one.
var (
	removal    = []ProblemCode{"node-unlisted"}
	noGossip   = []ProblemCode{"node-unlisted", "gossip-source", "gossip-not-started", "gossip-key-unusable"}
	noUDP      = []ProblemCode{"node-unlisted", "gossip-source", "relay-unreachable", "relay-drops"}
	hostFaults = []ProblemCode{
		"node-unlisted", "node-key-differs", "firewall-drops", "routing-rule", "underlay-down", "underlay-in-vrf", "kernel-module-missing",
	}
)

// table declares each code. Tests compare it with the source and with the manual.
var table = map[ProblemCode]struct {
	level  level
	shared bool
	causes []ProblemCode // if they include the code itself, its first problem stands for all
}{
	// Documents and updates.
	"revision-rejected":     {level: critical},
	"revision-held-back":    {level: critical},
	"revision-rolled-back":  {level: critical},
	"revision-blocked":      {level: critical},
	"policy-rolled-back":    {level: warning},
	"policies-not-enforced": {level: warning},
	"kinds-unknown":         {level: warning},
	"list-ignored":          {level: warning},
	"documents-not-applied": {level: warning},
	"file-ignored":          {level: warning},
	"nodes-behind":          {level: warning, causes: removal},
	"revisions-differ":      {level: warning, causes: removal},
	"nodes-unprotected":     {level: warning},
	"sync-refused":          {level: critical},
	"sync-failed":           {level: either},
	"sync-incomplete":       {level: warning},
	"sync-unencrypted":      {level: warning},
	"sync-stale":            {level: critical},
	"sync-stray-files":      {level: warning},
	"documents-unreadable":  {level: either},
	"conflict":              {level: critical},
	"apply-failed":          {level: critical},
	"update-failed":         {level: critical},
	"state-unsaved":         {level: critical, causes: []ProblemCode{"state-unsaved"}},
	"state-damaged":         {level: warning},
	"daemon-unreachable":    {level: critical},

	// Removed nodes and clients.
	"revocation-failed":      {level: critical},
	"revocation-unconfirmed": {level: serious},

	// The host.
	"range-overlap":         {level: either},
	"address-taken":         {level: either},
	"port-taken":            {level: either},
	"ephemeral-ports":       {level: either},
	"kernel-module-missing": {level: either},
	"routing-rule":          {level: critical},
	"firewall-drops":        {level: either},
	"underlay-down":         {level: critical},
	"underlay-in-vrf":       {level: either},
	"forwarding-off":        {level: critical},
	"ipv6-mtu":              {level: critical},
	"neighbour-table-full":  {level: critical},
	"conntrack-full":        {level: critical},
	"pings-ignored":         {level: warning},
	"link-unguarded":        {level: warning},
	"node-address-unused":   {level: warning},
	"underlay-missing":      {level: warning},
	"node-name-unresolved":  {level: warning},
	"family-missing":        {level: warning},
	"no-node-port-address":  {level: warning},
	"no-bridge-rules":       {level: warning},
	"policy-bypass":         {level: warning},
	"host-unreadable":       {level: warning},
	"shutting-down":         {level: warning},
	"client-route":          {level: warning},
	"metrics-not-listening": {level: warning},

	// Other nodes.
	"node-unlisted":             {level: critical},
	"cut-off":                   {level: summary, shared: true, causes: noGossip},
	"peer-failed":               {level: serious, shared: true, causes: noGossip},
	"peer-not-joined":           {level: warning, shared: true, causes: noGossip},
	"overlay-silent":            {level: critical, causes: append([]ProblemCode{"subnet-lost", "node-cloned"}, hostFaults...)},
	"mtu-black-hole":            {level: either},
	"peer-off-link":             {level: critical},
	"peer-underlay-family":      {level: critical},
	"peer-backend-unknown":      {level: critical},
	"peer-key-mismatch":         {level: critical},
	"peer-unverified":           {level: critical, causes: []ProblemCode{"node-unlisted", "node-key-differs", "mtu-black-hole"}},
	"paths-untested":            {level: critical},
	"path-lossy":                {level: warning},
	"advertised-port-closed":    {level: warning},
	"relay-drops":               {level: critical, causes: hostFaults},
	"relay-unreachable":         {level: either, causes: hostFaults},
	"node-key-differs":          {level: critical},
	"peer-key-duplicate":        {level: critical},
	"peer-mac-duplicate":        {level: critical},
	"node-name-conflict":        {level: critical, causes: []ProblemCode{"node-cloned"}},
	"node-address-conflict":     {level: critical},
	"node-cloned":               {level: critical},
	"peer-ipv6-mtu":             {level: warning},
	"peer-pods-outside-subnets": {level: warning},
	"gossip-not-started":        {level: critical},
	"gossip-key-unusable":       {level: critical},
	"gossip-key-differs":        {level: critical},
	"clock-differs":             {level: critical},
	"gossip-source":             {level: critical, causes: removal},
	"no-peers-known":            {level: critical},
	"gossip-lost":               {level: serious, shared: true, causes: noGossip},
	"gossip-tcp-only":           {level: warning, causes: noUDP},
	"gossip-indirect":           {level: warning, causes: noUDP},
	"gossip-refused":            {level: warning},
	"gossip-key-readable":       {level: warning},
	"gossip-still-encrypted":    {level: warning},
	"subnet-lost":               {level: critical, causes: removal},
	"subnet-former":             {level: warning},
	"claim-without-node":        {level: warning, causes: removal},

	// Pods and containers.
	"pod-subnets-full":            {level: critical},
	"pod-subnet-missing":          {level: warning},
	"pod-subnet-pending":          {level: warning},
	"pod-address-outside-subnets": {level: warning},
	"policies-too-large":          {level: critical},
	"policies-large":              {level: warning},
	"policy-denials":              {level: serious},
	"policy-connections-kept":     {level: warning},
	"pod-unreadable":              {level: warning},
	"exec-probes-off":             {level: warning},
	"orphan-process":              {level: warning},
	"client-address-taken":        {level: warning},
	"container-bypasses-policy":   {level: warning},
	"client-limited":              {level: warning},
	"container-not-joined":        {level: warning, causes: removal},
	"container-not-listening":     {level: warning},
	"container-label":             {level: warning},
	"container-dns":               {level: warning},
	"container-labels-missing":    {level: warning},
	"container-mac-ignored":       {level: warning},
	"containers-unreadable":       {level: warning},
	"container-hides-service":     {level: warning},
	"container-name-shared":       {level: warning},
	"container-port-unknown":      {level: warning},
	"container-routes":            {level: warning},
	"docker-not-answering":        {level: warning},
	"docker-rootless":             {level: warning},
	"docker-rules-lost":           {level: critical},
	"docker-network":              {level: warning},
	"host-port-refused":           {level: warning},

	// Services and DNS.
	"no-endpoints":                    {level: serious, shared: true, causes: removal},
	"policy-client-hidden":            {level: warning},
	"service-too-large":               {level: warning},
	"affinity-full":                   {level: warning},
	"socket-taken":                    {level: critical},
	"address-unannounced":             {level: warning, causes: removal},
	"load-balancer-off-link":          {level: warning},
	"device-needs-gossip":             {level: critical},
	"load-balancer-site-ambiguous":    {level: warning},
	"bgp-session-down":                {level: either},
	"load-balancer-link-down":         {level: either},
	"load-balancer-no-local-endpoint": {level: warning},
	"dns-not-listening":               {level: either},
	"dns-upstream-failed":             {level: warning},
	"dns-resolved-failed":             {level: warning},
	"dns-no-nameserver":               {level: warning},
	"dns-client-ignored":              {level: warning},

	// HTTP routes.
	"proxy-down":           {level: critical},
	"proxy-unreachable":    {level: serious, shared: true},
	"certificate-missing":  {level: serious},
	"certificate-expiring": {level: serious, causes: []ProblemCode{"clock-differs"}},
	"certificate-unshared": {level: warning, causes: []ProblemCode{"overlay-silent"}},
	"route-refused":        {level: serious, shared: true},
	"route-no-endpoints":   {level: serious, shared: true, causes: removal},
	"route-unreachable":    {level: serious, causes: removal},
	"route-closed":         {level: serious, causes: removal},
	"route-failing":        {level: serious},
	"route-only-errors":    {level: warning},
	"proxy-resolver-lost":  {level: warning},
	"proxy-lacks-family":   {level: warning},
	"route-client-hidden":  {level: warning},
	"route-unprotected":    {level: warning, shared: true},
	"route-login-open":     {level: warning},

	// Compose projects.
	"project-refused":      {level: serious},
	"project-failed":       {level: serious},
	"project-warning":      {level: warning},
	"deployer-stuck":       {level: serious},
	"deployer-down":        {level: serious},
	"deployer-missing":     {level: warning},
	"deployer-unsupported": {level: warning, shared: true},

	// Notifications.
	"notify-incomplete": {level: warning},
	"notifier-down":     {level: serious},
	"notify-failed":     {level: serious},
}
