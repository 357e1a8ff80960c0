package parser

import (
	"fmt"
	"testing"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/allocator"
)

// TestFullPoolIsSearchedOnce checks that the Services for which no number is left do not each visit all numbers.
func TestFullPoolIsSearchedOnce(t *testing.T) {
	s := &serviceCompleter{completed: &completed{}}
	pool := allocator.NodePorts(schema.PortRange{First: 30000, Last: 30099})
	for _, protocol := range []schema.Protocol{schema.TCP, schema.UDP} {
		for i := range 50 {
			s.automatic(pool, fmt.Sprint(i), func(port uint16) frontend { return frontend{protocol: protocol, port: port} })
		}
	}

	visits := 0
	isTaken := func(f frontend) bool {
		visits++
		return f.protocol == schema.TCP
	}

	full := map[frontend]bool{}
	for _, c := range s.choices {
		if _, ok := c.next(isTaken, full); ok != (c.preferred.protocol == schema.UDP) {
			t.Errorf("%s: found a free port: %t", c.preferred, ok)
		}
	}
	if visits != 100+50 {
		t.Errorf("%d visits", visits)
	}
}
