package gossip

import (
	"bytes"
	"net/netip"
	"slices"
	"testing"
)

// TestLargeMessage sends a record that fits into a stream only if it is compressed.
func TestLargeMessage(t *testing.T) {
	anyPort := netip.MustParseAddrPort("127.0.0.1:0")
	sender, receiver := startNode(t, "node-1", anyPort, netip.AddrPort{}), startNode(t, "node-2", anyPort, netip.AddrPort{})

	message := bytes.Repeat([]byte(`{"s":"default","n":"web"},`), 2*maxStreamSize/26)
	sender.Send("node-2", receiver.running.Load().address, message)

	waitFor(t, "the message arrives", func() bool {
		return slices.ContainsFunc(receiver.inbox.Take(), func(event any) bool {
			got, _ := event.(Message)
			return bytes.Equal(got, message)
		})
	})
}
