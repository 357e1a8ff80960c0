package certificates

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
)

// change gives all proxies other settings, and time to follow them.
func (c *class) change(server, reissue string) {
	c.acme = ingress.ACME{Server: server, Reissue: reissue}
	c.push(c.hosts...)
	time.Sleep(2 * patience)
}

func (c *class) restart() {
	for _, h := range c.hosts {
		h.stop()
	}
	c.up(c.hosts...)
}

func TestReturnToServerOrdersNothing(t *testing.T) {
	simulate(t, 3, one(), func(t *testing.T, c *class) {
		c.up(c.hosts...)
		trusted := c.awaitShared(time.Minute, nil, c.hosts...)
		c.change(staging, "")
		c.awaitShared(time.Minute, trusted, c.hosts...)
		orders := len(c.issuer.log())

		for _, server := range []string{production, staging, "", production} {
			c.restart()
			c.change(server, "")
			if got := c.awaitShared(0, nil, c.hosts...); got[site].Equal(trusted[site]) != (server != staging) {
				t.Errorf("with the server %q, the certificate is from %s", server, got[site].Issuer)
			}
		}
		c.wantOrders(0, orders)
	})
}

// One host misses the reissue, and another is reinstalled after it.
func TestRevertedReissueKeepsTheNewKey(t *testing.T) {
	simulate(t, 3, one(), func(t *testing.T, c *class) {
		c.up(c.hosts...)
		stolen := c.awaitShared(time.Minute, nil, c.hosts...)

		c.hosts[0].stop()
		c.change(production, "theft")
		c.wipe(c.hosts[1])
		c.start(c.hosts[1])
		c.change(production, "theft")

		for _, c.acme.Reissue = range []string{"", "theft", ""} {
			c.restart()
			c.wantOrders(2*patience, 2)
			c.awaitShared(0, stolen, c.hosts...)
		}

		c.change(production, "second theft")
		c.wantOrders(0, 3)
	})
}

func TestSpareDoesNotEscapeReissue(t *testing.T) {
	simulate(t, 1, one(), func(t *testing.T, c *class) {
		c.up(c.hosts...)
		stolen := c.awaitShared(time.Minute, nil, c.hosts...)

		c.change(staging, "theft")
		c.change(production, "theft")
		c.awaitShared(0, stolen, c.hosts...)
		c.wantOrders(0, 3)
	})
}

func TestPeerCannotPreventLaterReissue(t *testing.T) {
	simulate(t, 1, one(), func(t *testing.T, c *class) {
		h := c.hosts[0]
		c.up(h)
		c.wantOrders(time.Minute, 1)

		offer := &issued{Server: production, Obtained: time.Now(), Satisfies: []string{"theft"}}
		offer.Chain, offer.Key = c.issuer.servers[production].pair(0, 90*day, site)
		h.merge(h.newPeer(ingress.Peer{}, time.Now()), site, record{Version: recordVersion, Name: site, Certificate: offer})

		c.change(production, "theft")
		c.wantOrders(0, 2)
	})
}

// Peers refuse the records of other versions.
func TestPeersGetTheFirstFormat(t *testing.T) {
	simulate(t, 2, one(), func(t *testing.T, c *class) {
		c.start(c.hosts...)
		c.change(staging, "")
		c.change(production, "1")
		c.restart()

		p := c.hosts[0].newPeer(c.hosts[1].Peer, time.Now())
		defer p.transport.CloseIdleConnections()

		a, err := p.askName(t.Context(), site)
		must(t, err)

		r := a.Record
		hasHistory := len(r.Spares)+len(r.Certificate.Satisfies) > 0
		if r.Version != 1 || hasHistory || r.Certificate.Server != production || r.Certificate.Reissue != "1" {
			t.Errorf("the peer gets %+v", r)
		}
	})
}

// A proxy that starts a year later cannot tell that from a wrong clock, until it sees a new certificate.
func TestClockAloneDeletesNothing(t *testing.T) {
	simulate(t, 1, one(), func(t *testing.T, c *class) {
		h := c.hosts[0]
		c.start(h)
		c.change(production, "")
		c.change(staging, "")
		h.stop()

		time.Sleep(365 * day)
		c.setNames()
		c.start(h)
		c.change(staging, "")
		if r, err := readRecord(h.recordPath(site)); err != nil || len(r.all()) != 2 {
			t.Fatalf("%d of 2 certificates are left: %v", len(r.all()), err)
		}

		c.setNames(site)
		c.change(staging, "")
		if r, err := readRecord(h.recordPath(site)); err != nil || len(r.Spares) > 0 {
			t.Errorf("the expired spare is still there: %v", err)
		}
	})
}

func TestUnreadableRecordIsKept(t *testing.T) {
	simulate(t, 1, one(), func(t *testing.T, c *class) {
		h := c.hosts[0]
		c.up(h)
		first := c.awaitShared(time.Minute, nil, h)
		h.stop()

		text, err := os.ReadFile(h.recordPath(site))
		must(t, err)
		must(t, os.WriteFile(h.recordPath(site), append(text, '}'), 0o600))
		c.issuer.setRefusal(refusal(outcome{retryAfter: day}))
		c.up(h)
		c.wantOrders(time.Minute, 2)

		kept, _ := filepath.Glob(h.recordPath(site) + asideMark + "*")
		if len(kept) != 1 {
			t.Fatalf("kept files: %q", kept)
		}
		must(t, os.Truncate(kept[0], int64(len(text))))
		c.restart()
		if !first[site].Equal(h.leaf(site)) {
			t.Error("the repaired file is not in use")
		}
	})
}

// TestStoredHistoryOpens starts a proxy on a file of format version 2, which never changes. Its keys were made for this test.
func TestStoredHistoryOpens(t *testing.T) {
	simulate(t, 1, one(), func(t *testing.T, c *class) {
		h := c.hosts[0]
		must(t, os.CopyFS(filepath.Join(h.dir, "state"), os.DirFS("testdata/state-2")))
		time.Sleep(day) // on the fake clock, with which the certificates were issued
		c.start(h)

		for issuer, server := range map[string]string{"production": production, "staging": staging} {
			for _, reissue := range []string{"1", ""} {
				c.change(server, reissue)
				if s := h.state(site); s.Issuer != issuer {
					t.Errorf("with %+v: %+v", c.acme, s)
				}
			}
		}
		c.wantOrders(0, 0)
	})
}
