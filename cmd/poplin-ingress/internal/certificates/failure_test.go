package certificates

import (
	"os"
	"testing"
	"time"
)

func refusal(o outcome) func(string) outcome {
	o.trouble = trouble{Failure: "the answer\nis \x1b[31mno", Remedy: "ask nicely"}
	return func(string) outcome { return o }
}

func TestBackoffOfTheClass(t *testing.T) {
	simulate(t, 2, one(), func(t *testing.T, c *class) {
		c.issuer.setRefusal(refusal(outcome{}))
		c.up(c.hosts...)
		c.awaitFailure(3*time.Second, site, "the answer is [31mno", c.hosts...)
		if s := c.hosts[0].state(site); !s.Retry.Equal(c.issuer.log()[0].at.Add(time.Second + time.Minute)) {
			t.Errorf("the next order is at %v", s.Retry)
		}

		for i := range 3 {
			time.Sleep(5 * time.Minute)
			for _, h := range c.hosts {
				h.stop()
			}
			c.wipe(c.hosts[i%2])
			c.up(c.hosts...)
		}
		c.wantOrders(0, 3)

		c.issuer.setRefusal(nil)
		c.awaitShared(10*time.Minute, nil, c.hosts...)
		c.wantOrders(0, 4)
		c.wantNoFailure(c.hosts...)
	})
}

func TestBackoffStaysWithinLimits(t *testing.T) {
	times := []time.Duration{0}
	for count := uint16(1); count < 100; count++ {
		times = append(times, times[count-1]+orderBackoff(count))
		if count >= 4 && times[count]-times[count-4] <= time.Hour {
			t.Errorf("5 failures within an hour: %v", times[count-4:])
		}
	}
}

func TestRetryAfterHoldsForAllHosts(t *testing.T) {
	simulate(t, 2, one(), func(t *testing.T, c *class) {
		c.issuer.setRefusal(refusal(outcome{retryAfter: 10 * time.Minute}))
		c.up(c.hosts...)
		c.wantOrders(10*time.Minute, 1)
		c.wantOrders(time.Minute, 2)

		c.issuer.setRefusal(nil)
		c.acme.Email = "admin@example.com" // new settings may be the repair
		c.push(c.hosts...)
		c.awaitShared(5*time.Second, nil, c.hosts...)
	})
}

func TestCrashCountsAsFailure(t *testing.T) {
	simulate(t, 1, one(), func(t *testing.T, c *class) {
		h := c.hosts[0]
		c.up(h)
		c.wantOrders(time.Second/2, 1)

		duringOrder, err := os.ReadFile(h.recordPath(site))
		must(t, err)
		h.stop()
		must(t, os.WriteFile(h.recordPath(site), duringOrder, 0o600))

		c.up(h)
		c.wantOrders(50*time.Second, 1)
		c.awaitShared(time.Minute, nil, h)
	})
}

// The host's clock was a month ahead during the failure.
func TestFailureInTheFutureIsForgotten(t *testing.T) {
	simulate(t, 1, one(), func(t *testing.T, c *class) {
		at := time.Now().Add(30 * day)
		f := &failure{ACME: c.acme, Count: 1, At: at, Retry: at.Add(time.Minute)}
		must(t, c.open(c.hosts[0]).write(record{Version: recordVersion, Name: site, Failure: f}))

		c.up(c.hosts...)
		c.awaitShared(5*time.Minute, nil, c.hosts...)
	})
}

func TestUnusableCertificateIsNotOrderedAgainSoon(t *testing.T) {
	simulate(t, 1, one(), func(t *testing.T, c *class) {
		c.issuer.lifetime = -time.Hour
		c.up(c.hosts...)
		c.awaitFailure(time.Minute, site, "check the clock", c.hosts...)
		if wait := time.Until(c.hosts[0].state(site).Retry); 5*wait < 7*day {
			t.Errorf("the next order is in %v", wait)
		}
	})
}

func TestAnotherHostTriesAfterAFailure(t *testing.T) {
	for name, kind := range map[string]outcome{"validation": {}, "outage": {outage: true}} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 3, one(), func(t *testing.T, c *class) {
				c.issuer.setRefusal(func(node string) outcome {
					if node == c.issuer.attempts[0].node {
						return refusal(kind)(node)
					}
					return outcome{}
				})
				c.up(c.hosts...)
				c.awaitShared(2*time.Minute, nil, c.hosts...)
				c.wantOrders(0, 2)
				c.wantNoFailure(c.hosts...)
			})
		})
	}
}

func TestOneWrongClockBlocksNoOtherHost(t *testing.T) {
	simulate(t, 3, one(), func(t *testing.T, c *class) {
		c.issuer.setRefusal(func(node string) outcome {
			c.issuer.lifetime = 90 * day
			if node == c.issuer.attempts[0].node {
				c.issuer.lifetime = -time.Hour
			}
			return outcome{}
		})

		c.up(c.hosts...)
		c.awaitShared(2*time.Minute, nil, c.hosts...)
		c.wantOrders(0, 2)
		c.wantNoFailure(c.hosts...)
	})
}

func TestClassWastesOnlyTwoCertificates(t *testing.T) {
	simulate(t, 4, one(), func(t *testing.T, c *class) {
		c.issuer.lifetime = -time.Hour
		c.up(c.hosts...)
		c.wantOrders(time.Hour, 2)
	})
}
