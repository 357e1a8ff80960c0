package membership

import (
	"fmt"
	"log/slog"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/poplin-net/poplin/overlay/gossip"
	"github.com/poplin-net/poplin/overlay/ledger"
	"github.com/poplin-net/poplin/overlay/record"
)

func TestRumourOfFormerStartIsNoTwin(t *testing.T) {
	id := func(digit string) string { return strings.Repeat(digit, ledger.IDLength) }
	former := record.Metadata{ID: id("2"), Boot: "former", Birth: 2}
	sameDisk := record.Metadata{ID: id("2"), Boot: "next", Birth: 2}
	otherDisk := record.Metadata{ID: id("3"), Boot: "next", Birth: 3}

	for name, test := range map[string]struct {
		heard  []record.Metadata
		pause  time.Duration
		isTwin bool
	}{
		"restarted":              {[]record.Metadata{sameDisk, former, sameDisk}, time.Second, false},
		"restarted, seen before": {[]record.Metadata{former, sameDisk, former, sameDisk}, time.Second, false},
		"reinstalled":            {[]record.Metadata{otherDisk, former, otherDisk}, time.Second, false},
		"second host":            {[]record.Metadata{former, otherDisk, former, otherDisk}, time.Second, true},
		"cloned host":            {[]record.Metadata{former, sameDisk, former, sameDisk}, 30 * time.Second, true},
	} {
		now := time.Unix(1e9, 0)
		options := Options{Config: gossip.Config{Log: slog.New(slog.DiscardHandler)}, StateDir: t.TempDir()}
		options.Now = func() time.Time { return now }

		c := newCore(options, files{identity: identity{ID: id("1"), Node: "node-1", Birth: 1}})
		c.outbox.sender = discard{}
		c.configure(Settings{Retention: time.Hour})

		for _, meta := range test.heard {
			now = now.Add(test.pause)
			c.setMember("node-2", netip.MustParseAddrPort("192.0.2.2:8286"), meta, true)
		}

		if problems := fmt.Sprint(c.snapshot().Problems); strings.Contains(problems, "two nodes have the name") != test.isTwin {
			t.Errorf("%s: %s", name, problems)
		}
	}
}
