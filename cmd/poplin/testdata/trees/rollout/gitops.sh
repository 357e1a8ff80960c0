# shellcheck shell=sh
# The steps of the lab scripts rollout*. Usage: sh gitops.sh FUNCTION ARGUMENT...
#
#   node-1, node-2 ── client, a router ── node-3, node-4
#                       │
#                       ├─ 203.0.113.10  git server, which every node follows with poplin sync
#                       ├─ 203.0.113.20  a protected server
#                       └─ 203.0.113.53  the DNS upstream
set -eu

nodes="node-1 node-2 node-3 node-4"
export GIT_CONFIG_GLOBAL=/dev/null GIT_CONFIG_NOSYSTEM=1
export GIT_AUTHOR_NAME=test GIT_AUTHOR_EMAIL=test@example.com GIT_COMMITTER_NAME=test GIT_COMMITTER_EMAIL=test@example.com

on() {
	host=$1
	shift
	poplin lab exec "$host" -- "$@"
}

background() { on "$1" sh -c "$2 >>$PWD/$1.log 2>&1 </dev/null &"; }

fail() {
	echo "$*" >&2
	exit 1
}

head_commit() { git -C network rev-parse HEAD; }

# up starts the lab on a copy of the documents, and then the servers.
up() {
	cp -r "$TREES/rollout/network" .
	git init -q -b main network
	commit first

	set --
	for node in $nodes; do
		mkdir "sync-$node"
		ln -s "$TREES/rollout/network" "sync-$node/current"
		set -- "$@" --tree "$node=sync-$node/current"
	done
	poplin lab up --detach "$@" sync-node-1/current

	# Both networks share one link, so redirects would lead packets past the router.
	on client sysctl -q net.ipv4.conf.all.send_redirects=0 net.ipv4.conf.eth0.send_redirects=0
	for node in $nodes; do
		on "$node" ip route flush cache
	done

	for server in 10 20 53; do
		on client ip address add "203.0.113.$server/32" dev lo
	done
	background client "git daemon --listen=203.0.113.10 --export-all --base-path=$PWD"
	background client "ncat -lk 203.0.113.20 443"
	background client "names 203.0.113.53:53 fine"
	background node-1 "ncat -lk 192.0.2.1 22"
}

start_agents() {
	for node in "$@"; do
		background "$node" "poplin sync run git://203.0.113.10/network --no-signatures --sync-dir $PWD/sync-$node --interval 1m"
	done
}

fetch() { on "$1" poplin sync now --sync-dir "$PWD/sync-$1"; }

commit() {
	git -C network add --all
	git -C network commit -q --allow-empty -m "$1"
}

# push edits the documents with sed. Only node-1 is told: the others learn of the commit by gossip.
push() {
	sed -i -E "$1" network/*.yaml
	test -n "$(git -C network status --porcelain)" || fail "$1 changes nothing"
	commit "$1"
	fetch node-1
}

# arrives waits until all live nodes have confirmed the last commit.
arrives() { on node-1 poplin wait revision "$(head_commit)" --all --timeout "${1:-300s}"; }

# stopped waits until the last commit has failed for a reason.
stopped() {
	if message=$(arrives 450s 2>&1); then
		fail "the commit was applied"
	fi

	echo "$message"
	echo "$message" | grep -Eq "does not arrive: .*($1)" || fail "want the reason $1"
}

revert() {
	git -C network revert --no-edit HEAD >/dev/null
	fetch node-1
}

# harm pushes a mistake. It must be stopped, leave every node its source, and go with a revert.
harm() {
	started=$(date +%s)
	push "$1"
	stopped "$2"
	echo "stopped after $(($(date +%s) - started)) s"

	for node in $nodes; do
		fetch "$node" >/dev/null
	done
	revert
	arrives
}

# change pushes a correct change.
change() {
	started=$(date +%s)
	push "$1"
	arrives
	echo "confirmed after $(($(date +%s) - started)) s"
}

"$@"
