package nft

import (
	"fmt"
	"net"
	"net/netip"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/txtar"

	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/nft/ruleset"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

// TestCompilerGoldens applies the nftables objects of the compiler's goldens
// one after another.
func TestCompilerGoldens(t *testing.T) {
	t.Parallel()
	paths, err := filepath.Glob("../compile/testdata/*.txtar")
	if err != nil || len(paths) == 0 {
		t.Fatal("no goldens", err)
	}
	n := newNetns(t)
	x := target(t, n)
	for _, path := range paths {
		archive, err := txtar.ParseFile(path)
		if err != nil {
			t.Fatal(err)
		}
		for _, f := range archive.Files {
			if f.Name == "desired" {
				want := parseGolden(t, string(f.Data))
				applyState(t, x, want)
				expect(t, n, x, want)
			}
		}
	}
}

// parseGolden parses the lines with nftables objects.
func parseGolden(t *testing.T, text string) reconciler.State {
	t.Helper()
	var groups []*reconciler.Group
	for line := range strings.Lines(text) {
		if !strings.HasPrefix(line, " ") {
			groups = append(groups, &reconciler.Group{Name: strings.TrimSpace(line)})
			continue
		}
		words := strings.Fields(line)
		g := groups[len(groups)-1]
		switch {
		case words[0] == "table":
			g.Objects = append(g.Objects, object.NewTable(familyNamed(words[1])))
		case words[0] == "chain":
			c, ok := ruleset.ParseChain(familyNamed(words[1]), words[3])
			if !ok {
				t.Fatal(line)
			}
			g.Objects = append(g.Objects, c)
		case words[0] == "element":
			f := familyNamed(words[1])
			l, ok := ruleset.ChainLayout(f, object.SetName(words[3]))
			if !ok {
				l = ruleset.Layouts(f)[object.SetName(words[3])]
			}
			e := object.Element{Family: f, Set: l.Name}
			_, rest, _ := strings.Cut(line, "{ ")
			key, value, _ := strings.Cut(strings.TrimSuffix(strings.TrimSpace(rest), " }"), " : ")
			parts := strings.Split(key, " . ")
			if value != "" {
				parts = append(parts, strings.Split(strings.TrimPrefix(value, "goto "), " . ")...)
			}
			for i, p := range append(l.Key[:len(l.Key):len(l.Key)], l.Value...) {
				setField(t, &e, p, parts[i])
			}
			if strings.TrimSpace(line) != e.String() {
				t.Fatalf("%s became %s", strings.TrimSpace(line), e)
			}
			g.Objects = append(g.Objects, e)
		}
	}
	return reconciler.NewState(groups...)
}

// setField parses one field of an element.
func setField(t *testing.T, e *object.Element, p ruleset.Field, text string) {
	t.Helper()
	number := func(text string) uint64 {
		n, err := strconv.ParseUint(text, 10, 32)
		if err != nil {
			t.Fatal(err)
		}
		return n
	}
	switch p {
	case ruleset.FieldAddress, ruleset.FieldSameAddress, ruleset.FieldIPv4, ruleset.FieldIPv6:
		e.Address = netip.MustParseAddr(text)
	case ruleset.FieldLink:
		e.Link = text
	case ruleset.FieldMAC:
		mac, err := net.ParseMAC(text)
		if err != nil {
			t.Fatal(err)
		}
		e.MAC = object.MAC(mac)
	case ruleset.FieldPrefix:
		e.Prefix = netip.MustParsePrefix(text)
	case ruleset.FieldProtocol:
		e.Protocol = map[string]schema.Protocol{"tcp": schema.TCP, "udp": schema.UDP, "sctp": schema.SCTP}[text]
	case ruleset.FieldPort:
		e.Port = uint16(number(text))
	case ruleset.FieldSlot, ruleset.FieldNumber:
		e.Slot = uint32(number(text))
	case ruleset.FieldTargetAddress:
		e.Target = netip.AddrPortFrom(netip.MustParseAddr(text), 0)
	case ruleset.FieldTargetPort:
		e.Target = netip.AddrPortFrom(e.Target.Addr(), uint16(number(text)))
	case ruleset.FieldChain, ruleset.FieldNumbered:
		e.Chain = text
	default: // Number, as nft lists a priority
		var high, low uint32
		if _, err := fmt.Sscanf(text, "%x:%x", &high, &low); err != nil {
			t.Fatal(err)
		}
		e.Number = high<<16 | low
	}
}

// familyNamed returns the family that nftables calls ip, ip6 or bridge.
func familyNamed(name string) schema.Family {
	for _, f := range ruleset.Families() {
		if f.NFT() == name {
			return f
		}
	}
	return 0
}
