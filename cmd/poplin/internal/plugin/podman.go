package plugin

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// podman is a command line that runs podman: the program and its global flags.
type podman []string

// process is a process that has called the plugin, or one of its parents.
type process struct {
	program string // path; "" if the process cannot be read
	args    []string
	parent  int
}

// readProcess reads a process from /proc.
func readProcess(pid int) process {
	dir := fmt.Sprint("/proc/", pid)
	program, _ := os.Readlink(dir + "/exe")
	cmdline, _ := os.ReadFile(dir + "/cmdline")
	status, _ := os.ReadFile(dir + "/status")

	p := process{program: strings.TrimSuffix(program, " (deleted)"), args: strings.Split(string(cmdline), "\x00")[1:]}
	for line := range strings.Lines(string(status)) {
		if value, ok := strings.CutPrefix(line, "PPid:"); ok {
			p.parent, _ = strconv.Atoi(strings.TrimSpace(value))
		}
	}
	return p
}

// is reports whether the process runs the program with a name.
func (p process) is(name string) bool { return filepath.Base(p.program) == name }

// callingPodman returns the command line that finds the containers of the podman that has
// called the plugin, directly or through netavark.
func callingPodman() podman {
	p := readProcess(os.Getppid())
	if !p.is("podman") {
		p = readProcess(p.parent)
	}
	if !p.is("podman") {
		return podman{"podman"}
	}
	return append(podman{p.program}, storeFlags(p.args)...)
}

// storeFlags returns the arguments of podman that select where it keeps containers. It stops at the
// first word after the command that is no flag: that may be the image, and the flags after it would
// be those of the container's program.
func storeFlags(args []string) []string {
	selectStore := []string{
		"--root", "--runroot", "--tmpdir", "--imagestore", "--volumepath", "--storage-driver", "--storage-opt", "--db-backend",
		"--transient-store", "--module", "--network-config-dir", "--cni-config-dir", "--network-backend", "--namespace",
	}
	withoutValue := []string{"--transient-store", "--syslog", "--noout", "--debug", "-D", "--trace", "--remote", "-r"}
	withSubcommands := []string{"container", "pod", "kube", "play", "network", "system"}

	var out []string
	afterCommand := false
	for i := 0; i < len(args); i++ {
		if !strings.HasPrefix(args[i], "-") || args[i] == "--" {
			if afterCommand {
				break
			}
			afterCommand = !slices.Contains(withSubcommands, args[i])
			continue
		}

		first := i
		name, _, hasValue := strings.Cut(args[i], "=")
		wanted := slices.Contains(selectStore, name)
		if !hasValue && !slices.Contains(withoutValue, name) && (wanted || !afterCommand) {
			i++
		}
		if wanted && i < len(args) {
			out = append(out, args[first:i+1]...)
		}
	}
	return out
}
