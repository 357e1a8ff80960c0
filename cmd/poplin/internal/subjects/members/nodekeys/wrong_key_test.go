package nodekeys

import (
	"errors"
	"log/slog"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/rollout"
	"github.com/poplin-net/poplin/overlay/durable"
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

// A copy of a host must not be told to commit the key of the original, which the parser would reject.
func TestKeyOfAnotherNode(t *testing.T) {
	dir := t.TempDir()
	keys, err := wireguard.OpenKeys(dir)
	if err != nil {
		t.Fatal(err)
	}
	if err := keys.Ensure(); err != nil {
		t.Fatal(err)
	}

	c := parse(t, strings.Replace(cluster, "spec: {", "spec: {gossip: {nodeKeys: true}, ", 1)+
		document("Node", "nas", `addresses: [192.0.2.1], publicKey: "`+keys.Public()+`"`)+
		document("Subnet", "nas", `node: nas, cidrs: [10.244.0.0/24, "fd00:244::/64"]`)+
		document("Node", "copy", `addresses: [192.0.2.2], publicKey: "xTIBA5rboUvnH4htodjb6e697QjLERt1NAB4mZqp8Dg="`)+
		document("Subnet", "copy", `node: copy, cidrs: [10.244.1.0/24, "fd00:244:0:1::/64"]`))

	for _, node := range []string{"copy", "unlisted"} {
		k := Keeper{Node: node, StateDir: dir, Keys: keys, Revoked: func() rollout.Revocations { return nil }}
		problems := k.Problems(c)
		if len(problems) != 1 || !strings.Contains(problems[0].What, "the key of Node nas") ||
			!strings.Contains(problems[0].Remedy, durable.WireGuardKey.In(dir)) {
			t.Errorf("%s: problems %v", node, problems)
		}
	}
}

// Without node keys, peers still send to the key of the document. The host would otherwise blame a firewall.
func TestWrongKeyOfWireGuardOverlay(t *testing.T) {
	keys, err := wireguard.OpenKeys(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	if err := keys.Ensure(); err != nil {
		t.Fatal(err)
	}
	k := Keeper{Node: "nas", Keys: keys, Revoked: func() rollout.Revocations { return nil }}

	for backend, want := range map[string]int{"wireguard": 1, "vxlan": 0} {
		c := parse(t, strings.Replace(cluster, "spec: {", "spec: {overlay: {backend: "+backend+"}, ", 1)+
			document("Node", "other", "addresses: [192.0.2.2]")+
			document("Node", "nas", `addresses: [192.0.2.1], publicKey: "xTIBA5rboUvnH4htodjb6e697QjLERt1NAB4mZqp8Dg="`))

		if err := k.Follow(c); err != nil {
			t.Errorf("%s: %v", backend, err)
		}
		if got := k.Problems(c); len(got) != want {
			t.Errorf("%s: problems %v", backend, got)
		}
	}
}
