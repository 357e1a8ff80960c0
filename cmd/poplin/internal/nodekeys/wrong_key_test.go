package nodekeys

import (
	"errors"
	"log/slog"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/internal/rollout"
	"github.com/poplin-net/poplin/reconciler/wireguard"
)

func TestWrongNodeKeyIsRefused(t *testing.T) {
	keys, err := wireguard.OpenKeys(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	if err := keys.Ensure(); err != nil {
		t.Fatal(err)
	}
	k := Keeper{Node: "nas", Keys: keys, Revoked: func() rollout.Revocations { return nil }, Log: slog.New(slog.DiscardHandler)}

	for key, want := range map[string]error{keys.Public(): nil, "xTIBA5rboUvnH4htodjb6e697QjLERt1NAB4mZqp8Dg=": ErrKeyDiffers} {
		c := parse(t, strings.Replace(cluster, "spec: {", "spec: {gossip: {nodeKeys: true}, ", 1)+
			document("Node", "nas", `addresses: [192.0.2.1], publicKey: "`+key+`"`)+
			document("Subnet", "nas", `node: nas, cidrs: [10.244.0.0/24, "fd00:244::/64"]`))

		if err := k.Follow(c); !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}

		problems := k.Problems(c)
		if namesKey := len(problems) == 1 && strings.Contains(problems[0].Remedy, keys.Public()); namesKey != (want != nil) {
			t.Errorf("with the error %v: problems %v", want, problems)
		}
	}
}
