package nft

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/poplin-net/poplin/reconciler/hosttest"
)

func TestVisitOpen(t *testing.T) {
	hosttest.Need(t, "conntrack")
	w := newNetwork(t)
	for _, entry := range []string{
		"-p tcp --state ESTABLISHED -u SEEN_REPLY -s 10.244.1.2 -d 10.96.0.10 --dport 1 --dst-nat 10.244.2.2:8080",
		"-p tcp --state ESTABLISHED -u SEEN_REPLY -s 10.244.1.2 -d 203.0.113.9 --dport 2 --src-nat 192.0.2.1",
		"-p tcp --state ESTABLISHED -u SEEN_REPLY -s 192.0.2.1 -d 10.244.2.2 --dport 3",
		"-p udp -s fd24:0:0:1::2 -d 2001:db8::1 --dport 4",
		"-p tcp --state SYN_SENT -s 10.244.1.2 -d 10.244.2.2 --dport 5",
		"-p tcp --state TIME_WAIT -u SEEN_REPLY -s 10.244.1.2 -d 10.244.2.2 --dport 6",
		"-p tcp --state CLOSE_WAIT -u SEEN_REPLY -s 10.244.1.2 -d 10.244.2.2 --dport 7",
	} {
		w.node.run("conntrack -I -t 600 " + entry + " --sport 4000")
	}

	var got []string
	err := w.target.VisitOpen(t.Context(), func(f Flow) { got = append(got, fmt.Sprint(f)) })
	slices.Sort(got)

	want := []string{
		"{10.244.1.2 10.244.2.2:8080 TCP false false}", "{10.244.1.2 203.0.113.9:2 TCP false false}",
		"{192.0.2.1 10.244.2.2:3 TCP true false}", "{fd24:0:0:1::2 [2001:db8::1]:4 UDP false true}",
	}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v", got, err)
	}

	late, cancel := context.WithDeadline(t.Context(), time.Now())
	defer cancel()
	if err := w.target.VisitOpen(late, func(Flow) { t.Error("read after the deadline") }); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("after the deadline: %v", err)
	}
}
