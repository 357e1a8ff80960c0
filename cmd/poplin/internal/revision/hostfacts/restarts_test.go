package hostfacts

import (
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/hostfit"
	"github.com/poplin-net/poplin/schema"
)

func TestRestarts(t *testing.T) {
	web := hostfit.Listener{Protocol: schema.TCP, Address: netip.MustParseAddrPort("0.0.0.0:80")}

	for name, test := range map[string]struct {
		heldAfterBoot  time.Duration // 0: not held back
		pause          time.Duration
		inUse, booting bool
	}{
		"stopped before the commit": {pause: time.Second},
		"program restarts":          {heldAfterBoot: time.Second, pause: restartTime / 2, inUse: true},
		"program has stopped":       {heldAfterBoot: time.Second, pause: restartTime},
		"host boots":                {heldAfterBoot: -time.Hour, pause: bootTime / 2, booting: true},
		"host has booted":           {heldAfterBoot: -time.Hour, pause: bootTime},
	} {
		synctest.Test(t, func(t *testing.T) {
			r := Restarts{Boot: time.Now()}
			var held, heldAgain time.Time
			if test.heldAfterBoot != 0 {
				held = r.Boot.Add(test.heldAfterBoot)
				heldAgain = r.Boot.Add(time.Second)
			}
			r.Complete(&hostfit.Facts{Listeners: []hostfit.Listener{web}}, held)

			time.Sleep(test.pause) // on the fake clock
			var facts hostfit.Facts
			r.Complete(&facts, heldAgain)
			if (len(facts.Listeners) > 0) != test.inUse || facts.Booting != test.booting {
				t.Errorf("%s: listeners %v, booting: %t", name, facts.Listeners, facts.Booting)
			}
		})
	}
}
