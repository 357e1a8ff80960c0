// Package nft implements the reconciler's target for nftables. It reads the
// tables poplin of the families ip, ip6 and bridge, compares them with the
// skeleton of package ruleset, and commits changes.
//
// # Observation
//
// The chain poplin-skeleton-VERSION marks a table as Poplin's. A table without
// it is a conflict, unless this process has seen the marker in the same table
// before. Chains, sets and rules are compared with the skeleton one by one. Any
// difference is damage, and a damaged table is recreated in one transaction.
// Established connections continue, because conntrack keeps their translation.
// Reading elements is slow, so the last committed groups are cached until a
// kernel event names one of the tables. The event socket ignores the target's
// own commits. After every read it is checked for changes made in the meantime.
//
// # Stale connections
//
// After a commit the target deletes outdated conntrack entries, which later
// packets of the same connection would follow. These are UDP flows to a removed
// endpoint, UDP flows that began untranslated before their frontend had
// endpoints, and unanswered SYNs (untranslated ones only if the table was
// created). Only frontends that the plan changed are checked. The kernel walks
// its whole conntrack table for that. So while the target runs, the search runs
// concurrently with later commits, respects their changes, and is retried after
// a pause if it fails.
//
// # Missing rules
//
// Rules decide only on the first packet of a connection. So one that began while a table
// was missing keeps what it got. RecheckConnections finds those by their timestamps, and
// traces each through the restored rules.
//
// # Protection
//
// While the tables check policies, they have the flags owner and persist, from Linux 6.9. Then
// nft flush ruleset skips them, and only the target's socket can change them. They stay when
// that socket closes, and the next target adopts them when it first observes them.
//
// Other hosts keep plain tables, because ownership has a price: the kernel refuses a whole
// file of nft that names an owned table, as the saved output of nft list ruleset does.
package nft
