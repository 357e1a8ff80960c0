package certificates

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
)

const site = "www.example.com"

func one() []string { return []string{site} }

func four() []string { return []string{site, "a.example.com", "b.example.com", "example.org"} }

func TestOneOrdersAndTheOthersCopy(t *testing.T) {
	simulate(t, 3, four(), func(t *testing.T, c *class) {
		c.up(c.hosts...)
		c.awaitShared(2*time.Second, nil, c.hosts...)
		c.wantOrders(70*time.Second, 4)
		c.wantNoFailure(c.hosts...)

		for _, order := range c.issuer.log() {
			for _, h := range c.hosts {
				want := map[bool]ingress.Origin{true: ingress.Ordered, false: ingress.Copied}[h.Node == order.node]
				if s := h.state(order.name); s.Origin != want || s.Issuer != "production" || s.NotAfter.Sub(s.NotBefore) != 90*day {
					t.Errorf("%s has %+v, want the origin %s", h.Node, s, want)
				}
			}
		}
	})
}

// The wait for a silent peer ends at the same moment on all hosts, long after their turns.
func TestSimultaneousTurnsOrderOnce(t *testing.T) {
	simulate(t, 4, four(), func(t *testing.T, c *class) {
		c.start(c.hosts[:3]...)
		c.push(c.hosts[:3]...)
		c.wantOrders(patience-time.Second, 0)
		c.awaitShared(15*time.Second, nil, c.hosts[:3]...)
		c.wantOrders(time.Minute, 4)

		c.setNames("new.example.com")
		c.push(c.hosts[:3]...)
		c.awaitShared(2*time.Second, nil, c.hosts[:3]...) // the silent peer is not waited for again
	})
}

func TestNoOrderBeforePeersKnowTheName(t *testing.T) {
	simulate(t, 2, nil, func(t *testing.T, c *class) {
		c.up(c.hosts...)
		c.setNames(four()...)
		c.push(c.hosts[0])
		c.wantOrders(30*time.Second, 0)

		c.push(c.hosts[1])
		c.awaitShared(5*time.Second, nil, c.hosts...)
		c.wantOrders(time.Minute, 4)
	})
}

func TestWipedHostCopies(t *testing.T) {
	for name, server := range map[string]string{"trusted": production, "untrusted": staging} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 2, four(), func(t *testing.T, c *class) {
				c.acme.Server = server
				c.up(c.hosts...)
				c.awaitShared(time.Minute, nil, c.hosts...)

				wiped, old := c.hosts[0], c.hosts[0].Peer.Fingerprint
				c.wipe(wiped)
				c.up(wiped)
				c.wantOrders(15*time.Second, 4)
				if wiped.Peer.Fingerprint == old || wiped.leaf(site) != nil {
					t.Fatal("the wiped host has its old key, or has copied before its peers knew the new one")
				}

				c.push(c.hosts...)
				c.awaitShared(5*time.Second, nil, c.hosts...)
				c.wantOrders(70*time.Second, 4)
				c.wantNoFailure(c.hosts...)
			})
		})
	}
}

func TestHostThatHasNotJoinedYetCopies(t *testing.T) {
	simulate(t, 2, one(), func(t *testing.T, c *class) {
		c.up(c.hosts...)
		c.awaitShared(time.Minute, nil, c.hosts...)

		wiped, other := c.hosts[0], c.hosts[1]
		c.wipe(wiped)
		published := other.Peer
		other.Peer = ingress.Peer{Node: other.Node}
		c.up(wiped)
		time.Sleep(5 * time.Second)

		other.Peer = published
		c.push(c.hosts...)
		c.awaitShared(time.Minute, nil, c.hosts...)
		c.wantOrders(time.Minute, 1)
	})
}

func TestRenewalWithOneHostDown(t *testing.T) {
	simulate(t, 3, four(), func(t *testing.T, c *class) {
		c.issuer.lifetime = time.Minute
		c.up(c.hosts...)
		first := c.awaitShared(5*time.Second, nil, c.hosts...)

		down, rest := c.hosts[0], c.hosts[1:]
		down.stop()
		down.Alive = false
		c.push(rest...)
		c.wantOrders(35*time.Second, 4)
		c.awaitShared(10*time.Second, first, rest...)
		c.wantNoFailure(rest...)

		down.Alive = true
		c.up(down)
		c.push(rest...)
		c.awaitShared(5*time.Second, first, c.hosts...)
		c.wantOrders(10*time.Second, 8)
	})
}

func TestRestartAndRevertOrderNothing(t *testing.T) {
	long := strings.Repeat(strings.Repeat("x", 60)+".", 4) + "example"
	simulate(t, 1, []string{site, long}, func(t *testing.T, c *class) {
		h := c.hosts[0]
		c.up(h)
		first, key := c.awaitShared(time.Minute, nil, h), h.Peer.Fingerprint

		c.setNames()
		c.push(h)
		if h.leaf(site) != nil || len(h.States()) != 0 {
			t.Error("a name that has left the table is still served")
		}
		c.wantOrders(5*time.Minute, 2)

		h.stop()
		c.setNames(site, long)
		c.up(h)
		if !h.leaf(site).Equal(first[site]) || !h.leaf(long).Equal(first[long]) || h.Peer.Fingerprint != key {
			t.Error("the saved certificates or the key are not in use")
		}
		c.wantOrders(5*time.Minute, 2)

		files, _ := filepath.Glob(filepath.Join(h.dir, "state/names/*"))
		for _, path := range append(files, filepath.Join(h.dir, "state/peer.key")) {
			if info, err := os.Stat(path); err != nil || info.Mode() != 0o600 {
				t.Errorf("%s is not private: %v", path, err)
			}
		}
	})
}

func TestExpiredCertificateOfRemovedNameIsDeleted(t *testing.T) {
	simulate(t, 1, one(), func(t *testing.T, c *class) {
		c.issuer.lifetime = time.Minute
		c.up(c.hosts...)
		c.awaitShared(time.Minute, nil, c.hosts...)
		c.setNames()
		c.push(c.hosts...)

		c.wantOrders(5*time.Minute, 1)
		if _, err := os.Stat(c.hosts[0].recordPath(site)); !os.IsNotExist(err) {
			t.Errorf("the file is still there: %v", err)
		}
	})
}

func TestDamagedStateIsCopiedAgain(t *testing.T) {
	simulate(t, 2, one(), func(t *testing.T, c *class) {
		c.up(c.hosts...)
		c.awaitShared(time.Minute, nil, c.hosts...)

		h := c.hosts[0]
		h.stop()
		must(t, os.Truncate(h.recordPath(site), 100))
		must(t, os.Truncate(filepath.Join(h.dir, "state/peer.key"), 10))
		c.start(h)
		c.push(c.hosts...)
		c.awaitShared(time.Minute, nil, c.hosts...)
		c.wantOrders(0, 1)
	})
}

func TestNoOrderWithoutStorage(t *testing.T) {
	simulate(t, 1, one(), func(t *testing.T, c *class) {
		h := c.hosts[0]
		c.start(h)
		must(t, os.Remove(h.recordDir()))
		must(t, os.WriteFile(h.recordDir(), nil, 0o600))
		c.push(h)
		c.awaitFailure(time.Minute, site, "cannot save", h)
		c.wantOrders(time.Minute, 0)

		must(t, os.Remove(h.recordDir()))
		c.awaitShared(5*time.Minute, nil, h)
	})
}

func TestNewSettingsReplaceAllCertificates(t *testing.T) {
	for name, change := range map[string][2]ingress.ACME{
		"server":  {{Server: staging}, {Server: production}},
		"reissue": {{Server: production}, {Server: production, Reissue: "node3 removed"}},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 3, four()[:2], func(t *testing.T, c *class) {
				c.acme = change[0]
				c.up(c.hosts...)
				old := c.awaitShared(time.Minute, nil, c.hosts...)

				// One host is down during the change, and starts again with its old table.
				late, rest, stale := c.hosts[0], c.hosts[1:], *c
				late.stop()
				late.Alive = false
				c.acme = change[1]
				for _, h := range rest {
					c.push(h)
					if !h.leaf(site).Equal(old[site]) {
						t.Error("the old certificate is not served meanwhile")
					}
					time.Sleep(3 * time.Second)
				}
				fresh := c.awaitShared(time.Minute, old, rest...)

				late.Alive = true
				stale.up(late)
				c.push(rest...)
				c.wantOrders(70*time.Second, 4)
				c.push(late)
				if got := c.awaitShared(time.Minute, old, c.hosts...); !got[site].Equal(fresh[site]) {
					t.Error("the new certificate did not stay")
				}
				c.wantOrders(70*time.Second, 4)
			})
		})
	}
}

func TestChangeToUntrustedServer(t *testing.T) {
	simulate(t, 2, four(), func(t *testing.T, c *class) {
		c.up(c.hosts...)
		old := c.awaitShared(time.Minute, nil, c.hosts...)

		c.acme.Server = staging
		c.push(c.hosts...)
		c.awaitShared(5*time.Minute, old, c.hosts...)
		c.wantNoFailure(c.hosts...)
		if s := c.hosts[0].state(site); s.Issuer != "staging" {
			t.Errorf("the certificate is from %s", s.Issuer)
		}
	})
}

func TestManyNames(t *testing.T) {
	names := make([]string, 16)
	if os.Getenv("POPLIN_TEST_LONG") == "1" {
		names = make([]string, 250)
	}
	for i := range names {
		names[i] = fmt.Sprintf("site%d.example.com", i)
	}

	simulate(t, 2, names, func(t *testing.T, c *class) {
		c.issuer.setRefusal(refusal(outcome{outage: true}))
		c.up(c.hosts...)
		time.Sleep(30 * time.Second)
		c.awaitFailure(0, names[len(names)-1], "the answer is", c.hosts...)
		failed := len(c.issuer.log())
		if failed > 3*2*maxOrders {
			t.Errorf("%d attempts at a server that is down", failed)
		}

		c.issuer.setRefusal(nil)
		c.awaitShared(10*time.Minute, nil, c.hosts...)
		c.wantOrders(time.Minute, failed+len(names))
		if c.issuer.peak > 2*maxOrders {
			t.Errorf("%d orders at once", c.issuer.peak)
		}

		before := c.network.writes.Load()
		time.Sleep(time.Minute)
		if writes := c.network.writes.Load() - before; writes > 20 {
			t.Errorf("idle proxies sent %d messages in a minute", writes)
		}
	})
}

func TestOnlyHostsWithTheHookOrder(t *testing.T) {
	simulate(t, 3, []string{"*.example.com", "example.com"}, func(t *testing.T, c *class) {
		c.acme.DNS = true
		c.up(c.hosts...)
		c.awaitFailure(5*time.Second, "*.example.com", "dns-hook on at least one host", c.hosts...)

		c.issuer.setRefusal(refusal(outcome{outage: true}))
		c.put(c.hosts[2], "dns-hook", "#!/bin/sh\n")
		c.awaitFailure(5*time.Second, "example.com", "the answer is", c.hosts...)

		c.issuer.setRefusal(nil)
		c.awaitShared(time.Minute, nil, c.hosts...)
		c.wantNoFailure(c.hosts...)
		if slices.ContainsFunc(c.issuer.log(), func(a attempt) bool { return a.node != "node2" }) || c.issuer.peak != 1 {
			t.Errorf("a host without the hook has ordered, or two orders have used one TXT record: %v", c.issuer.log())
		}
	})
}
