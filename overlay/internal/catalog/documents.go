package catalog

var documentProblems = []Problem{
	{
		Code: "revision-rejected", Level: Critical,
		Meaning: "The newest revision is invalid.",
		Remedy:  "Correct the documents. `poplin validate DIR` shows all errors.",
	},
	{
		Code: "revision-held-back", Level: Critical,
		Meaning: "The newest revision [waits for `poplin ack`](reference/revisions.md#what-nodes-reject-or-hold-back).",
		Remedy:  "Correct the documents or the host. If you mean the change, run `poplin ack REVISION`.",
	},
	{
		Code: "revision-rolled-back", Level: Critical,
		Meaning: "The newest change of the network has [failed its probation](guides/rollout.md#if-a-change-is-rolled-back).",
		Remedy:  "Revert the commit. Or remove the cause, and try again with `poplin ack REVISION` on one node.",
	},
	{
		Code: "revision-blocked", Level: Critical,
		Meaning: "No node applies a change of the network, because another node holds it back, or has not received " +
			"[a change that all must apply together](reference/revisions.md#what-goes-on-probation).",
		Remedy: "Revert the commit, or do what `poplin status` says on the node that holds it back. If a node lacks the commit, " +
			"bring it there.",
	},
	{
		Code: "documents-unsafe", Level: Critical,
		Meaning: "The running revision [leaves something open](reference/manifests.md#restrictions-of-access) without asking for that, " +
			"for example by a restriction that has no effect. Commits still apply.",
		Remedy: "Correct the documents. `poplin validate DIR` shows all errors, each with the line that accepts the open behaviour.",
	},
	{
		Code: "expectation-failed", Level: Serious, Shared: true,
		Meaning: "The running revision does not meet [an Expectation](guides/expectations.md).",
		Remedy:  "Correct the documents. `poplin validate DIR` shows a connection for each statement that fails.",
	},
	{
		Code: "policy-rolled-back", Level: Warning,
		Meaning: "Changes of policies wait behind a change that is rolled back or blocked.",
		Remedy:  "Revert only the change of the network. Changes of NetworkPolicy documents alone apply at once.",
	},
	{
		Code: "policies-not-enforced", Level: Warning,
		Meaning: "There are policies, but `spec.networkPolicy` is `off` or `audit`.",
		Remedy: "Set that field to `audit`. Check the denials in `poplin status policies`, then set it to " +
			"`enforce`. Or add NetworkPolicy to `spec.ignoreKinds`.",
	},
	{
		Code: "kinds-unknown", Level: Warning,
		Meaning: "This release ignores an unknown kind of the group `poplin`.",
		Remedy:  "Upgrade Poplin on this node, correct the kind, or add it to `spec.ignoreKinds`.",
	},
	{
		Code: "list-ignored", Level: Warning,
		Meaning: "A whole `ServiceList` or `PodList` is ignored because of an error.",
		Remedy:  "Correct the list. `poplin validate DIR` shows all warnings.",
	},
	{
		Code: "documents-not-applied", Level: Warning,
		Meaning: "A kustomization adds documents that the node lacks, an annotation closes a Service to the outside, or an earlier " +
			"release has accepted an invalid Project.",
		Remedy: "Correct the files. `poplin validate DIR` shows all warnings.",
	},
	{
		Code: "file-ignored", Level: Warning,
		Meaning: "A file such as `web.YAML`, a `.revision` or a line of `.poplinignore` " +
			"[does not work as it seems](reference/directory.md).",
		Remedy: "Correct the name or the content of the file. `poplin validate DIR` shows all warnings.",
	},
	{
		Code: "nodes-behind", Level: Warning, Causes: removal,
		Meaning: "Some nodes have rolled the newest revision back, or hold it back.",
		Remedy:  "Run `poplin status` on one of those nodes.",
	},
	{
		Code: "revisions-differ", Level: Warning, Causes: removal,
		Meaning: "A live node has run other documents for three minutes, and no " +
			"other problem says why.",
		Remedy: "Bring the newest documents to the host that lacks them. With `poplin sync`, let all hosts follow the same " +
			"repository, branch and path.",
	},
	{
		Code: "sync-refused", Level: Critical,
		Meaning: "`poplin sync` [refuses the newest commit](guides/sync.md#if-a-revision-does-not-arrive).",
		Remedy:  "Push a commit that corrects the reason.",
	},
	{
		Code: "sync-failed", Level: Either,
		Meaning: "`poplin sync` cannot fetch. A warning until five minutes after the last fetch.",
		Remedy:  "Check the server and the path to it. `poplin sync now` tries again.",
	},
	{
		Code: "sync-incomplete", Level: Warning,
		Meaning: "A clone of the repository has [files that the hosts do not get](reference/files.md#what-hosts-do-not-get), or sync " +
			"[cannot update a file](guides/files.md#move-data-out-of-the-checkout).",
		Remedy: "Commit the files themselves in place of submodules, pointers of Git LFS and links that leave the synced path. Let " +
			"containers mount synced files read-only.",
	},
	{
		Code: "sync-unencrypted", Level: Warning,
		Meaning: "`poplin sync` reaches its registry with plain HTTP.",
		Remedy: "Serve the registry and its token server with HTTPS, with a certificate that the host trusts. Change a password " +
			"that was sent unencrypted.",
	},
	{
		Code: "sync-stray-files", Level: Warning,
		Meaning: "A checkout has files that `poplin sync` did not write, such as the data of a container. They are kept.",
		Remedy: "Stop the containers that write there, [move their data](guides/files.md#move-data-out-of-the-checkout) to " +
			"`/srv/NAME`, and mount that.",
	},
	{
		Code: "sync-stale", Level: Critical,
		Meaning: "`poplin sync` has stopped.",
		Remedy:  "Run `systemctl restart poplin-sync-agent`.",
	},
	{
		Code: "documents-unreadable", Level: Either,
		Meaning: "The directory is missing, empty or being written. A warning while the daemon runs its saved copy, and has " +
			"not read the directory yet.",
		Remedy: "Check the program that writes the directory. On a new host, copy the documents there, or create a cluster with " +
			"`poplin init`.",
	},
	{
		Code: "conflict", Level: Critical,
		Meaning: "Another program has an object that Poplin needs.",
		Remedy: "Remove or rename the object, or stop the program that owns it. If it is a port, you can set another one in the " +
			"Cluster.",
	},
	{
		Code: "apply-failed", Level: Critical,
		Meaning: "The kernel refuses an object.",
		Remedy:  "Remove the cause that the error names. The daemon retries, and `poplin plan` shows the pending changes.",
	},
	{
		Code: "update-failed", Level: Critical,
		Meaning: "A whole update failed.",
		Remedy:  "Remove the cause that the error names. The daemon retries.",
	},
	{
		Code: "state-unsaved", Level: Critical, Causes: []string{"state-unsaved"},
		Meaning: "The state directory [cannot be written](guides/troubleshooting.md#the-disk-is-full-or-read-only), or its copy of the " +
			"documents cannot be used.",
		Remedy: "Free space in the state directory, or make it writable. Valid documents replace a copy that cannot be used.",
	},
	{
		Code: "state-damaged", Level: Warning,
		Meaning: "A damaged state file was recovered from other nodes.",
		Remedy:  "Check the disk, then remove the damaged file that the problem names.",
	},
	{
		Code: "daemon-unreachable", Level: Critical,
		Meaning: "Only in `poplin lab status`: the daemon does not answer.",
		Remedy:  "Run `poplin lab start NODE`.",
	},
}
