package compile

import (
	"net/netip"
	"reflect"
	"slices"
	"testing"

	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/view"
	"github.com/poplin-net/poplin/schema"
)

// TestSharedInputsCompareEveryField checks that sharedInputs compares all
// fields. Otherwise groups would be reused although a field changed.
func TestSharedInputsCompareEveryField(t *testing.T) {
	checkAllCompared(t, Host.equal, "NextKey")                                                 // only plans read it
	checkAllCompared(t, func(a, b record.Peer) bool { return a.SameNode(b) }, "Pods", "Inner") // only services use them
	checkAllCompared(t, func(a, b record.Info) bool { return record.Peer{Info: a}.SameNode(record.Peer{Info: b}) },
		"Deployer",                     // only turns and alerts read it
		"PoolAddresses",                // only status reads it
		"Forwards", "Routers", "Fault", // only services read them
		"Rollout", "Delivery", "Release", "Health", "Leaving", "Sources", "MetricsPort", "NodeKeys", "NextKey", "Seen", "Members",
		"HasHostPods", "Revision", "Digest", "Rejected", "Unapplied", "Broken", "Pools", "Unserved") // the last three select announcers

	sameSelf := func(a, b view.Self) bool {
		inputs := func(s view.Self) sharedInputs {
			return newSharedInputs(&builder{Input: Input{Config: &schema.Config{}, View: view.View{Self: s}}}, &compiledServices{})
		}
		return inputs(a).equal(inputs(b))
	}
	checkAllCompared(t, sameSelf, "Name", "Pods", "Pools") // Host has the name, too
	checkAllCompared(t, func(a, b view.Conditions) bool { return sameSelf(view.Self{Conditions: a}, view.Self{Conditions: b}) },
		"Broken", "Unserved", "Leaving", "Routers", "FailedEndpoints") // only services read them
}

// checkAllCompared fails for each field that equal ignores and except does not name.
func checkAllCompared[T any](t *testing.T, equal func(a, b T) bool, except ...string) {
	t.Helper()
	var zero T
	for i := range reflect.TypeFor[T]().NumField() {
		name := reflect.TypeFor[T]().Field(i).Name
		var other T
		fill(reflect.ValueOf(&other).Elem().Field(i))
		if !slices.Contains(except, name) && equal(zero, other) {
			t.Errorf("%T: %s is not compared", zero, name)
		}
	}
}

// fill sets v to a value that is not zero.
func fill(v reflect.Value) {
	if v.Type() == reflect.TypeFor[netip.Addr]() {
		v.Set(reflect.ValueOf(netip.MustParseAddr("192.0.2.1")))
		return
	}
	switch v.Kind() {
	case reflect.Bool:
		v.SetBool(true)
	case reflect.String:
		v.SetString("x")
	case reflect.Int:
		v.SetInt(1)
	case reflect.Uint8, reflect.Uint16, reflect.Uint32:
		v.SetUint(1)
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
	case reflect.Map:
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(reflect.Zero(v.Type().Key()), reflect.Zero(v.Type().Elem()))
	case reflect.Struct:
		for i := range v.NumField() {
			fill(v.Field(i))
		}
	}
}
