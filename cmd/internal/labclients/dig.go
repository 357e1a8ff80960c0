//go:build linux

package main

import (
	"fmt"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/miekg/dns"
)

// digger has the options of dig(1) that scripts use.
type digger struct {
	server              string
	client              dns.Client
	tries               int
	ignoreTruncation    bool
	short, all          bool
	comments, answer    bool
	keepsOpen           bool
	noEDNS, noRecursion bool
	class               uint16
	opcode              int
	version             uint8 // of EDNS
	conn                *dns.Conn
}

// dig is a program for scripts, with the options of dig(1) that they use.
func dig() {
	d := &digger{tries: 3, all: true, class: dns.ClassINET}
	d.client = dns.Client{Net: "udp", UDPSize: 1232, Timeout: 5 * time.Second}
	var words []string
	for _, a := range os.Args[1:] {
		switch {
		case a[0] == '@':
			d.server = net.JoinHostPort(a[1:], "53")
		case a[0] == '+':
			d.option(a[1:])
		default:
			words = append(words, a)
		}
	}
	for len(words) > 0 {
		name, kind := words[0], dns.TypeA
		words = words[1:]
		if name == "-x" {
			name, _ = dns.ReverseAddr(words[0]) // an address
			kind, words = dns.TypePTR, words[1:]
		} else if len(words) > 0 {
			words[0], _, _ = strings.Cut(words[0], "=") // ixfr=SERIAL
			if t, ok := dns.StringToType[strings.ToUpper(words[0])]; ok {
				kind, words = t, words[1:]
			}
		}
		if len(words) > 1 && words[0] == "-c" {
			d.class, words = dns.StringToClass[words[1]], words[2:]
		}
		if err := d.query(name, kind); err != nil {
			fmt.Println(";; communications error:", err)
			os.Exit(9)
		}
	}
}

func (d *digger) option(o string) {
	name, value, _ := strings.Cut(o, "=")
	n, _ := strconv.Atoi(value) // 0 without a value
	switch name {
	case "short":
		d.short = true
	case "noall":
		d.all = false
	case "comments":
		d.comments = true
	case "answer":
		d.answer = true
	case "tcp":
		d.client.Net = "tcp"
	case "opcode":
		d.opcode = dns.StringToOpcode[value]
	case "edns":
		d.version = uint8(n)
	case "noedns":
		d.noEDNS = true
	case "norecurse":
		d.noRecursion = true
	case "keepopen":
		d.keepsOpen = true
	case "ignore":
		d.ignoreTruncation = true
	case "bufsize":
		d.client.UDPSize = uint16(n)
	case "tries":
		d.tries = n
	case "time":
		d.client.Timeout = time.Duration(n) * time.Second
	}
}

func (d *digger) query(name string, kind uint16) error {
	q := new(dns.Msg).SetQuestion(dns.Fqdn(name), kind)
	q.Question[0].Qclass, q.RecursionDesired = d.class, !d.noRecursion
	q.Opcode = d.opcode
	if !d.noEDNS {
		q.SetEdns0(d.client.UDPSize, false)
		q.IsEdns0().SetVersion(d.version)
	}
	transfer := kind == dns.TypeAXFR || kind == dns.TypeIXFR
	if transfer {
		d.client.Net = "tcp"
	}
	var m *dns.Msg
	var err error
	for try := 0; try < d.tries && (try == 0 || err != nil); try++ {
		m, err = d.exchange(q)
	}
	if err != nil {
		return err
	}
	if transfer && m.Rcode != dns.RcodeSuccess {
		fmt.Println("; Transfer failed.")
		return nil
	}
	d.print(m)
	return nil
}

func (d *digger) exchange(q *dns.Msg) (*dns.Msg, error) {
	if d.keepsOpen {
		if d.conn == nil {
			conn, err := d.client.Dial(d.server)
			if err != nil {
				return nil, err
			}
			d.conn = conn
		}
		m, _, err := d.client.ExchangeWithConn(q, d.conn)
		return m, err
	}
	m, _, err := d.client.Exchange(q, d.server)
	if err == nil && m.Truncated && !d.ignoreTruncation {
		tcp := d.client
		tcp.Net = "tcp"
		m, _, err = tcp.Exchange(q, d.server)
	}
	return m, err
}

func (d *digger) print(m *dns.Msg) {
	if d.short {
		for _, r := range m.Answer {
			fmt.Println(strings.TrimPrefix(r.String(), r.Header().String()))
		}
		return
	}
	if d.all || d.comments {
		header := strings.NewReplacer(";; opcode", ";; ->>HEADER<<- opcode", "BADSIG", "BADVERS").Replace(m.MsgHdr.String())
		fmt.Printf("%s QUERY: %d, ANSWER: %d, AUTHORITY: %d, ADDITIONAL: %d\n",
			header, len(m.Question), len(m.Answer), len(m.Ns), len(m.Extra))
	}
	d.section("ANSWER", m.Answer, d.all || d.answer)
	d.section("AUTHORITY", m.Ns, d.all)
	d.section("ADDITIONAL", slices.DeleteFunc(slices.Clone(m.Extra), func(r dns.RR) bool { return r.Header().Rrtype == dns.TypeOPT }), d.all)
}

func (d *digger) section(name string, records []dns.RR, shown bool) {
	if !shown || len(records) == 0 {
		return
	}
	if d.all || d.comments {
		fmt.Printf("\n;; %s SECTION:\n", name)
	}
	for _, r := range records {
		fmt.Println(r)
	}
}
