package nft

import (
	"encoding/json"
	"flag"
	"fmt"
	"net/netip"
	"os"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/hosttest"
	"github.com/poplin-net/poplin/reconciler/nft/ruleset"
	"github.com/poplin-net/poplin/reconciler/object"
	"github.com/poplin-net/poplin/schema"
)

var update = flag.Bool("update", false, "rewrite testdata")

// goldenVersion is the nft version that wrote testdata: that of the oldest
// supported distribution.
const goldenVersion = "v1.0.6"

// nfts returns the nft programs to test: the installed one and, if set, the
// newer one in POPLIN_TEST_NFT (.ci/newest-nft downloads it).
func nfts() []string {
	if newest := os.Getenv("POPLIN_TEST_NFT"); newest != "" {
		return []string{"nft", newest}
	}
	return []string{"nft"}
}

func TestListSkeleton(t *testing.T) {
	hosttest.Need(t, "nft")
	n := newNetns(t)
	h := host(nil)
	h.Objects = append(h.Objects, object.NewTable(schema.Bridge))
	for _, f := range schema.Families() {
		h.Objects = append(h.Objects, object.Chain{Family: f, Slots: 3}, object.Chain{Family: f, Slots: 3, NodePort: true},
			object.Chain{Family: f, Slots: 2, Local: true}, object.Chain{Family: f, Slots: 2, Local: true, NodePort: true})
		h.Objects = append(h.Objects,
			object.Chain{Family: f, Method: object.MethodPolicyForward}, object.Chain{Family: f, Method: object.MethodPolicyInput})
		for _, c := range []object.Chain{{Method: object.MethodSticky, ID: 2, Slots: 3}, {Method: object.MethodStick, ID: 1},
			{Method: object.MethodHash, Slots: 1021}, {Method: object.MethodHash, Slots: 16381, NodePort: true, Local: true},
			{Method: object.MethodSticky, ID: 1, Slots: 1, NodePort: true, Local: true}, {Method: object.MethodStick, NodePort: true, Local: true}} {
			if c.Family = f; c.Method != object.MethodHash {
				c.Timeout = 10800
			}
			h.Objects = append(h.Objects, c)
			if c.Method == object.MethodSticky {
				h.Objects = append(h.Objects, c.Recall())
			}
		}
	}
	applyState(t, target(t, n), state(h))
	for _, nft := range nfts() {
		skeletonIsGolden(t, n, nft)
	}
}

func skeletonIsGolden(t *testing.T, n *netns, nft string) {
	version := n.run(nft + " --version")
	for _, f := range ruleset.Families() {
		got := n.run(nft + " list table " + f.NFT() + " poplin")
		golden := "testdata/" + f.NFT() + ".nft"
		if !strings.Contains(version, goldenVersion) {
			t.Logf("%s prints another syntax; %s is for %s", strings.TrimSpace(version), golden, goldenVersion)
			continue
		}
		if *update {
			if err := os.WriteFile(golden, []byte(got), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		want, err := os.ReadFile(golden)
		if err != nil {
			t.Fatal(err)
		}
		if got != string(want) {
			t.Errorf("%s: got\n%s", golden, got)
		}
	}
}

func TestListElements(t *testing.T) {
	hosttest.Need(t, "nft")
	n := newNetns(t)
	want := web()
	applyState(t, target(t, n), want)
	for _, nft := range nfts() {
		t.Run(strings.Fields(n.run(nft + " --version"))[1], func(t *testing.T) { checkListing(t, n, nft, want) })
	}
}

// checkListing checks that nft lists every object, as text and as JSON.
func checkListing(t *testing.T, n *netns, nft string, want reconciler.State) {
	text := strings.Join(strings.Fields(n.run(nft+" list ruleset")), " ")
	var listing struct{ Nftables []map[string]json.RawMessage }
	if err := json.Unmarshal([]byte(n.run(nft+" -j list ruleset")), &listing); err != nil {
		t.Fatal(err)
	}
	elements := map[string]string{} // by family and set
	for _, item := range listing.Nftables {
		for _, kind := range []string{"set", "map"} {
			var s struct {
				Family, Name string
				Elem         json.RawMessage
			}
			if raw, ok := item[kind]; ok {
				if err := json.Unmarshal(raw, &s); err != nil {
					t.Fatal(err)
				}
				elements[s.Family+" "+s.Name] = string(s.Elem)
			}
		}
	}
	for _, o := range want.Objects() {
		switch o := o.(type) {
		case object.Chain:
			if !strings.Contains(text, "chain "+o.Name()+" {") {
				t.Errorf("not in the text: %s", o)
			}
		case object.Element:
			line, tree := nftText(o)
			if !strings.Contains(text, line) {
				t.Errorf("not in the text: %s", line)
			}
			if got := strings.Join(strings.Fields(elements[o.Family.NFT()+" "+string(o.Set)]), ""); !strings.Contains(got, tree) {
				t.Errorf("not in the JSON of %s: %s\n%s", o.Set, tree, got)
			}
		}
	}
}

// nftText returns an element as nft lists it, in text and in JSON.
func nftText(e object.Element) (text, tree string) {
	switch {
	case ruleset.IsRange(e):
		return nftPrefix(e.Prefix)
	case e.Set == object.SetPicks:
		number := nftNumber(e.Slot)
		return fmt.Sprintf("%s : goto %s", number, e.Chain), fmt.Sprintf(`%q,{"goto":{"target":%q}}`, number, e.Chain)
	case e.Set == object.SetClusterAddresses || e.Set == object.SetLoadBalancerAddresses || e.Set == object.SetPeers:
		return e.Address.String(), fmt.Sprintf("%q", e.Address)
	case e.MAC != object.MAC{}:
		return fmt.Sprintf("%q . %s . %s", e.Link, e.MAC, e.Address), fmt.Sprintf(`{"concat":[%q,%q,%q]}`, e.Link, e.MAC, e.Address)
	case e.Set == object.SetHairpin:
		return fmt.Sprintf("%s . %[1]s", e.Address), fmt.Sprintf(`{"concat":["%s","%[1]s"]}`, e.Address)
	}
	var words, leaves []string
	if e.Address.IsValid() {
		words, leaves = append(words, e.Address.String()), append(leaves, fmt.Sprintf("%q", e.Address))
	}
	if e.Protocol != 0 {
		words, leaves = append(words, e.Protocol.NFT()), append(leaves, fmt.Sprintf("%q", e.Protocol.NFT()))
	}
	if e.Port != 0 {
		words, leaves = append(words, fmt.Sprint(e.Port)), append(leaves, fmt.Sprint(e.Port))
	}
	if e.Target.IsValid() || e.Set == object.SetSticky {
		words, leaves = append(words, fmt.Sprintf("0x%08x", e.Slot)), append(leaves, fmt.Sprint(e.Slot))
	}
	if e.Prefix.IsValid() {
		text, tree := nftPrefix(e.Prefix)
		words, leaves = append(words, text), append(leaves, tree)
	}
	text = strings.Join(words, " . ")
	tree = `{"concat":[` + strings.Join(leaves, ",") + `]}`
	if e.Link != "" {
		tree = fmt.Sprintf("%q", e.Link)
		text = tree
	}
	switch {
	case e.Target.IsValid():
		text += fmt.Sprintf(" : %s . %d", e.Target.Addr(), e.Target.Port())
		tree += fmt.Sprintf(`,{"concat":[%q,%d]}`, e.Target.Addr(), e.Target.Port())
	case ruleset.Layouts(e.Family)[e.Set].Counts:
		text += " counter packets 0 bytes 0"
	case e.Set == object.SetServices:
		slots, _ := object.NumberOf(e.Chain)
		text += " : " + nftNumber(slots)
		tree += fmt.Sprintf(",%q", nftNumber(slots))
	case e.Number != 0:
		text += " : " + nftNumber(e.Number)
		tree += fmt.Sprintf(",%q", nftNumber(e.Number))
	case e.Chain != "":
		text += " : goto " + e.Chain
		tree += fmt.Sprintf(`,{"goto":{"target":%q}}`, e.Chain)
	}
	return text, tree
}

// nftNumber returns a priority as nft lists it.
func nftNumber(n uint32) string {
	if n == 0 {
		return "none"
	}
	return fmt.Sprintf("%x:%x", n>>16, n&0xffff)
}

func nftPrefix(p netip.Prefix) (text, tree string) {
	if p.IsSingleIP() {
		return p.Addr().String(), fmt.Sprintf("%q", p.Addr())
	}
	return p.String(), fmt.Sprintf(`{"prefix":{"addr":%q,"len":%d}}`, p.Addr(), p.Bits())
}
