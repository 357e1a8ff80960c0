//go:build linux

package lab

import (
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"os/signal"
	"path/filepath"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// Paths in a host of the lab.
const (
	labRun     = "/run/poplin-lab"
	binFolder  = labRun + "/bin"
	binaryPath = binFolder + "/poplin"
	keyPath    = labRun + "/gossip.key"
	notifyPath = labRun + "/notify.sock"
	daemonRun  = "/run/poplin"
)

// privateDirs are the directories that each host has to itself. The default paths of
// the daemon are below them.
var privateDirs = [...]string{"/run", "/var/lib"}

// initHost describes to process 1 of a host what to set up.
type initHost struct {
	Host
	Key string // content of the gossip key file; empty: none
}

// RunInit is process 1 of a host. It sets up the host, whose namespaces are new,
// and then only reaps orphaned processes. It ignores signals, because processes
// of the host may send any to it. It exits with the lab.
func RunInit(log *slog.Logger) error {
	// The kernel reaps the children of a process that ignores SIGCHLD.
	signal.Ignore(unix.SIGHUP, unix.SIGQUIT, unix.SIGINT, unix.SIGTERM, unix.SIGCHLD)
	var host initHost
	err := json.NewDecoder(os.Stdin).Decode(&host)
	if err == nil {
		err = host.setUp(log.With("host", host.Name))
	}
	if err := reportReady(err); err != nil {
		return err
	}
	for {
		_ = unix.Pause() // always returns EINTR
	}
}

func (h *initHost) setUp(log *slog.Logger) error {
	if err := unix.Sethostname([]byte(h.Name)); err != nil {
		return fmt.Errorf("set host name: %w", err)
	}
	if err := h.mountAll(log); err != nil {
		return err
	}
	if err := mountProc(); err != nil {
		return err
	}
	if err := h.connect(); err != nil || h.Routes == "" {
		return err
	}
	return h.connectSite()
}

// mountProc mounts /proc for the PID namespace of the calling process.
func mountProc() error {
	if err := unix.Mount("proc", "/proc", "proc", unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC, ""); err != nil {
		return fmt.Errorf("mount /proc: %w", err)
	}
	return nil
}

// mountAll mounts everything but /proc.
func (h *initHost) mountAll(log *slog.Logger) error {
	// Open files below the private directories before these are mounted over.
	path, err := os.Executable()
	if err != nil {
		return err
	}
	binary, err := os.OpenFile(path, unix.O_PATH, 0)
	if err != nil {
		return err
	}
	defer binary.Close()
	proxy, err := openProxy()
	if err != nil {
		return err
	}
	defer proxy.Close()
	tree, err := h.openTreeParent()
	if err != nil {
		return err
	}
	for _, dir := range privateDirs {
		if err := unix.Mount("tmpfs", dir, "tmpfs", unix.MS_NOSUID|unix.MS_NODEV, "mode=0755"); err != nil {
			return fmt.Errorf("mount tmpfs on %s: %w", dir, err)
		}
	}
	if err := errors.Join(install(binary, binaryPath), install(proxy, proxyPath)); err != nil {
		return err
	}
	if tree != nil {
		defer tree.Close()
		if err := os.MkdirAll(tree.Name(), 0o755); err != nil {
			return err
		}
		if err := bind(tree, tree.Name()); err != nil {
			return err
		}
	}
	if h.Key != "" {
		if err := os.WriteFile(keyPath, []byte(h.Key), 0o600); err != nil {
			return err
		}
	}
	if err := h.installKey(); err != nil {
		return err
	}
	if err := mountEtc(); err != nil {
		log.Warn("the hosts share the machine's /etc", "error", err)
	} else if err := extendHostsFile(h.HostsLines); err != nil {
		return err
	}
	if err := unix.Mount("sysfs", "/sys", "sysfs", unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC, ""); err != nil {
		log.Warn("the hosts see the machine's /sys", "error", err)
	}
	return nil
}

// openTreeParent opens the parent directory of the tree, if a private directory
// contains it. With the parent, a tree that is a symlink can still be switched
// to another directory beside it.
func (h *initHost) openTreeParent() (*os.File, error) {
	for _, dir := range privateDirs {
		if h.Tree != dir && !strings.HasPrefix(h.Tree, dir+"/") {
			continue
		}
		parent := filepath.Dir(h.Tree)
		if parent == dir || h.Tree == dir {
			return nil, fmt.Errorf("%s: the hosts of a lab have their own %s; put the documents elsewhere", h.Tree, dir)
		}
		return os.OpenFile(parent, unix.O_PATH|unix.O_DIRECTORY, 0)
	}
	return nil, nil
}

// install makes an open program appear at a path. It does nothing with nil.
func install(program *os.File, path string) error {
	if program == nil {
		return nil
	}

	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	if err := os.WriteFile(path, nil, 0o755); err != nil {
		return err
	}
	return bind(program, path)
}

// bind bind-mounts an open file or directory to a path that exists.
func bind(source *os.File, target string) error {
	from := fmt.Sprintf("/proc/self/fd/%d", source.Fd())
	if err := unix.Mount(from, target, "", unix.MS_BIND|unix.MS_REC, ""); err != nil {
		return fmt.Errorf("bind %s to %s: %w", source.Name(), target, err)
	}
	return nil
}

// mountEtc mounts an overlay on /etc, so that hosts can write there without
// changing the machine's. Before Linux 5.11, user namespaces cannot mount
// overlayfs.
func mountEtc() error {
	upper, work := labRun+"/etc/upper", labRun+"/etc/work"
	for _, dir := range []string{upper, work} {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return err
		}
	}
	options := "lowerdir=/etc,upperdir=" + upper + ",workdir=" + work
	err := unix.Mount("overlay", "/etc", "overlay", 0, options+",userxattr")
	if err != nil {
		err = unix.Mount("overlay", "/etc", "overlay", 0, options)
	}
	if err != nil {
		return err
	}
	// The lab cannot reach the machine's resolvers. The file may be a symlink.
	const resolvers = "/etc/resolv.conf"
	if err := os.Remove(resolvers); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return os.WriteFile(resolvers, []byte("# no resolver can be reached from the lab\n"), 0o644)
}

// connect sets up links, addresses and routes. It sets sysctls to the kernel's
// defaults, because a new network namespace inherits IPv4 settings of the
// machine, which may be a router.
func (h *initHost) connect() error {
	forward := "0"
	if h.Forwards {
		forward = "1"
	}
	err := writeSysctls([][2]string{
		{"net/ipv4/ip_forward", forward},
		{"net/ipv4/conf/all/rp_filter", "0"},
		{"net/ipv4/conf/default/rp_filter", "0"},
		{"net/ipv6/conf/all/disable_ipv6", "0"},
		{"net/ipv6/conf/default/disable_ipv6", "0"},
		{"net/ipv6/conf/all/forwarding", forward},
		{"net/ipv6/conf/" + hostLink + "/accept_dad", "0"}, // the link-local address can be used at once
	})
	if err != nil {
		return err
	}
	var link netlink.Link
	for _, name := range []string{"lo", hostLink} {
		if link, err = netlink.LinkByName(name); err == nil {
			err = netlink.LinkSetUp(link)
		}
		if err != nil {
			return fmt.Errorf("link %s: %w", name, err)
		}
	}
	for _, a := range h.Addresses {
		if err := netlink.AddrAdd(link, underlayAddress(a)); err != nil {
			return fmt.Errorf("address %s: %w", a, err)
		}
	}
	for _, a := range h.Gateways {
		everywhere := &net.IPNet{IP: make(net.IP, a.BitLen()/8), Mask: net.CIDRMask(0, a.BitLen())}
		route := &netlink.Route{LinkIndex: link.Attrs().Index, Dst: everywhere, Gw: a.AsSlice()}
		if err := netlink.RouteAdd(route); err != nil {
			return fmt.Errorf("default route via %s: %w", a, err)
		}
	}
	return nil
}

// underlayAddress returns an address with the prefix length of its network, and
// without DAD, so that it can be used at once.
func underlayAddress(a netip.Addr) *netlink.Addr {
	if a.Is4() {
		return &netlink.Addr{IPNet: &net.IPNet{IP: a.AsSlice(), Mask: net.CIDRMask(24, 32)}}
	}
	return &netlink.Addr{IPNet: &net.IPNet{IP: a.AsSlice(), Mask: net.CIDRMask(64, 128)}, Flags: unix.IFA_F_NODAD}
}

// writeSysctls sets sysctls of the process's network namespace. It skips those
// that this kernel does not have.
func writeSysctls(settings [][2]string) error {
	for _, s := range settings {
		if err := os.WriteFile("/proc/sys/"+s[0], []byte(s[1]), 0o644); err != nil && !errors.Is(err, os.ErrNotExist) {
			return fmt.Errorf("sysctl %s: %w", s[0], err)
		}
	}
	return nil
}
