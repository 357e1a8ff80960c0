//gate:norace The package has no goroutines.

package record

import (
	"encoding/base64"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/poplin-net/poplin/overlay/ledger"
)

// longest returns a head whose fields all have the maximum length.
func longest() Head {
	long := func(n int) string { return strings.Repeat("x", n) }
	return Head{
		Entry: ledger.Entry{
			State: ledger.State{Node: long(63), ID: strings.Repeat("f", ledger.IDLength), Generation: 1 << 20, Version: 1 << 40},
			Birth: 1 << 60, Boot: "ffffffff", Stamp: 1 << 60,
			Claims: []ledger.Claim{
				{Prefix: netip.MustParsePrefix("100.100.100.0/24"), Epoch: 1 << 60, Confirmed: true},
				{Prefix: netip.MustParsePrefix("fd00:1111:2222:3333::/64"), Epoch: 1 << 60, Confirmed: true},
			},
		},
		Info: Info{
			Underlay:  []netip.Addr{netip.MustParseAddr("100.100.100.100")},
			Backend:   Backend{Kind: "wireguard", Port: 65535, VNI: maxVNI, MAC: [6]byte{2, 0, 0, 0, 0, 1}},
			PublicKey: base64.StdEncoding.EncodeToString(make([]byte, 32)),
			MTU:       65535, Revision: long(40), Digest: long(20),
			Rejected: &Rejection{long(20), strings.Repeat("\n", maxRejected)},
		},
		Gossip: netip.MustParseAddrPort("[fd00:1111:2222:3333:4444:5555:6666:7777]:65535"),
		Keys:   []string{"ffffffff", "ffffffff"}, Ledger: long(16),
	}
}

// TestHeadFits checks that a node that rejects a revision can gossip that.
func TestHeadFits(t *testing.T) {
	h := longest()
	h.Node, h.Rejected.Error = "node-1", strings.Repeat("x", maxRejected)
	if d, _ := Diff(Record{}, Record{Head: h}); d.Jump {
		t.Error("the head is too large")
	}
}

func somePods(n int) []Pod {
	var out []Pod
	for i := range n {
		out = append(out, Pod{
			Namespace: strings.Repeat("n", 63), Name: fmt.Sprintf("%s-%03d", strings.Repeat("p", 59), i),
			Addresses: []netip.Addr{netip.MustParseAddr("100.100.100.100"), netip.MustParseAddr("fd00:1111:2222:3333:4444:5555:6666:7777")}, Ready: true,
		})
	}
	return out
}

// TestDeltasFit checks that all deltas are short enough to be gossiped.
func TestDeltasFit(t *testing.T) {
	for n := range 20 {
		before := Record{Head: longest()}
		next := Record{Head: longest(), Pods: somePods(n)}
		for _, pair := range [][2]Record{{before, next}, {next, before}} {
			d, _ := Diff(pair[0], pair[1])
			if size := len(Encode(d)); size > MaxGossip {
				t.Errorf("%d pods: a message of %d bytes", n, size)
			}
		}
	}
}

func drawRecord(t *rapid.T) Record {
	r := Record{Head: Head{Entry: ledger.Entry{State: ledger.State{Node: "a", ID: strings.Repeat("a", ledger.IDLength), Generation: 1}, Birth: 1, Boot: "1"}}}
	r.MTU = rapid.IntRange(0, 3).Draw(t, "mtu")
	all := somePods(4) // all of them do not fit into one message
	for _, p := range all {
		if rapid.Bool().Draw(t, "there") {
			p.Ready = rapid.Bool().Draw(t, "ready")
			r.Pods = append(r.Pods, p)
		}
	}
	return r
}

// TestDeltaProperties checks that deltas in any order, some twice, lead to the
// record. If some are missing, the set requests the record.
func TestDeltaProperties(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var sent []Delta
		last := Record{Head: Head{Entry: drawRecord(t).Entry}}
		last.Version = 1
		s := NewSet()
		s.Put(last)
		for range rapid.IntRange(1, 4).Draw(t, "changes") {
			var d Delta
			d, last = Diff(last, drawRecord(t))
			sent = append(sent, d)
		}
		now := time.Unix(0, 0)
		jumped := false
		for _, d := range rapid.Permutation(append(slices.Clone(sent), sent[0])).Draw(t, "order") {
			jumped = jumped || d.Jump
			if s.IsNew(d) {
				s.Apply(d, now)
			}
		}
		have, _ := s.Get(last.Key())
		complete := have.Version == last.Version
		if jumped && complete {
			t.Fatal("a delta with missing predecessors was accepted as the whole record")
		}
		due := s.DueRequests(now.Add(time.Hour), func(ledger.Key) bool { return true })
		if s.Complete() != complete || (len(due) == 0) != complete {
			t.Fatalf("version %d of %d, and %v is requested", have.Version, last.Version, due)
		}
		if jumped {
			have = s.Put(last)
		}
		if !slices.EqualFunc(last.Pods, have.Pods, Pod.Equal) || have.MTU != last.MTU || have.Version != last.Version || !s.Complete() {
			t.Fatalf("version %d of %d, pods %v, want %v", have.Version, last.Version, have.Pods, last.Pods)
		}
	})
}

// TestLastDeltaRevealsLosses checks what allows a node to repeat only its latest delta. Whichever others get lost,
// and however often and in whichever order the rest arrives, a set has the record or requests it.
func TestLastDeltaRevealsLosses(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		last := drawRecord(t)
		last.Version = 1
		s := NewSet()
		s.Put(last)

		var arrived []Delta
		for left := rapid.IntRange(1, 6).Draw(t, "changes"); left > 0; left-- {
			var d Delta
			d, last = Diff(last, drawRecord(t))

			copies := rapid.IntRange(0, 3).Draw(t, "copies")
			if left == 1 {
				copies++
			}
			arrived = append(arrived, slices.Repeat([]Delta{d}, copies)...)
		}

		now := time.Unix(0, 0)
		for _, d := range rapid.Permutation(arrived).Draw(t, "order") {
			if s.IsNew(d) {
				s.Apply(d, now)
			}
		}
		if len(s.DueRequests(now.Add(reorderWait), func(ledger.Key) bool { return true })) > 0 {
			s.Put(last)
		}

		have, _ := s.Get(last.Key())
		if have.State != last.State || have.MTU != last.MTU || !slices.EqualFunc(have.Pods, last.Pods, Pod.Equal) || !s.Complete() {
			t.Fatalf("has %+v, want %+v", have, last)
		}
	})
}

func FuzzMetadata(f *testing.F) {
	f.Add(Metadata{strings.Repeat("a", ledger.IDLength), 1 << 60, "01020304"}.Encode())
	f.Fuzz(func(t *testing.T, data []byte) {
		m, err := DecodeMetadata(data)
		if err != nil {
			return
		}
		if again, err := DecodeMetadata(m.Encode()); err != nil || again != m {
			t.Fatalf("%+v became %+v: %v", m, again, err)
		}
	})
}

func TestMetadataIsShort(t *testing.T) {
	if n := len(Metadata{strings.Repeat("a", ledger.IDLength), 1 << 60, "01020304"}.Encode()); n > 512 {
		t.Errorf("%d bytes", n)
	}
}
