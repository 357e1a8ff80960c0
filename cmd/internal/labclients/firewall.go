//go:build linux

package main

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"strconv"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"
)

const firewallUsage = `usage: firewall add FAMILY TABLE HOOK accept|drop
       firewall accept|drop|reject FAMILY TABLE HOOK [MATCH]...
       firewall insert rule FAMILY TABLE HOOK [MATCH]... accept|drop|reject
       firewall delete FAMILY TABLE
MATCH: iifname LINK, oifname LINK, saddr PREFIX, daddr PREFIX, tcp, udp, icmp, sport PORT, dport PORT, longer BYTES`

// firewall is a program for scripts. It does what an administrator does with
// nft, on systems without nft.
//
//	firewall add FAMILY TABLE HOOK accept|drop
//
// creates a table with a base chain that has the name of its hook, and sets the
// chain's policy.
//
//	firewall accept|drop|reject FAMILY TABLE HOOK [MATCH]...
//
// inserts a rule before all others, so the last command wins. It creates a
// missing chain with the policy accept. The rule applies to packets for which
// all matches are true. A port must follow tcp or udp, and "longer" compares
// the length of an IPv4 packet.
//
//	firewall insert rule FAMILY TABLE HOOK [MATCH]... accept|drop|reject
//
// does the same in the syntax of nft. saddr and daddr may follow ip or ip6, and
// meta l4proto 1 means icmp.
//
//	firewall delete FAMILY TABLE
//
// deletes the table. FAMILY is ip, ip6, inet or bridge; HOOK is prerouting,
// input, forward, output or postrouting. To block tunnels to node-1:
//
//	lab exec node-1 -- firewall drop ip cut input udp dport 8285
func firewall() {
	if err := runFirewall(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "firewall:", err)
		os.Exit(1)
	}
}

func runFirewall(args []string) error {
	if last := len(args) - 1; last > 1 && args[0] == "insert" {
		args = append([]string{args[last]}, args[2:last]...)
	}
	if len(args) < 3 {
		return errors.New(firewallUsage)
	}
	family, ok := map[string]nftables.TableFamily{"ip": nftables.TableFamilyIPv4, "ip6": nftables.TableFamilyIPv6,
		"inet": nftables.TableFamilyINet, "bridge": nftables.TableFamilyBridge}[args[1]]
	if !ok {
		return fmt.Errorf("unknown family %q\n%s", args[1], firewallUsage)
	}
	conn, err := nftables.New()
	if err != nil {
		return err
	}
	table := &nftables.Table{Family: family, Name: args[2]}
	if args[0] == "delete" && len(args) == 3 {
		conn.DelTable(table)
		return conn.Flush()
	}
	if len(args) < 4 {
		return errors.New(firewallUsage)
	}
	hook, ok := map[string]*nftables.ChainHook{"prerouting": nftables.ChainHookPrerouting, "input": nftables.ChainHookInput,
		"forward": nftables.ChainHookForward, "output": nftables.ChainHookOutput, "postrouting": nftables.ChainHookPostrouting}[args[3]]
	if !ok {
		return fmt.Errorf("unknown hook %q\n%s", args[3], firewallUsage)
	}
	// Without Policy, a new chain accepts, and an existing one keeps its policy.
	chain := &nftables.Chain{Table: conn.AddTable(table), Name: args[3], Type: nftables.ChainTypeFilter, Hooknum: hook, Priority: nftables.ChainPriorityFilter}
	if args[0] == "add" {
		policies := []string{"drop", "accept"} // in the order of their numbers
		if len(args) != 5 || !slices.Contains(policies, args[4]) {
			return errors.New(firewallUsage)
		}
		policy := nftables.ChainPolicy(slices.Index(policies, args[4]))
		chain.Policy = &policy
		conn.AddChain(chain)
		return conn.Flush()
	}
	rule, err := firewallRule(args[4:], args[0])
	if err != nil {
		return fmt.Errorf("%w\n%s", err, firewallUsage)
	}
	conn.InsertRule(&nftables.Rule{Table: table, Chain: conn.AddChain(chain), Exprs: rule})
	return conn.Flush()
}

// firewallRule returns the expressions of a rule.
func firewallRule(matches []string, verdict string) ([]expr.Any, error) {
	var out []expr.Any
	for len(matches) > 0 {
		name := matches[0]
		if protocol, ok := map[string]byte{"tcp": unix.IPPROTO_TCP, "udp": unix.IPPROTO_UDP, "icmp": unix.IPPROTO_ICMP, "1": unix.IPPROTO_ICMP}[name]; ok {
			out = append(out, &expr.Meta{Key: expr.MetaKeyL4PROTO, Register: 1}, &expr.Cmp{Register: 1, Data: []byte{protocol}})
			matches = matches[1:]
			continue
		}
		if name == "ip" || name == "ip6" || name == "meta" || name == "l4proto" {
			matches = matches[1:]
			continue
		}
		if len(matches) < 2 {
			return nil, fmt.Errorf("incomplete match %q", name)
		}
		match, err := firewallMatch(name, matches[1])
		if err != nil {
			return nil, err
		}
		out, matches = append(out, match...), matches[2:]
	}
	switch verdict {
	case "accept":
		return append(out, &expr.Counter{}, &expr.Verdict{Kind: expr.VerdictAccept}), nil
	case "drop":
		return append(out, &expr.Counter{}, &expr.Verdict{Kind: expr.VerdictDrop}), nil
	case "reject":
		return append(out, &expr.Counter{}, &expr.Reject{Type: unix.NFT_REJECT_ICMPX_UNREACH, Code: unix.NFT_REJECT_ICMPX_ADMIN_PROHIBITED}), nil
	}
	return nil, fmt.Errorf("unknown command %q", verdict)
}

// firewallMatch returns the expressions of a match with an argument.
func firewallMatch(name, argument string) ([]expr.Any, error) {
	switch name {
	case "iifname", "oifname":
		key := map[string]expr.MetaKey{"iifname": expr.MetaKeyIIFNAME, "oifname": expr.MetaKeyOIFNAME}[name]
		link := make([]byte, unix.IFNAMSIZ)
		copy(link, argument)
		return []expr.Any{&expr.Meta{Key: key, Register: 1}, &expr.Cmp{Register: 1, Data: link}}, nil
	case "saddr", "daddr":
		return matchPrefix(name, argument)
	}
	n, err := strconv.ParseUint(argument, 10, 16)
	data := binary.BigEndian.AppendUint16(nil, uint16(n))
	field, ok := map[string]struct {
		base   expr.PayloadBase
		offset uint32
		op     expr.CmpOp
	}{
		"sport":  {expr.PayloadBaseTransportHeader, 0, expr.CmpOpEq},
		"dport":  {expr.PayloadBaseTransportHeader, 2, expr.CmpOpEq},
		"longer": {expr.PayloadBaseNetworkHeader, 2, expr.CmpOpGt},
	}[name]
	if !ok || err != nil {
		return nil, fmt.Errorf("unknown match %q %q", name, argument)
	}
	return []expr.Any{&expr.Payload{DestRegister: 1, Base: field.base, Offset: field.offset, Len: 2},
		&expr.Cmp{Op: field.op, Register: 1, Data: data}}, nil
}

// matchPrefix returns the expressions that match the source or destination of
// packets with an address or a prefix.
func matchPrefix(name, argument string) ([]expr.Any, error) {
	prefix, err := netip.ParsePrefix(argument)
	if err != nil {
		address, err := netip.ParseAddr(argument)
		if err != nil {
			return nil, err
		}
		prefix = netip.PrefixFrom(address, address.BitLen())
	}
	protocol, offset := uint16(unix.ETH_P_IP), uint32(12)
	if prefix.Addr().Is6() {
		protocol, offset = unix.ETH_P_IPV6, 8
	}
	length := uint32(prefix.Addr().BitLen() / 8)
	if name == "daddr" {
		offset += length
	}
	mask := make([]byte, length)
	for bit := range prefix.Bits() {
		mask[bit/8] |= 0x80 >> (bit % 8)
	}
	return []expr.Any{
		&expr.Meta{Key: expr.MetaKeyPROTOCOL, Register: 1}, &expr.Cmp{Register: 1, Data: binary.BigEndian.AppendUint16(nil, protocol)},
		&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseNetworkHeader, Offset: offset, Len: length},
		&expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: length, Mask: mask, Xor: make([]byte, length)},
		&expr.Cmp{Register: 1, Data: prefix.Masked().Addr().AsSlice()},
	}, nil
}
