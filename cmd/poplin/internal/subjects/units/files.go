package units

import (
	"path/filepath"
	"sync"

	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/units/systemd"
)

// heldFiles keeps the resolv.conf of a removed pod until its units have stopped. systemd mounts that file for each command of a unit.
// Without it, ExecStop= would fail, and the program would get only a signal. The network namespace itself stays open in systemd.
type heldFiles struct {
	kick func()

	mu sync.Mutex
	// pods has the pods that may have units, by the name of their network namespace. The value says that the last round had no such pod.
	pods map[string]bool
}

// newHeldFiles begins with the pods of the previous daemon, because the first round may remove them.
func newHeldFiles(kick func()) *heldFiles {
	h := &heldFiles{kick: kick, pods: map[string]bool{}}

	paths, _ := filepath.Glob(systemd.PodResolvConf("*")) // the pattern is valid
	for _, path := range paths {
		h.pods[filepath.Base(filepath.Dir(path))] = false
	}
	return h
}

// withNamespaces returns the Pod documents of a round that have a network namespace on this node.
func withNamespaces(in *round.Inputs) map[string]bool {
	names := map[string]bool{}
	for _, p := range in.Revision.Config.PodsOn(in.Node) {
		if p.Engine == "" && !p.HostNetwork && !p.IsClient() {
			names[round.NetnsName(p)] = true
		}
	}
	return names
}

// addInputs adds the files that a round must not delete.
func (h *heldFiles) addInputs(in *round.Inputs) {
	present := withNamespaces(in)

	h.mu.Lock()
	defer h.mu.Unlock()

	for netns := range h.pods {
		if !present[netns] {
			in.KeptFiles = append(in.KeptFiles, systemd.PodResolvConf(netns))
		}
	}
}

// prepare takes the pods of a round, and reports whether some have just been removed.
func (h *heldFiles) prepare(in *round.Inputs) (hasRemoved bool) {
	present := withNamespaces(in)

	h.mu.Lock()
	defer h.mu.Unlock()

	for netns, wasRemoved := range h.pods {
		hasRemoved = hasRemoved || (!present[netns] && !wasRemoved)
		h.pods[netns] = true
	}
	for netns := range present {
		h.pods[netns] = false
	}
	return hasRemoved
}

// removed returns the pods that are held only for their units.
func (h *heldFiles) removed() (names []string) {
	h.mu.Lock()
	defer h.mu.Unlock()

	for netns, isRemoved := range h.pods {
		if isRemoved {
			names = append(names, netns)
		}
	}
	return names
}

// release lets the next round delete the file of a pod whose units have stopped, unless the pod is back.
func (h *heldFiles) release(netns string) {
	h.mu.Lock()
	defer h.mu.Unlock()

	if h.pods[netns] {
		delete(h.pods, netns)
		h.kick()
	}
}
