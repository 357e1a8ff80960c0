package record

import (
	"fmt"
	"net/netip"
	"testing"
)

func TestSeenIsBounded(t *testing.T) {
	info := Info{Seen: map[string]netip.AddrPort{"invalid": {}}}
	if info.check() == nil {
		t.Error("an invalid endpoint is accepted")
	}

	for i := range 1000 {
		info.Seen[fmt.Sprintf("node-%05d", i)] = netip.MustParseAddrPort("198.51.100.200:51820")
	}
	if published := info.Normalize(); published.check() != nil || len(published.Seen) < 100 {
		t.Errorf("%d entries: %v", len(published.Seen), published.check())
	}

	delete(info.Seen, "invalid")
	if info.check() == nil {
		t.Error("1000 entries are accepted")
	}
}
