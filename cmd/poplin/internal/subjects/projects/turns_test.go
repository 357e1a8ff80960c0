package projects

import (
	"testing"
	"testing/synctest"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/overlay/record"
)

// TestRevertRepairsAFailedHost has the former version down on the peer, as after a fault of its disk.
func TestRevertRepairsAFailedHost(t *testing.T) {
	for name, then := range map[string]func(*testNode){
		"alive":  func(*testNode) {},
		"dead":   func(n *testNode) { n.member.State = record.Failed },
		"silent": func(*testNode) { pass(silence) },
	} {
		synctest.Test(t, func(t *testing.T) {
			a, b, _ := newPair()
			a.say(deploy.OK, "v1", "")
			a.say(deploy.OK, "v2", "")
			a.say(deploy.Failed, "v2", "v2")

			for _, digest := range []string{"v3", "v1"} {
				b.say(deploy.Failed, digest, digest)
				then(b)

				a.say(deploy.Waiting, digest, "v2")
				if got := a.turns(t) == 1; got != (digest == "v1") {
					t.Errorf("%s peer: turn for %s: %v; waits for %q", name, digest, got, a.deployer.projects[shop].waitsFor)
				}
			}
		})
	}
}

func TestStoppedDeployerKeepsOnlyATurnThatItKnowsOf(t *testing.T) {
	for _, knows := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			a, b, _ := newPair()
			b.say(deploy.Preparing, "v1", "")
			a.say(deploy.Waiting, "v1", "")

			a.advanceTurns(t.Context())
			pause := a.advanceTurns(t.Context())
			if knows {
				a.feed()
			}
			for ; pause > 0; pause = a.advanceTurns(t.Context()) {
				pass(pause)
			}
			pass(silence)

			if b.say(deploy.Waiting, "v1", ""); (b.turns(t) == 0) != knows {
				t.Errorf("the deployer knows of its turn: %v; the peer waits for %q", knows, b.deployer.projects[shop].waitsFor)
			}
		})
	}
}
