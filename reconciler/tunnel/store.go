package tunnel

import (
	"github.com/poplin-net/poplin/overlay/udp"
	"github.com/poplin-net/poplin/reconciler/object"
)

// Names of a device's descriptors in the store.
func queueName(device string) string  { return device + ".queue" }
func socketName(device string) string { return device + ".socket" }

// openDevice attaches to a tunnel's device. It reuses the queue that a
// previous process left if it belongs to that device; inherited reports that.
func (o Options) openDevice(want object.Tunnel) (device udp.Device, inherited bool, err error) {
	name := queueName(want.Device)
	if descriptor, ok := o.Store.Take(name); ok {
		device, err := udp.InheritDevice(want.Device, descriptor, o.Offloads)
		if err == nil {
			o.Log.Info("tunnel queue inherited", "device", want.Device)
			return device, true, nil
		}
		o.Log.Info("tunnel queue not inherited", "error", err)
	}
	o.Store.Remove(name) // the kernel would put packets into a queue that no process reads
	if device, err = o.OpenDevice(want.Device, o.Offloads); err != nil {
		return nil, false, err
	}
	o.keepDescriptor(name, device)
	return device, false, nil
}

// openConn opens a tunnel's socket. It reuses the previous process's if any.
func (o Options) openConn(want object.Tunnel) (conn udp.Conn, inherited bool, err error) {
	name := socketName(want.Device)
	if descriptor, ok := o.Store.Take(name); ok {
		conn, err := udp.InheritConn(want.Local, descriptor, o.Offloads)
		if err == nil {
			o.Log.Info("tunnel socket inherited", "device", want.Device, "local", want.Local)
			return conn, true, nil
		}
		o.Log.Info("tunnel socket not inherited", "error", err)
	}
	o.Store.Remove(name) // the old socket would occupy the port
	conn, err = o.Listen(want.Local, o.Offloads)
	if err != nil {
		return nil, false, err
	}
	o.keepDescriptor(name, conn)
	return conn, false, nil
}

// keepDescriptor stores the descriptor of a queue or socket, if it has one.
func (o Options) keepDescriptor(name string, v any) {
	if descriptor, ok := udp.Descriptor(v); ok {
		o.Store.Put(name, descriptor)
	}
}
