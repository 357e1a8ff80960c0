package catalog

var projectProblems = []Problem{
	{
		Code: "project-refused", Level: Serious,
		Meaning: "The host cannot prepare a project, for example because an image or a variable is missing, or because a service " +
			"would [start without its data](guides/change-data.md). The attempt has stopped no container.",
		Remedy: "Add what is missing on the host, or correct or revert the commit.",
	},
	{
		Code: "project-failed", Level: Serious,
		Meaning: "The deployment or removal of a project has failed on this host, or a container has failed since. The other hosts " +
			"wait.",
		Remedy: "Read `poplin project logs PROJECT`. Then correct or revert the commit, or remove the cause on the host and " +
			"run `poplin project apply PROJECT`.",
	},
	{
		Code: "project-outdated", Level: Serious,
		Meaning: "A Project selects a host again that was down while this one ran the project. Docker has started the containers " +
			"there, with their old data. This host keeps running the newer copy.",
		Remedy: "Stop and purge the old copy, and move the project there. Or [give up](guides/change-data.md#start-without-the-data) " +
			"the data of this host.",
	},
	{
		Code: "project-stopped", Level: Warning,
		Meaning: "A Project selects this node, but a command keeps it [stopped](guides/project-data.md#stopped-copies) here: `poplin " +
			"project` with `stop`, `move` or `purge`, or an import that has not ended.",
		Remedy: "`poplin status projects` names the commands that go on or back, such as `poplin project start PROJECT`.",
	},
	{
		Code: "project-warning", Level: Warning,
		Meaning: "A project may not run as its author means it, for example because an image is pulled whose `build` has no " +
			"source. It is deployed all the same.",
		Remedy: "Correct the project or the host as the problem says.",
	},
	{
		Code: "projects-readable", Level: Serious,
		Meaning: "All users of the host can enter the directory of a project, because `/srv/poplin` is open.",
		Remedy: "Run `chgrp poplin-read /srv/poplin && chmod 750 /srv/poplin`. Containers keep their mounts. Add the users who need " +
			"these files to that group.",
	},
	{
		Code: "deployer-stuck", Level: Serious,
		Meaning: "`poplin-deploy` runs, but takes no commits, for example because `poplin sync` does not verify their signatures.",
		Remedy:  "Correct the cause that the problem names.",
	},
	{
		Code: "deployer-down", Level: Serious,
		Meaning: "`poplin-deploy` has not reported for 15 seconds, or for 3 minutes after a start of the daemon.",
		Remedy:  "Run `systemctl status poplin-deploy` and `journalctl -u poplin-deploy` on that host.",
	},
	{
		Code: "deployer-missing", Level: Warning,
		Meaning: "A Project selects this node, on which `poplin-deploy` has never run.",
		Remedy:  "Run `systemctl enable --now poplin-deploy` on that host, or select other nodes in the Project.",
	},
	{
		Code: "deployer-unsupported", Level: Warning, Shared: true,
		Meaning: "A Project selects an external node, which runs no Poplin.",
		Remedy:  "Select other nodes in the Project.",
	},
}

var notificationProblems = []Problem{
	{
		Code: "notify-incomplete", Level: Warning,
		Meaning: "Some recipients or chats of a target have not taken a message for half an hour.",
		Remedy:  "Correct the recipients with `poplin-notify setup`. `poplin-notify test` shows the error.",
	},
	{
		Code: "notify-failed", Level: Serious,
		Meaning: "A [target](reference/notifications.md#if-a-target-is-down) has not taken this node's messages for a minute.",
		Remedy:  "Let the node reach the target, or change its URL with `poplin-notify setup`.",
	},
	{
		Code: "notifier-down", Level: Serious,
		Meaning: "`poplin-notify` is enabled, but has not reported for over a minute.",
		Remedy:  "Read `journalctl -u poplin-notify`. To do without it, run `systemctl disable --now poplin-notify`.",
	},
}
