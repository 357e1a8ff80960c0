//go:build linux

package lab

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/wake"
)

// proxyPath is the program poplin-ingress in a host of the lab, if the machine has it.
const proxyPath = binFolder + "/" + ingress.Program

var errNoProxy = errors.New("the program poplin-ingress is neither beside poplin nor in PATH; " +
	"in the source tree, `go install ./cmd/poplin ./cmd/poplin-ingress` builds both")

// findProxy returns the path of the program that a lab runs in the proxy pods of ingress classes.
func findProxy() (string, error) {
	if self, err := os.Executable(); err == nil {
		if path, err := exec.LookPath(filepath.Join(filepath.Dir(self), ingress.Program)); err == nil {
			return path, nil
		}
	}

	path, err := exec.LookPath(ingress.Program)
	if err != nil {
		return "", errNoProxy
	}
	return path, nil
}

// checkProxy returns an error if the documents have proxy pods, and the machine lacks their program.
func checkProxy(c *schema.Config) error {
	if !slices.ContainsFunc(c.Pods, func(p *schema.Pod) bool { return c.Cluster.Ingress.ClassOf(p) != nil }) {
		return nil
	}

	_, err := findProxy()
	return err
}

// openProxy opens the program before the private directories of a host hide it. It returns nil if there is none.
func openProxy() (*os.File, error) {
	path, err := findProxy()
	if err != nil {
		return nil, nil
	}
	return os.OpenFile(path, unix.O_PATH, 0)
}

// hasProxy reports whether a host has the program.
func hasProxy(h *host) bool {
	return durable.Exists(h.path(proxyPath))
}

// restartDelay is the time after which a proxy that has ended is started again.
const restartDelay = 300 * time.Millisecond

// proxy is the process of poplin-ingress in a pod. The lab starts it where systemd would.
type proxy struct{ *process }

// Close stops the process, and waits until it has closed its ports.
func (p proxy) Close() error {
	p.signal(unix.SIGTERM)
	<-p.done
	return nil
}

// startProxy starts the proxy of a pod. It logs into the file of the host's daemon.
func (s *servers) startProxy(e endpoint) (proxy, error) {
	if !hasProxy(s.host) {
		return proxy{}, errNoProxy
	}

	// The daemon writes this file a moment after it has mounted the namespace.
	for end := time.Now().Add(time.Second); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		if _, err := os.Stat(s.host.path(resolvConf(e.namespace()))); err == nil {
			break
		}
	}

	log, err := os.OpenFile(logPath(s.lab.Dir, s.host.Name), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return proxy{}, err
	}
	defer log.Close()

	null, err := os.Open(os.DevNull)
	if err != nil {
		return proxy{}, err
	}
	defer null.Close()

	c := command{
		path: proxyPath, args: []string{ingress.Program, "--pod", e.namespace()}, dir: "/",
		env:   environment(s.lab.Env),
		files: []int{int(null.Fd()), int(log.Fd()), int(log.Fd())},
	}

	var started proxy
	err = s.host.run(func() (err error) {
		if err := enterPod(e.namespace()); err != nil {
			return err
		}
		started.process, err = c.start()
		return err
	})
	if err != nil {
		return proxy{}, err
	}

	go func() {
		<-started.done
		time.AfterFunc(restartDelay, func() { wake.Signal(s.exited) })
	}()
	return started, nil
}

func resolvConf(namespace string) string {
	return filepath.Join(daemonRun, "pods", namespace, "resolv.conf")
}

// enterPod gives a thread in a host the network and the resolv.conf of a pod.
func enterPod(namespace string) error {
	netns, err := os.Open("/run/netns/" + namespace)
	if err != nil {
		return err
	}
	defer netns.Close()

	if err := unix.Setns(int(netns.Fd()), unix.CLONE_NEWNET); err != nil {
		return fmt.Errorf("enter the pod: %w", err)
	}
	if err := unix.Unshare(unix.CLONE_NEWNS); err != nil {
		return fmt.Errorf("unshare mounts: %w", err)
	}
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_SLAVE, ""); err != nil {
		return fmt.Errorf("make mounts slaves: %w", err)
	}
	if err := unix.Mount(resolvConf(namespace), "/etc/resolv.conf", "", unix.MS_BIND, ""); err != nil {
		return fmt.Errorf("resolv.conf of the pod: %w", err)
	}
	return nil
}
