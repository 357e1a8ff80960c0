package compat

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/overlay/ledger"
	"github.com/poplin-net/poplin/overlay/record"
)

// TestCompatibleGossip checks that this build accepts the messages of the releases, and sends
// them in a form that they read. A line has the first two bytes in hexadecimal, then the rest.
func TestCompatibleGossip(t *testing.T) {
	for release, fixture := range Released(t, "gossip.txt", encodeEveryMessage) {
		t.Run(release, func(t *testing.T) { keepsMessages(t, fixture) })
	}
}

func keepsMessages(t *testing.T, fixture []byte) {
	for line := range bytes.Lines(fixture) {
		var header, body []byte
		_, err := fmt.Sscanf(string(line), "%x %s", &header, &body)
		must(t, err)

		message, err := record.Decode(slices.Concat(header, body))
		must(t, err)

		sent, found := bytes.CutPrefix(record.Encode(message), header)
		if !found {
			t.Fatalf("%T does not start with %x", message, header)
		}
		keepsValues(t, fmt.Sprintf("%T", message), body, sent)
	}
}

// TestEveryMessageSetsAllFields checks that the fixture of the next release will have every field.
func TestEveryMessageSetsAllFields(t *testing.T) {
	isSet := map[string]bool{}
	for _, message := range everyMessage() {
		markFields(reflect.ValueOf(message), isSet)

		_, err := record.Decode(record.Encode(message))
		must(t, err)
	}

	for _, field := range slices.Sorted(maps.Keys(isSet)) {
		if !isSet[field] {
			t.Errorf("everyMessage never sets %s", field)
		}
	}
}

// markFields adds the encoded fields below v to isSet. A field is set if one of its occurrences is not empty.
func markFields(v reflect.Value, isSet map[string]bool) {
	switch v.Kind() {
	case reflect.Pointer:
		markFields(v.Elem(), isSet)
	case reflect.Slice, reflect.Array, reflect.Map:
		for _, element := range v.Seq2() {
			markFields(element, isSet)
		}
	case reflect.Struct:
		for field, value := range v.Fields() {
			if !field.IsExported() && !field.Anonymous || field.Tag.Get("json") == "-" {
				continue
			}

			name := v.Type().String() + "." + field.Name
			isEmpty := value.IsZero() || (value.Kind() == reflect.Slice || value.Kind() == reflect.Map) && value.Len() == 0
			isSet[name] = isSet[name] || !isEmpty
			markFields(value, isSet)
		}
	}
}

func encodeEveryMessage() (out []byte) {
	for _, message := range everyMessage() {
		data := record.Encode(message)
		out = fmt.Appendf(out, "%x %s\n", data[:2], data[2:])
	}
	return out
}

// everyMessage returns messages of each kind, which together set all fields. Their texts
// have no spaces, because a space separates the columns of the fixture.
func everyMessage() []any {
	const stamp = 1_800_000_000_000<<16 + 1
	addresses := []netip.Addr{netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("2001:db8::1")}
	state := ledger.State{Node: "node-1", ID: strings.Repeat("1", ledger.IDLength), Generation: 2, Version: 3}

	// A delta must fit into one packet, so its head has only some of the fields.
	short := record.Head{
		Entry: ledger.Entry{
			State: state, Birth: stamp, Boot: "01020304", Stamp: stamp, Replaces: []string{"222222222222"},
			Claims: []ledger.Claim{{Prefix: netip.MustParsePrefix("10.244.1.0/24"), Epoch: stamp, Confirmed: true}},
		},
		Info: record.Info{
			Underlay: addresses, Backend: record.Backend{Kind: "vxlan", Port: 8472, VNI: 7, MAC: [6]byte{2, 1}, Direct: true},
			PublicKey: base64.StdEncoding.EncodeToString(make([]byte, 32)), MTU: 1450, Revision: "main@4f2c9e1", Digest: "sha256:01",
			Rejected: &record.Rejection{Revision: "r2", Error: "invalid"}, HasHostPods: true,
		},
		Gossip: netip.AddrPortFrom(addresses[0], 8286), Keys: []string{"0a"}, Ledger: "0b", Stopping: stamp,
	}

	head := short
	head.Unapplied = "busy"
	head.Broken = []string{"node-3"}
	head.Leaving = true
	head.Fault = record.FaultConntrack
	head.Forwards = record.ForwardSetOf("nas")
	head.NodeKeys = true
	head.NextKey = head.PublicKey
	head.Members = "0123456789ab"
	head.Seen = map[string]netip.AddrPort{"b": netip.MustParseAddrPort("192.0.2.9:7")}
	head.Routers = []string{"0a0b0c0d"}
	head.PoolAddresses = addresses
	head.Sources = addresses
	head.MetricsPort = 8287
	head.Pools = map[netip.Addr]bool{netip.MustParseAddr("192.0.2.128"): true, netip.MustParseAddr("2001:db8:1::"): false}
	head.Unserved = []netip.Prefix{netip.MustParsePrefix("192.0.2.129/32")}
	head.Rollout = record.Verdict{Network: "sha256:02", Phase: record.PhaseFailed, Attempt: 2, Reason: "unreachable", IsCause: true}
	head.Delivery = record.Delivery{
		Offered: "r3", Held: "removal", Refused: record.Rejection{Revision: "r4", Error: "unsigned"}, Failure: "timeout",
	}
	head.Deployer = record.Deployer{Seen: true, Unproven: []record.ProjectVersion{7}, Overflow: true}
	head.Deployer.Excused = []record.ServiceHash{8}
	head.Deployer.Identity = "first"
	head.Deployer.Data = []record.ProjectHash{9}
	head.Release = "1.2.3"
	head.Health = record.Health{
		Critical: 1, Warnings: 2,
		Worst: record.Problem{Code: "sync-failed", Subject: "documents", Critical: true, What: "timeout", Remedy: "retry"},
	}
	head.Health.Alerting = &record.Alerting{
		Omitted:  []record.AlertID{7},
		Problems: []record.Problem{head.Health.Worst},
		Senders:  []record.Sender{{Target: "ntfy", Down: true, Failing: true, Delivered: []record.AlertID{1}, Queued: []record.AlertID{2}}},
	}

	labels := map[string]string{"a": "b"}
	pods := []record.Pod{{
		Namespace: "shop", Name: "web", Addresses: addresses, Ready: true, Engine: "cni", Labels: labels, Digests: record.DigestLabels(labels),
		ProxyKey: "a2V5", Draining: true,
	}}
	tombstones := []ledger.Tombstone{{What: "node-9", Clock: stamp}}

	return []any{
		record.Delta{State: state, Head: &short, Set: pods, Removed: []string{"shop/db"}},
		record.Delta{State: state, Head: &short, SameHealth: true},
		record.Delta{State: state, Head: &short, NewHealth: true},
		record.Delta{State: state, Head: &short, Whole: true},
		record.Delta{State: state, Jump: true},
		record.Request{From: "node-2", Have: []ledger.State{state}},
		record.Checksum{State: state, Sum: 7},
		record.Request{From: "node-2", Nodes: []string{"node-1"}, Nonce: "0c", Packet: true},
		record.Records{
			From: "node-2", Records: []record.Record{{Head: head, Pods: pods}}, More: true, Push: true, Nonce: "0c", Tombstones: tombstones,
		},
		record.Proposal{Head: head},
		record.Ack{From: "node-2", Proposal: state, Entries: []ledger.Entry{head.Entry}, Tombstones: tombstones},
		record.Summary{From: "node-2", Have: []ledger.State{state}, Tombstones: tombstones},
		record.Question{From: "node-2", ID: "1", Body: []byte("{}")},
		record.Answer{From: "node-1", ID: "1", Body: []byte("{}")},
		state, tombstones[0],
	}
}

// TestCompatibleLabelDigests checks that nodes of both releases compute the same digest of a label.
// Otherwise their selectors would not match each other's containers.
func TestCompatibleLabelDigests(t *testing.T) {
	var lines []string
	for _, labels := range []map[string]string{{}, {"app": "web"}, {"app": "", "example.com/tier": "db"}} {
		lines = append(lines, fmt.Sprintf("%v %s", labels, record.DigestLabels(labels)))
	}
	Keeps(t, "label-digests.txt", lines)
}
