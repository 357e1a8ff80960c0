package wireguard

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"

	"golang.zx2c4.com/wireguard/device"
	"golang.zx2c4.com/wireguard/ipc"
	"golang.zx2c4.com/wireguard/tun"
)

// socketDir is the directory of the embedded devices' control sockets, where
// wg(8) looks for them (ipc/uapi_unix.go in golang.zx2c4.com/wireguard).
const socketDir = "/var/run/wireguard"

// userspaceDevice is a userspace WireGuard device in this process.
type userspaceDevice struct {
	device  *device.Device
	control net.Listener
}

// newUserspaceDevice starts a WireGuard device on an existing TUN device that
// is not in use. It has no key, port or peers yet. The TUN device remains when
// the WireGuard device stops, so addresses and routes survive a restart.
func newUserspaceDevice(name string, log *slog.Logger) (*userspaceDevice, error) {
	link, err := net.InterfaceByName(name)
	if err != nil {
		return nil, fmt.Errorf("device %s: %w", name, err)
	}
	tunDevice, err := tun.CreateTUN(name, link.MTU)
	if err != nil {
		return nil, fmt.Errorf("device %s: %w", name, err)
	}
	log = log.With("device", name)
	logger := &device.Logger{
		Verbosef: device.DiscardLogf, // a line for each handshake
		Errorf:   func(format string, args ...any) { log.Debug("wireguard", "text", fmt.Sprintf(format, args...)) },
	}

	newDevice := newPacedDevice
	if !hasPrivateFields() {
		log.Warn("cannot limit the memory of this version of wireguard-go")
		newDevice = device.NewDevice
	}

	e := &userspaceDevice{device: newDevice(shortMergesTUN{tunDevice}, newBind(), logger)}
	file, err := ipc.UAPIOpen(name)
	if err != nil {
		e.device.Close()
		return nil, fmt.Errorf("device %s: control socket: %w", name, err)
	}
	e.control, err = ipc.UAPIListen(name, file)
	if err != nil {
		e.device.Close()
		return nil, errors.Join(fmt.Errorf("device %s: control socket: %w", name, err), file.Close())
	}
	go e.serve() // until close
	if err := e.device.Up(); err != nil {
		e.close()
		return nil, fmt.Errorf("device %s: %w", name, err)
	}
	return e, nil
}

// serve handles connections to the control socket.
func (e *userspaceDevice) serve() {
	for {
		c, err := e.control.Accept()
		if err != nil {
			return
		}
		go e.device.IpcHandle(c) // until the client hangs up
	}
}

// ended is closed when the device has stopped, because of close or because its
// TUN device was deleted.
func (e *userspaceDevice) ended() <-chan struct{} { return e.device.Wait() }

// close stops the device.
func (e *userspaceDevice) close() {
	_ = e.control.Close() // removes the socket; open connections may finish
	e.device.Close()
	_ = os.Remove(socketDir) // fails if other sockets are in it
}
