package hostfacts

import (
	"encoding/binary"
	"errors"
	"math"
	"strings"
	"syscall"
	"time"

	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/hostfit"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// The probes in this file ask the kernel itself, because the daemon's unit hides /lib/modules. Each sends
// an invalid request, so that nothing is created: the error tells whether the kernel knows the feature. The
// kernel loads the module first, if it has one. Without CAP_NET_ADMIN nothing counts as missing.

// probeInterval is how long a feature counts as missing, unless its module appears. Each probe starts modprobe.
const probeInterval = time.Minute

// kernel remembers which features the kernel lacks.
type kernel struct {
	missing  []hostfit.Feature
	signs    signs
	probedAt time.Time
}

// signs are cheap to read, and change if the result of the probes may have changed.
type signs struct {
	lacksTUN bool
	loaded   int // modules among those that were missing
}

func (k *kernel) readSigns() signs { return signs{lacksTUN(), countLoaded(k.missing)} }

// read returns the features that the kernel lacks.
func (k *kernel) read() []hostfit.Feature {
	if k.probedAt.IsZero() || k.readSigns() != k.signs || len(k.missing) > 0 && time.Since(k.probedAt) > probeInterval {
		k.missing = probeKernel()
		k.signs = k.readSigns()
		k.probedAt = time.Now()
	}
	return k.missing
}

func countLoaded(features []hostfit.Feature) int {
	return lists.Count(features, func(f hostfit.Feature) bool {
		return durable.Exists("/sys/module/" + f.Module)
	})
}

func probeKernel() []hostfit.Feature {
	var missing []hostfit.Feature
	for _, f := range []hostfit.Feature{
		{Module: "bridge", Option: "BRIDGE"}, {Module: hostfit.ModuleVeth, Option: "VETH"}, {Module: hostfit.ModuleVXLAN, Option: "VXLAN"},
	} {
		if lacksLinkType(f.Module) {
			missing = append(missing, f)
		}
	}

	if lacksTUN() { // otherwise WireGuard can run in userspace
		missing = append(missing, hostfit.Feature{Module: hostfit.ModuleTUN, Option: "TUN"})
		if lacksLinkType(hostfit.ModuleWireGuard) {
			missing = append(missing, hostfit.Feature{Module: hostfit.ModuleWireGuard, Option: "WIREGUARD"})
		}
	}

	missing = append(missing, probeRules(schema.IPv4, expressions(schema.IPv4))...)
	if lacksIPv6() {
		missing = append(missing, hostfit.Feature{Module: hostfit.ModuleIPv6, Option: "IPV6", Family: schema.IPv6})
	} else {
		missing = append(missing, probeRules(schema.IPv6, expressions(schema.IPv6))...)
	}

	missing = lists.AppendNew(missing, probeRules(bothFamilies, []expression{{"fib", hostfit.FirewallFeatures.Fib}})...)

	if lacksSubsystem(unix.NFNL_SUBSYS_CTNETLINK) {
		missing = append(missing, hostfit.Feature{Module: hostfit.ModuleConntrack, Option: "NF_CT_NETLINK"})
	}
	return missing
}

// lacksLinkType asks for a link without transmit queues.
func lacksLinkType(kind string) bool {
	info := nl.NewRtAttr(unix.IFLA_LINKINFO, nil)
	info.AddRtAttr(unix.IFLA_INFO_KIND, nl.ZeroTerminated(kind))

	request := nl.NewNetlinkRequest(unix.RTM_NEWLINK, unix.NLM_F_CREATE|unix.NLM_F_EXCL|unix.NLM_F_ACK)
	request.AddData(nl.NewIfInfomsg(unix.AF_UNSPEC))
	request.AddData(nl.NewRtAttr(unix.IFLA_NUM_TX_QUEUES, nl.Uint32Attr(0)))
	request.AddData(info)

	_, err := request.Execute(unix.NETLINK_ROUTE, 0)
	return errors.Is(err, unix.EOPNOTSUPP)
}

func lacksTUN() bool {
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err == nil {
		unix.Close(fd)
	}
	return errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ENODEV)
}

func lacksIPv6() bool {
	fd, err := unix.Socket(unix.AF_INET6, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err == nil {
		unix.Close(fd)
	}
	return errors.Is(err, unix.EAFNOSUPPORT)
}

// lacksSubsystem asks a subsystem of nfnetlink for the counters of conntrack.
func lacksSubsystem(subsystem int) bool {
	const getStatistics = 5 // IPCTNL_MSG_CT_GET_STATS
	answers, err := exchange(netfilterRequest(subsystem<<8|getStatistics, unix.NLM_F_ACK, unix.AF_UNSPEC))
	return errors.Is(err, unix.EPROTONOSUPPORT) || err == nil && answers[0] == unix.EINVAL
}

// expression is an expression of nftables that has a module of its own.
type expression struct {
	name string
	hostfit.Feature
}

func expressions(f schema.Family) []expression {
	out := []expression{
		{"counter", hostfit.Feature{Module: "nft_counter", Option: "NFT_COUNTER"}}, // newer kernels have it in nf_tables
		{"ct", hostfit.Feature{Module: "nft_ct", Option: "NFT_CT"}},
		{"nat", hostfit.Feature{Module: "nft_nat", Option: "NFT_NAT"}},
		{"masq", hostfit.Feature{Module: "nft_masq", Option: "NFT_MASQ"}},
		{"redir", hostfit.Feature{Module: "nft_redir", Option: "NFT_REDIR"}},
		{"numgen", hostfit.Feature{Module: "nft_numgen", Option: "NFT_NUMGEN"}},
		{"hash", hostfit.Feature{Module: hostfit.ModuleHash, Option: "NFT_HASH"}},
	}

	lower, upper := strings.ToLower(f.String()), strings.ToUpper(f.String())
	return append(out,
		expression{"fib", hostfit.Feature{Module: "nft_fib_" + lower, Option: "NFT_FIB_" + upper, Family: f}},
		expression{"reject", hostfit.Feature{Module: "nft_reject_" + lower, Option: "NFT_REJECT_" + upper, Family: f}})
}

// bothFamilies stands for the family inet, which the table of the firewall has.
const bothFamilies schema.Family = 0

// probeRules returns what nftables lacks for a family. It sends a batch without an end, which the kernel aborts.
func probeRules(f schema.Family, wanted []expression) []hostfit.Feature {
	const begin, table, chain, natChain, firstRule = 0, 1, 2, 3, 4 // indices of the requests

	answers, err := exchange(probeBatch(f, wanted)...)
	switch {
	case errors.Is(err, unix.EPROTONOSUPPORT), err == nil && answers[begin] == unix.EOPNOTSUPP:
		return []hostfit.Feature{{Module: "nf_tables", Option: "NF_TABLES"}}
	case err != nil:
		return nil
	case answers[table] == unix.EOPNOTSUPP && f == bothFamilies:
		return []hostfit.Feature{hostfit.FirewallFeatures.Table}
	case answers[table] == unix.EOPNOTSUPP:
		return []hostfit.Feature{{Module: "nf_tables", Option: "NF_TABLES_" + strings.ToUpper(f.String()), Family: f}}
	case answers[table] != 0 || answers[chain] != 0: // the other errors would follow from that
		return nil
	}

	var missing []hostfit.Feature
	if answers[natChain] == unix.ENOENT && f != bothFamilies {
		missing = append(missing, hostfit.Feature{Module: "nft_chain_nat", Option: "NFT_NAT"})
	}
	for i, e := range wanted {
		if answers[firstRule+i] == unix.ENOENT {
			missing = append(missing, e.Feature)
		}
	}
	return missing
}

// probeBatch returns requests for a table, a chain, a NAT chain on a hook that has none, and a rule for each expression.
func probeBatch(f schema.Family, wanted []expression) []*nl.NetlinkRequest {
	family := map[schema.Family]int{schema.IPv4: unix.NFPROTO_IPV4, schema.IPv6: unix.NFPROTO_IPV6, bothFamilies: unix.NFPROTO_INET}[f]

	text := func(kind int, value string) *nl.RtAttr { return nl.NewRtAttr(kind, nl.ZeroTerminated(value)) }
	create := func(kind int, attributes ...*nl.RtAttr) *nl.NetlinkRequest {
		request := netfilterRequest(unix.NFNL_SUBSYS_NFTABLES<<8|kind, unix.NLM_F_CREATE, family)
		request.AddData(text(unix.NFTA_TABLE_NAME, "poplin-probe")) // the first attribute of chains and rules, too
		for _, a := range attributes {
			request.AddData(a)
		}
		return request
	}

	begin := nl.NewNetlinkRequest(unix.NFNL_MSG_BATCH_BEGIN, 0)
	begin.AddRawData([]byte{unix.AF_UNSPEC, unix.NFNETLINK_V0, 0, unix.NFNL_SUBSYS_NFTABLES})

	hook := nl.NewRtAttr(unix.NLA_F_NESTED|unix.NFTA_CHAIN_HOOK, nil)
	hook.AddRtAttr(unix.NFTA_HOOK_HOOKNUM, nl.BEUint32Attr(unix.NF_INET_FORWARD))
	hook.AddRtAttr(unix.NFTA_HOOK_PRIORITY, nl.BEUint32Attr(0))

	batch := []*nl.NetlinkRequest{
		begin,
		create(unix.NFT_MSG_NEWTABLE),
		create(unix.NFT_MSG_NEWCHAIN, text(unix.NFTA_CHAIN_NAME, "rules")),
		create(unix.NFT_MSG_NEWCHAIN, text(unix.NFTA_CHAIN_NAME, "nat"), text(unix.NFTA_CHAIN_TYPE, "nat"), hook),
	}
	for _, e := range wanted {
		list := nl.NewRtAttr(unix.NLA_F_NESTED|unix.NFTA_RULE_EXPRESSIONS, nil)
		item := list.AddRtAttr(unix.NLA_F_NESTED|unix.NFTA_LIST_ELEM, nil)
		item.AddRtAttr(unix.NFTA_EXPR_NAME, nl.ZeroTerminated(e.name))

		// No expression accepts this number. It has four bytes, because the kernel logs attributes of a wrong length.
		// A counter has no such attribute, and ends with the aborted batch.
		if e.name != "counter" {
			item.AddRtAttr(unix.NLA_F_NESTED|unix.NFTA_EXPR_DATA, nil).AddRtAttr(1, nl.BEUint32Attr(math.MaxUint32))
		}

		batch = append(batch, create(unix.NFT_MSG_NEWRULE, text(unix.NFTA_RULE_CHAIN, "rules"), list))
	}
	return batch
}

func netfilterRequest(kind, flags, family int) *nl.NetlinkRequest {
	request := nl.NewNetlinkRequest(kind, flags)
	request.AddData(&nl.Nfgenmsg{NfgenFamily: uint8(family), Version: unix.NFNETLINK_V0})
	return request
}

// exchange sends requests to nfnetlink in one datagram, and returns the error of each, or 0. The kernel
// has answered when the datagram is sent.
func exchange(requests ...*nl.NetlinkRequest) ([]unix.Errno, error) {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.NETLINK_NETFILTER)
	if err != nil {
		return nil, err
	}
	defer unix.Close(fd)

	var datagram []byte
	for i, r := range requests {
		r.Seq = uint32(i)
		datagram = append(datagram, r.Serialize()...)
	}
	if _, err := unix.Write(fd, datagram); err != nil {
		return nil, err
	}

	answers := make([]unix.Errno, len(requests))
	for buffer := make([]byte, 1<<13); ; {
		n, err := unix.Read(fd, buffer)
		if errors.Is(err, unix.EAGAIN) {
			return answers, nil
		}
		if err != nil {
			return nil, err
		}

		messages, _ := syscall.ParseNetlinkMessage(buffer[:n])
		for _, m := range messages {
			if m.Header.Type == unix.NLMSG_ERROR && len(m.Data) >= 4 && int(m.Header.Seq) < len(answers) {
				answers[m.Header.Seq] = unix.Errno(-int32(binary.NativeEndian.Uint32(m.Data)))
			}
		}
	}
}
