package linux_test

import (
	"errors"
	"os"
	"os/exec"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/reconciler/hosttest"
	"github.com/poplin-net/poplin/reconciler/object"
)

// openDevice is a /dev/net/tun that every user may open, as with udev.
const openDevice = "/run/tun"

// unprivileged is the ID of a user without capabilities.
const unprivileged = 65534

// attach adds a queue to a TUN device.
func attach(want object.Link) (fd int, err error) {
	fd, err = unix.Open(openDevice, unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return -1, err
	}
	request, err := unix.NewIfreq(want.Name)
	if err != nil {
		return -1, err
	}
	flags := uint16(unix.IFF_TUN | unix.IFF_NO_PI)
	if want.MultiQueue {
		flags |= unix.IFF_MULTI_QUEUE
	}
	request.SetUint16(flags)
	return fd, unix.IoctlIfreq(fd, unix.TUNSETIFF, request)
}

// asUnprivileged runs fn on a thread of an unprivileged user. The thread ends
// with fn.
func asUnprivileged(fn func() error) error {
	done := make(chan error)
	go func() {
		runtime.LockOSThread()
		// unix.Setresuid would change all threads.
		if _, _, errno := unix.RawSyscall(unix.SYS_SETRESUID, unprivileged, unprivileged, unprivileged); errno != 0 {
			done <- errno
			return
		}
		done <- fn()
	}()
	return <-done
}

// makeOpenDevice creates openDevice, or skips the test.
func makeOpenDevice(t *testing.T) {
	t.Helper()
	err := unix.Mknod(openDevice, unix.S_IFCHR|0o666, int(unix.Mkdev(10, 200)))
	if err == nil {
		err = os.Chmod(openDevice, 0o666) // the umask applies to mknod(2)
	}
	if err != nil {
		hosttest.Skip(t, err)
	}
}

// TestTUNIsClosedToUsers checks that only root may attach to the overlay's
// device, because it carries the packets of all pods. That includes the device
// of an embedded WireGuard, which has one queue.
func TestTUNIsClosedToUsers(t *testing.T) {
	if !onFreshHost(t) {
		return
	}
	makeOpenDevice(t)
	single := object.Link{Name: "poplin-wg", Type: object.LinkTUN, Alias: "poplin test/poplin-wg", MTU: 1440}
	n := newNode(t)
	n.settle(t, tun, single)
	for _, link := range []object.Link{tun, single} {
		err := asUnprivileged(func() error { _, err := attach(link); return err })
		if !errors.Is(err, unix.EPERM) {
			t.Errorf("an ordinary user attaches to %s: %v", link.Name, err)
		}
		if _, err := attach(link); err != nil {
			t.Errorf("root attaches to %s: %v", link.Name, err)
		}
	}
}

// TestOpenTUNIsReplaced starts with a device without an owner, to which
// every user could attach. Setting an owner does not help, because attached
// queues remain.
func TestOpenTUNIsReplaced(t *testing.T) {
	if !onFreshHost(t) {
		return
	}
	makeOpenDevice(t)
	// Some kernels refuse users if a device has neither an owner nor a group. The
	// unprivileged thread stays in group 0.
	ip(t, "tuntap add dev poplin0 mode tun multi_queue group 0")
	ip(t, "link set dev poplin0 txqueuelen 4000 mtu 1472 up")
	must(t, exec.Command("ip", "link", "set", "dev", "poplin0", "alias", tun.Alias).Run())
	var queue int
	must(t, asUnprivileged(func() (err error) {
		if queue, err = attach(tun); err != nil {
			return err
		}
		return unix.IoctlSetInt(queue, unix.TUNSETOWNER, 0)
	}))
	n := newNode(t)
	n.settle(t, tun)
	request, err := unix.NewIfreq("")
	must(t, err)
	if err := unix.IoctlIfreq(queue, unix.TUNGETIFF, request); !errors.Is(err, unix.EBADFD) {
		t.Errorf("the queue of an ordinary user is still attached: %v", err)
	}
}
