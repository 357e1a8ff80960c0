//go:build linux

package main

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/signal"
	"slices"
	"strings"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
)

// tables is a program for scripts. It prints the kernel's nftables as sorted
// lines, without counters:
//
//	FAMILY TABLE chain NAME ...
//	FAMILY TABLE SET { KEY : VALUE }
//
// "tables -a" also prints rules and handles. "tables monitor FILE" writes each
// change to FILE until it is killed, and creates FILE when it is listening.
// "tables delete LINE" deletes the elements whose lines start with LINE, and
// "tables flush" deletes everything. "tables own NAME" keeps other programs
// from the table inet NAME until it is killed.
func tables() {
	var err error
	switch {
	case len(os.Args) == 3 && os.Args[1] == "monitor":
		err = monitorTables(os.Args[2])
	case len(os.Args) == 3 && os.Args[1] == "delete":
		err = deleteElements(os.Args[2])
	case len(os.Args) == 3 && os.Args[1] == "own":
		err = ownTable(os.Args[2])
	case len(os.Args) == 2 && os.Args[1] == "flush":
		var c *nftables.Conn
		if c, err = nftables.New(); err == nil {
			c.FlushRuleset()
			err = c.Flush()
		}
	default:
		var lines []string
		lines, err = listTables(len(os.Args) == 2 && os.Args[1] == "-a")
		slices.Sort(lines)
		fmt.Print(strings.Join(lines, ""))
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "tables:", err)
		os.Exit(1)
	}
}

func ownTable(name string) error {
	c, err := nftables.New(nftables.AsLasting())
	if err != nil {
		return err
	}
	defer c.CloseLasting()

	table := c.CreateTable(&nftables.Table{Family: nftables.TableFamilyINet, Name: name, Flags: nftables.TableFlagOwner})
	c.AddChain(&nftables.Chain{Table: table, Name: "owned"})
	if err := c.Flush(); err != nil {
		return err
	}

	killed := make(chan os.Signal, 1)
	signal.Notify(killed, unix.SIGTERM, unix.SIGINT)
	<-killed
	return nil
}

func listTables(rulesToo bool) ([]string, error) {
	c, err := nftables.New(nftables.AsLasting()) // not a socket for each set
	if err != nil {
		return nil, err
	}
	defer c.CloseLasting()
	list, err := c.ListTables()
	if err != nil {
		return nil, err
	}
	chains, err := c.ListChains()
	if err != nil {
		return nil, err
	}
	var lines []string
	for _, t := range list {
		lines = append(lines, fmt.Sprintf("%s table\n", tableName(t)))
		sets, err := c.GetSets(t)
		if err != nil {
			return nil, err
		}
		for _, s := range sets {
			elements, err := c.GetSetElements(s)
			if err != nil {
				return nil, err
			}
			lines = append(lines, fmt.Sprintf("%s set %s\n", tableName(t), s.Name))
			lines = append(lines, elementLines(t, s, elements)...)
		}
	}
	for _, chain := range chains {
		line := fmt.Sprintf("%s chain %s %s", tableName(chain.Table), chain.Name, chain.Type)
		if chain.Hooknum != nil {
			line += fmt.Sprintf(" hook %d priority %d policy %d", *chain.Hooknum, *chain.Priority, *chain.Policy)
		}
		lines = append(lines, line+"\n")
		if !rulesToo {
			continue
		}
		rules, err := c.GetRules(chain.Table, chain)
		if err != nil {
			return nil, err
		}
		for _, r := range rules {
			lines = append(lines, ruleLine(chain, r))
		}
	}
	return lines, nil
}

func deleteElements(prefix string) error {
	c, err := nftables.New()
	if err != nil {
		return err
	}
	list, err := c.ListTables()
	if err != nil {
		return err
	}
	found := false
	for _, t := range list {
		sets, err := c.GetSets(t)
		if err != nil {
			return err
		}
		for _, s := range sets {
			elements, err := c.GetSetElements(s)
			if err != nil {
				return err
			}
			for _, e := range elements {
				if s.Interval || !strings.HasPrefix(elementLines(t, s, []nftables.SetElement{e})[0], prefix) {
					continue
				}
				found = true
				if err := c.SetDeleteElements(s, []nftables.SetElement{{Key: e.Key}}); err != nil {
					return err
				}
			}
		}
	}
	if !found {
		return fmt.Errorf("no element begins with %q", prefix)
	}
	return c.Flush()
}

func tableName(t *nftables.Table) string { return familyName(t.Family) + " " + t.Name }

func familyName(f nftables.TableFamily) string {
	return map[nftables.TableFamily]string{
		nftables.TableFamilyIPv4: "ip", nftables.TableFamilyIPv6: "ip6", nftables.TableFamilyINet: "inet",
		nftables.TableFamilyBridge: "bridge", nftables.TableFamilyNetdev: "netdev",
	}[f]
}

func ruleLine(chain *nftables.Chain, r *nftables.Rule) string {
	var parts []string
	for _, e := range r.Exprs {
		if _, counter := e.(*expr.Counter); counter {
			e = &expr.Counter{}
		}
		parts = append(parts, strings.TrimPrefix(fmt.Sprintf("%T%+v", e, e), "*expr."))
	}
	return fmt.Sprintf("%s rule %s handle %d %s\n", tableName(chain.Table), chain.Name, r.Handle, strings.Join(parts, " "))
}

// elementLines formats the elements of a set. An interval set has two elements
// per interval: its start, and the first value after it.
func elementLines(t *nftables.Table, s *nftables.Set, elements []nftables.SetElement) []string {
	slices.SortFunc(elements, func(a, b nftables.SetElement) int { return bytes.Compare(a.Key, b.Key) })
	var lines []string
	for i, e := range elements {
		if e.IntervalEnd {
			continue
		}
		last := e.KeyEnd
		if s.Interval && last == nil {
			last = bytes.Repeat([]byte{0xff}, len(e.Key))
			if i+1 < len(elements) {
				next, _ := netip.AddrFromSlice(elements[i+1].Key)
				last = next.Prev().AsSlice()
			}
		}
		text := formatData(s.KeyType, e.Key, last)
		if s.IsMap && s.DataType.Name == nftables.TypeVerdict.Name {
			text += " : " + formatVerdict(e)
		} else if s.IsMap {
			text += " : " + formatData(s.DataType, e.Val, nil)
		}
		lines = append(lines, fmt.Sprintf("%s %s { %s }\n", tableName(t), s.Name, text))
	}
	return lines
}

// formatVerdict returns the name of the chain in a verdict. It takes the
// printable characters of the encoded netlink attributes.
func formatVerdict(e nftables.SetElement) string {
	return strings.Trim(string(slices.DeleteFunc(slices.Clone(e.Val), func(b byte) bool { return b < ' ' || b > '~' })), " ")
}

// formatData formats a value or a range as nft does: 10.96.0.1 . tcp . 80.
func formatData(kind nftables.SetDatatype, first, last []byte) string {
	if last == nil {
		last = first
	}
	var parts []string
	for _, k := range nftables.ConcatSetTypeElements(kind) {
		n := int(k.Bytes)
		parts = append(parts, formatRange(k.Name, first[:n], last[:n]))
		next := min(len(first), (n+3)/4*4)
		first, last = first[next:], last[next:]
	}
	return strings.Join(parts, " . ")
}

func formatRange(kind string, first, last []byte) string {
	if bytes.Equal(first, last) {
		return formatPart(kind, first)
	}
	from, isAddress := netip.AddrFromSlice(first)
	to, _ := netip.AddrFromSlice(last)
	for bits := 0; isAddress && bits < from.BitLen(); bits++ {
		p := netip.PrefixFrom(from, bits)
		if p.Masked() == p && p.Contains(to) && !p.Contains(to.Next()) {
			return p.String()
		}
	}
	return formatPart(kind, first) + "-" + formatPart(kind, last)
}

func formatPart(kind string, data []byte) string {
	switch kind {
	case nftables.TypeIPAddr.Name, nftables.TypeIP6Addr.Name:
		address, _ := netip.AddrFromSlice(data) // data has the length of an address
		return address.String()
	case nftables.TypeInetService.Name:
		return fmt.Sprint(binary.BigEndian.Uint16(data))
	case nftables.TypeInetProto.Name:
		if name := map[byte]string{6: "tcp", 17: "udp", 132: "sctp"}[data[0]]; name != "" {
			return name
		}
	case nftables.TypeIFName.Name:
		return strings.TrimRight(string(data), "\x00")
	case nftables.TypeEtherAddr.Name:
		return net.HardwareAddr(data).String()
	case nftables.TypeMark.Name:
		return fmt.Sprint(binary.NativeEndian.Uint32(data))
	}
	if len(data) == 4 {
		return fmt.Sprint(binary.BigEndian.Uint32(data))
	}
	return fmt.Sprintf("%x", data)
}

// monitorTables writes lines like "delete element ip poplin endpoints".
func monitorTables(path string) error {
	conn, err := netlink.Dial(unix.NETLINK_NETFILTER, nil)
	if err != nil {
		return err
	}
	if err := conn.JoinGroup(unix.NFNLGRP_NFTABLES); err != nil {
		return err
	}
	file, err := os.Create(path)
	if err != nil {
		return err
	}
	changes := map[netlink.HeaderType]string{
		unix.NFT_MSG_NEWTABLE: "add table", unix.NFT_MSG_DELTABLE: "delete table",
		unix.NFT_MSG_NEWCHAIN: "add chain", unix.NFT_MSG_DELCHAIN: "delete chain",
		unix.NFT_MSG_NEWRULE: "add rule", unix.NFT_MSG_DELRULE: "delete rule",
		unix.NFT_MSG_NEWSET: "add set", unix.NFT_MSG_DELSET: "delete set",
		unix.NFT_MSG_NEWSETELEM: "add element", unix.NFT_MSG_DELSETELEM: "delete element",
	}
	for {
		messages, err := conn.Receive()
		if err != nil {
			return err
		}
		for _, m := range messages {
			change := changes[m.Header.Type&0xff]
			if change == "" {
				continue // NFT_MSG_NEWGEN
			}
			attributes, err := netlink.UnmarshalAttributes(m.Data[4:])
			if err != nil {
				return err
			}
			line := change + " " + familyName(nftables.TableFamily(m.Data[0]))
			for _, a := range attributes {
				// Attributes 1 and 2 are the names of the table and of the set or the rule's
				// chain. For chains, attribute 2 is the handle and 3 the name.
				text := strings.TrimRight(string(a.Data), "\x00")
				if a.Type == 1 || a.Type == 2 && !strings.HasSuffix(change, "chain") || a.Type == 3 && strings.HasSuffix(change, "chain") {
					line += " " + text
				}
			}
			fmt.Fprintln(file, line)
		}
	}
}
