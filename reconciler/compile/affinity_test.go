package compile

import (
	"net/netip"
	"testing"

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
