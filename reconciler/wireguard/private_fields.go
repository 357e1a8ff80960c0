package wireguard

import (
	"reflect"
	"sync"

	"golang.zx2c4.com/wireguard/device"
)

type batchQueue = chan *device.QueueOutboundElementsContainer

// The private fields of wireguard-go that backlog.go needs. Each is nil if another version has changed its name or type.
var (
	allowedIPsField  = findField[device.Device, device.AllowedIPs]("allowedips")
	encryptionField  = findField[device.Device, batchQueue]("queue", "encryption", "c")
	inboundPoolField = findField[device.Device, *device.WaitPool]("pool", "inboundElements")

	stagedField   = findField[device.Peer, batchQueue]("queue", "staged")
	outboundField = findField[device.Peer, batchQueue]("queue", "outbound", "c")

	lentField     = findField[device.WaitPool, uint32]("count")
	returnedField = findField[device.WaitPool, sync.Cond]("cond") // its lock guards the count
)

func hasPrivateFields() bool {
	return allowedIPsField != nil && encryptionField != nil && inboundPoolField != nil &&
		stagedField != nil && outboundField != nil && lentField != nil && returnedField != nil
}

// privateField is the index of a nested field.
type privateField[Struct, Field any] []int

func findField[Struct, Field any](path ...string) (index privateField[Struct, Field]) {
	current := reflect.TypeFor[Struct]()
	for _, name := range path {
		if current.Kind() == reflect.Pointer {
			current = current.Elem()
		}
		if current.Kind() != reflect.Struct {
			return nil
		}

		field, ok := current.FieldByName(name)
		if !ok {
			return nil
		}
		index = append(index, field.Index...)
		current = field.Type
	}

	if current != reflect.TypeFor[Field]() {
		return nil
	}
	return index
}

func (index privateField[Struct, Field]) of(s *Struct) *Field {
	return (*Field)(reflect.ValueOf(s).Elem().FieldByIndex(index).Addr().UnsafePointer())
}
