#!/bin/sh
# Commands for the lab scripts that use this tree: sh sites.sh COMMAND ARG...
set -eu

nodes='vps-1 vps-2 home-1 home-2 office-1 office-2'

inside() {
	host=$1
	shift
	poplin lab exec "$host" -- "$@"
}

number() { echo "$nodes" | awk -v node="$1" '{ for (i = 1; i <= NF; i++) if ($i == node) print i }'; }

# paths NODE prints the path to each peer.
paths() { inside "$1" sh -c 'poplin status -o json | jq -r ".peers[] | [.name, .path.kind, .path.relay // empty] | join(\" \")"'; }

# reaches FROM TO sends a large packet between the pods of two nodes, several times if it is lost.
reaches() {
	for _ in 1 2 3 4; do
		inside "$1" ip netns exec "default_$1" ping -c1 -W"${patience:-1}" -s 1300 "10.244.$(number "$2").10" >/dev/null 2>&1 && return
	done
	return 1
}

everyone() {
	for from in $nodes; do
		for to in $nodes; do reaches "$from" "$to" || { echo "$from does not reach $to" && return 1; }; done
	done
}

# watch FROM TO starts pings between two pods, and gap FROM fails if they have paused for more than five seconds.
watch() {
	rm -f pings
	inside "$1" sh -c "ip netns exec default_$1 ping -D -i 0.05 10.244.$(number "$2").10 >pings 2>&1 & echo \$! >/run/ping"
	timeout 60 sh -c "until grep -qs ' bytes from ' pings; do sleep 0.1; done" # a gap counts only after an answer
}

gap() {
	answers=$(grep -c ' bytes from ' pings)
	tries=600
	until [ "$(grep -c ' bytes from ' pings)" -gt $((answers + 10)) ] || [ $((tries -= 1)) = 0 ]; do sleep 0.1; done

	inside "$1" sh -c "kill -INT \$(cat /run/ping)"
	awk -v tries="$tries" '/ bytes from / { at = substr($1, 2) + 0; if (n++ && at - last > gap) gap = at - last; last = at }
		END { printf "%d answers, longest gap %.1f s\n", n, gap; exit !(tries > 0 && gap <= 5) }' pings
}

# transfer FROM TO sends full-size packets over one TCP connection between two pods, until the file enough exists.
transfer() {
	port=900$(number "$1")
	inside "$2" sh -c "(ip netns exec default_$2 ncat -l $port --recv-only >got-$1; echo \$? >received-$1) >/dev/null 2>&1 &"
	inside "$2" timeout 60 sh -c "until ip netns exec default_$2 ss -ltn | grep -q :$port; do sleep 0.1; done"

	inside "$1" sh -c "(until [ -e enough ]; do head -c 200000 /dev/urandom && sleep 0.5; done | tee sent-$1 |
		ip netns exec default_$1 ncat 10.244.$(number "$2").10 $port) >/dev/null 2>&1 &"
	progress "$1"
}

# progress FROM waits until another megabyte of its transfer has arrived.
progress() { timeout 120 sh -c "until [ \$(wc -c <got-$1) -gt $(($(wc -c <"got-$1") + 1000000)) ]; do sleep 0.2; done"; }

compare() { [ "$(cat "received-$1")" = 0 ] && cmp "sent-$1" "got-$1" && wc -c "got-$1"; }

# readdress SITE N gives a router the public address that ends in N. The kernel forgets its mappings.
readdress() {
	inside "$1-router" sh -ec "gateway=\$(ip -4 route show default | cut -d' ' -f3)
		ip -4 address flush dev eth0
		ip address add \${gateway%.*}.$2/24 dev eth0
		ip route replace default via \$gateway"
}

# lease NODE N gives a node behind a router the private address that ends in N.
lease() {
	inside "$1" sh -ec "ip -4 address flush dev eth0
		ip address add 192.168.1.$2/24 dev eth0
		ip route replace default via 192.168.1.254"
}

# late_nat SITE lets a router reconnect, and forward for three seconds before it translates.
late_nat() {
	inside "$1-router" nft 'add table ip late; add chain ip late out { type nat hook postrouting priority 0; };
		add rule ip late out oifname eth0 snat to ip saddr'
	inside "$1-router" sh -ec 'conntrack -F 2>/dev/null; sleep 3; nft delete table ip late'
}

# drop HOST TABLE MATCH drops forwarded packets until the table is deleted.
drop() { inside "$1" nft "add table inet $2; add chain inet $2 f { type filter hook forward priority 0; }; add rule inet $2 f $3 drop"; }

# wire NODE... makes the nodes split merged datagrams, as a network card does. A veth passes them on as one packet,
# which a rule about the length would drop although each datagram is small enough.
wire() { for node; do inside "$node" ip link set eth0 gso_max_segs 1; done; }

# uploads FROM ADDRESS sends several full segments of TCP from the pod of a node.
uploads() { inside "$1" ip netns exec "default_$1" curl -sS -m 10 -H "X: $(printf %08000d 0)" "http://$2:8080/" >/dev/null; }

# fill ROUTER makes an uplink slow, and keeps its queue of a second full with an upload.
fill() {
	inside "$1" sh -ec "tc qdisc add dev eth0 root tbf rate 2mbit burst 5k latency 1000ms
		gateway=\$(ip -4 route show default | cut -d' ' -f3)
		while [ -e faults/queue-$1 ]; do
			timeout 60 iperf3 -c \$gateway -p 520$([ "$1" = home-router ] && echo 1 || echo 2) -C cubic -P 8 -t 50 -b 1M || sleep 1
		done >/dev/null 2>&1 &"
}

# The functions below are the model of the command chaos. Each fault is a file.
is_up() { [ ! -e "faults/cut-$1" ] && [ ! -e "faults/stop-$1" ]; }
is_online() { is_up "$1" && [ ! -e "faults/cut-${1%-*}-router" ]; }

has_path() {
	is_up "$1" && is_up "$2" || return 1
	[ "${1%-*}" != "${2%-*}" ] || return 0
	is_online "$1" && is_online "$2" || return 1
	[ "${1%-*}" = vps ] || [ "${2%-*}" = vps ] || carries vps-1 || carries vps-2
}

carries() { is_up "$1" && [ ! -e "faults/pings-$1" ]; }

# works FROM TO tries TCP in both families. On a line that loses packets, a connection may fail.
works() {
	for address in "10.244.$(number "$2").10" "[fd00:244:0:$(number "$2")::10]"; do
		uploads "$1" "$address" || { find faults | grep -Eq 'loss|queue' && uploads "$1" "$address"; } || return 1
	done 2>/dev/null
}

# toggle FAULT HOST [N] begins or ends a fault. N selects the size of a small MTU.
toggle() {
	file=faults/$1-$2
	if [ -e "$file" ]; then rm "$file"; else touch "$file"; fi

	case $1-$([ -e "$file" ] && echo on) in
	cut-on) poplin lab cut "$2" ;;
	cut-) poplin lab reconnect "$2" ;;
	stop-on) poplin lab kill "$2" ;;
	stop-) poplin lab start "$2" ;;
	loss-on) inside "$2" nft 'add table ip loss; add chain ip loss in { type filter hook prerouting priority -400; };
		add rule ip loss in iifname eth0 numgen random mod 100 < 4 drop' ;;
	loss-) inside "$2" nft delete table ip loss ;;
	pings-on) drop "$2" pings 'meta l4proto udp' ;;
	mtu-on) drop "$2" mtu "meta length > $((1340 + $3 % 150))" ;;
	pings- | mtu-) inside "$2" nft delete table inet "$1" ;;
	queue-on) fill "$2" ;;
	queue-) inside "$2" tc qdisc delete dev eth0 root ;;
	esac
}

# check NODE compares its traffic and its status with the model. Without a daemon, the kernel's WireGuard may go on.
check() {
	known=$(paths "$1")
	for peer in $nodes; do
		if [ "$peer" = "$1" ]; then
			continue
		elif has_path "$1" "$peer"; then
			{ reaches "$1" "$peer" && works "$1" "$peer"; } || echo "$1 does not reach $peer: $known" &
		elif ! echo "$known" | grep -qx "$peer none" && ! reaches "$1" "$peer"; then
			echo "$1 does not say that it has no path to $peer: $known"
		fi
	done
	wait
}

# chaos SEED SECONDS changes two faults at a time. Fifteen seconds later, each pair works or is named.
# The faults of home lines get thirty.
chaos() {
	mkdir faults
	for node in $nodes; do wire "$node"; done
	drop client provider 'ip saddr 192.168.0.0/16'
	for port in 5201 5202; do inside client sh -c "iperf3 -s -p $port --rcv-timeout 5000 >/dev/null 2>&1 &"; done

	end=$(($(date +%s) + $2))
	awk -v seed="$1" -v nodes="$nodes home-router office-router" 'BEGIN {
		split(nodes, host); srand(seed)
		for (i = 0; i < 1000; i++) print int(rand() * 15), host[1 + int(rand() * 6)], host[1 + int(rand() * 8)], 3 + int(rand() * 200)
	}' >schedule

	step=0
	while [ "$(date +%s)" -lt "$end" ]; do
		pause=15
		for _ in 1 2; do
			read -r kind node any n <<-END
				$(sed -n "$((step + 1))p" schedule)
			END
			step=$((step + 1))
			old=$(find faults -type f | sort | awk -v n="$n" '{ all[NR] = $0 } END { if (NR) print all[1 + n % NR] }')
			old=${old#faults/}
			site=$([ $((n % 2)) = 0 ] && echo home || echo office)
			host=$((1 + n / 2 % 2))
			if [ "$kind" = 5 ] || [ "$kind" = 6 ] || find faults | grep -Eq 'pings|mtu|queue'; then pause=30; fi

			case $kind in
			0) toggle cut "$any" ;;
			1) toggle stop "$node" ;;
			2) toggle loss "$any" ;;
			3) toggle stop "$node" && toggle stop "$node" ;;
			4) readdress "$site" "$n" ;;
			5) lease "$site-$host" $((20 + n / 2 * 2 + host)) ;;
			6) late_nat "$site" ;;
			7) toggle pings "vps-$host" && pause=30 ;;
			8) toggle mtu "$site-router" "$n" && pause=30 ;;
			9) toggle queue "$site-router" && pause=30 ;;
			*) [ -z "$old" ] || toggle "${old%%-*}" "${old#*-}" ;;
			esac >/dev/null
			echo "fault $kind $node $any $n: $(find faults -type f | tr '\n' ' ')"
		done

		patience=$(find faults | grep -q queue && echo 4 || echo 1)
		sleep "$pause" # the promise is about this time
		for node in $nodes; do [ -e "faults/stop-$node" ] || check "$node" & done >failures
		wait
		[ ! -s failures ] || { cat failures && return 1; }
	done
}

"$@"
