package linux

import (
	"encoding/binary"
	"net"
	"os/exec"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/reconciler/hosttest"
)

func TestNeighbourEventsOfOtherLinksAreFiltered(t *testing.T) {
	if !hosttest.FreshNetwork(t) {
		return
	}

	ip := func(arguments string) {
		if out, err := exec.Command("ip", strings.Fields(arguments)...).CombinedOutput(); err != nil {
			t.Fatalf("ip %s: %v: %s", arguments, err, out)
		}
	}

	ip("link add other type bridge")
	ip("link add watched type bridge")
	watched, err := net.InterfaceByName("watched")
	if err != nil {
		t.Fatal(err)
	}

	events, err := openEvents(false, unix.RTNLGRP_NEIGH)
	if err != nil {
		t.Fatal(err)
	}
	defer events.Close()

	events.filterNeighbours(nil)
	events.filterNeighbours([]int{1000, watched.Index})
	for _, link := range []string{"other", "watched"} {
		ip("neighbour add 192.0.2.77 lladdr 02:00:00:00:00:77 nud permanent dev " + link)
	}

	events.file.SetReadDeadline(time.Now().Add(30 * time.Second))
	messages, _, err := events.receive(make([]byte, 4096))
	if err != nil {
		t.Fatal(err)
	}
	if index := binary.NativeEndian.Uint32(messages[0].Data[4:]); int(index) != watched.Index {
		t.Errorf("the first event is of link %d, want %d", index, watched.Index)
	}
}
