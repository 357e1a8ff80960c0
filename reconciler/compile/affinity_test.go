package compile

import (
	"net/netip"
	"reflect"
	"testing"
	"time"

	"github.com/poplin-net/poplin/reconciler"
	"github.com/poplin-net/poplin/reconciler/services"
	"github.com/poplin-net/poplin/schema"
)

func TestPortNumbers(t *testing.T) {
	port := services.Frontend{Family: schema.IPv4, Address: netip.MustParseAddr("10.96.0.20"), Protocol: schema.TCP, Port: 80}
	numbers := portNumbers{}
	first := numbers.claim(port)

	// A renamed service may claim its port before the old one releases it.
	if again := numbers.claim(port); again != first {
		t.Errorf("the same port gets %d and %d", first, again)
	}
	numbers.release([]affinityPort{{number: first}})
	if len(numbers) != 1 {
		t.Errorf("after one of two releases: %v", numbers)
	}
	numbers.release([]affinityPort{{number: first}})
	if len(numbers) != 0 {
		t.Errorf("after both releases: %v", numbers)
	}

	numbers[first] = portOwner{clusterIP: FrontendKey{Port: 81}, claims: 1}
	if numbers.claim(port) == first {
		t.Error("two ports with the same hash share a number")
	}
}

// TestIDsSurviveRestart checks that endpoints of peers keep their ids, although a restarted
// daemon compiles without them at first.
func TestIDsSurviveRestart(t *testing.T) {
	input := slotInput(t)
	for _, s := range input(nil).Config.Services {
		s.Affinity = time.Hour
	}

	compiler := New()
	compiler.Compile(input([]int{5}))
	inKernel := reconciler.NewState(singleGroup(compiler.Compile(input([]int{1, 5})).State))

	compiler = New()
	early, joined := input(nil), input([]int{1, 5})
	early.NoGossipYet = true
	early.Observed, joined.Observed = inKernel, inKernel
	compiler.Compile(early)

	got, want := SlotsOf(compiler.Compile(joined).State).IDs, SlotsOf(inKernel).IDs
	if len(want) == 0 || !reflect.DeepEqual(got, want) {
		t.Errorf("got the ids %v, want %v", got, want)
	}
}
