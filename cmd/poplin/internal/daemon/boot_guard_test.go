package daemon

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/schema"
)

// TestCompatibleGuard reads the file that a daemon wrote on a host whose uplink is a bridge.
func TestCompatibleGuard(t *testing.T) {
	var guard savedGuard
	if err := durable.Load("../compat/testdata/state-10", durable.Guard, &guard); err != nil {
		t.Fatal(err)
	}

	objects, err := guard["ip"].objects(schema.IPv4)
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"chain ip poplin guard-bridge/br0", "engine-bridges { docker0 }", "pod-ranges { 10.244.0.0/16 }"} {
		if !strings.Contains(fmt.Sprint(objects), want) {
			t.Errorf("%s is not among %v", want, objects)
		}
	}

	if again := guardOf(objects); !reflect.DeepEqual(again, guard) {
		t.Errorf("%v is saved as %v", guard, again)
	}
}
