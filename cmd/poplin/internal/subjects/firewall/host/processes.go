package host

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/poplin-net/poplin/reconciler/sockets"
)

// Process is a process of the host.
type Process struct {
	Name string
	// args are as in /proc, where a process can replace them with a title.
	args []string
}

// IsDocker reports whether the process holds the ports that Docker publishes.
func (p Process) IsDocker() bool { return p.Name == "docker-proxy" || p.Name == "dockerd" }

// isEngine reports whether the process holds the published ports of a container.
func (p Process) isEngine() bool {
	return p.IsDocker() || slices.Contains([]string{"conmon", "rootlessport", "rootlesskit", "pasta", "pasta.avx2", "slirp4netns"}, p.Name)
}

// Program returns the name of the process or, for podman's monitor, that of its container.
func (p Process) Program() string {
	if i := slices.Index(p.args, "-n"); p.Name == "conmon" && i >= 0 && i+1 < len(p.args) {
		return p.args[i+1]
	}
	return p.Name
}

func (p Process) title() string { return strings.TrimSpace(strings.Join(p.args, " ")) }

// isSSHServer reports whether the process accepts SSH connections. A session has listeners, too, for the ports that it forwards.
func (p Process) isSSHServer() bool {
	return p.Name == "sshd" && strings.Contains(p.title(), "[listener]")
}

// sessionTitle matches "sshd: alice@pts/0" and "sshd-session: alice". Before the login, each title of OpenSSH has a word in brackets.
var sessionTitle = regexp.MustCompile(`^sshd(-session)?: [^\s\[/][^\s\[]*$`)

// isSSHSession reports whether the process serves a client that has logged in.
func (p Process) isSSHSession() bool {
	return strings.HasPrefix(p.Name, "sshd") && sessionTitle.MatchString(p.title())
}

// findOwners returns an entry for each socket by its inode. It has the oldest wanted process with that socket, or is zero.
// systemd comes last, because it keeps the sockets that it passes to services.
func findOwners(listed []sockets.Socket, isWanted func(Process) bool) map[uint32]Process {
	owners := map[uint32]Process{}
	for _, s := range listed {
		owners[s.Inode] = Process{}
	}
	if len(listed) == 0 {
		return owners
	}

	for _, pid := range listProcesses() {
		p := readProcess(pid)
		if len(p.args) == 0 || !isWanted(p) { // threads of the kernel have no arguments
			continue
		}

		for _, inode := range socketsOf(pid) {
			if owner, isSought := owners[inode]; isSought && (owner.Name == "" || owner.Name == "systemd") {
				owners[inode] = p
			}
		}
	}
	return owners
}

// listProcesses returns the IDs of all processes, sorted. Like the other functions here it ignores errors, because processes end.
func listProcesses() []int {
	var pids []int
	for _, name := range readNames("/proc") {
		if pid, err := strconv.Atoi(name); err == nil {
			pids = append(pids, pid)
		}
	}

	slices.Sort(pids)
	return pids
}

func readProcess(pid int) Process {
	name, _ := os.ReadFile(fmt.Sprintf("/proc/%d/comm", pid))
	args, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))

	return Process{strings.TrimSpace(string(name)), strings.FieldsFunc(string(args), func(r rune) bool { return r == 0 })}
}

func socketsOf(pid int) (inodes []uint32) {
	dir := fmt.Sprintf("/proc/%d/fd/", pid)

	for _, name := range readNames(dir) {
		target, _ := os.Readlink(dir + name)
		digits, isSocket := strings.CutPrefix(strings.TrimSuffix(target, "]"), "socket:[")

		if inode, err := strconv.ParseUint(digits, 10, 32); isSocket && err == nil {
			inodes = append(inodes, uint32(inode))
		}
	}
	return inodes
}

func readNames(path string) []string {
	dir, err := os.Open(path)
	if err != nil {
		return nil
	}
	defer dir.Close()

	names, _ := dir.Readdirnames(0)
	return names
}
