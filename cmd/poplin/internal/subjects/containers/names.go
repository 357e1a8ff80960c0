package containers

import (
	"crypto/sha256"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/schema"
)

// maxLabel is the length of a DNS label.
const maxLabel = 63

// key identifies a container on a node.
type key struct{ engine, id string }

func keyOf(c round.Container) key { return key{c.Engine, c.ID} }

// namer names the pods of containers. A pod gets the plain name of its container, unless another
// has that already: web_1 and web-1 have the same, and so do long names that differ only at the end.
// A container keeps its name while it runs, because a new name would be a new pod that is not ready yet.
type namer struct {
	node  string
	saved map[schema.Name][]netip.Addr
	names map[key]schema.Name
}

// assign sets the names of the pods.
func (n *namer) assign(all []round.Container) {
	taken := map[schema.Name]bool{}
	choose := func(c *round.Container, accept func(schema.Name) bool) {
		for _, unique := range []bool{false, true} {
			name := schema.Name{Namespace: c.Namespace, Name: podName(*c, n.node, unique)}
			if name.Name != "" && !taken[name] && accept(name) {
				c.Name, taken[name] = name.Name, true
				return
			}
		}
	}

	for i := range all {
		all[i].Name = ""
		choose(&all[i], func(name schema.Name) bool { return n.had(all[i], name) })
	}
	for i := range all {
		if all[i].Name == "" {
			choose(&all[i], func(schema.Name) bool { return true })
		}
	}
}

// had reports whether the pod of a container has had a name.
func (n *namer) had(c round.Container, name schema.Name) bool {
	if last, known := n.names[keyOf(c)]; known {
		return last == name
	}
	return len(c.Addresses) > 0 && slices.Contains(n.saved[name], c.Addresses[0])
}

// remember makes the names of the containers stay. The saved name of a pod counts only until a container has it.
func (n *namer) remember(all []round.Container) {
	n.names = make(map[key]schema.Name, len(all))
	for _, c := range all {
		n.names[keyOf(c)] = c.PodName()
		delete(n.saved, c.PodName())
	}
}

// podName returns the plain or the unique name of a container's pod, or "" if there is no plain one.
// Containers of different nodes can have the same name, so that of the node is added. Peers accept the
// pod only with this suffix. The result fits into a DNS label, unless the node's name leaves no room.
func podName(c round.Container, node string, unique bool) string {
	hash := ""
	if unique {
		sum := sha256.Sum256([]byte(c.Engine + "/" + c.ID))
		hash = fmt.Sprintf("-%x", sum[:4])
	}

	length := maxLabel - len(hash+"-"+node)
	if length < 1 {
		length = maxLabel - len(hash)
	}

	name := strings.Map(func(r rune) rune {
		if r >= 'a' && r <= 'z' || r >= '0' && r <= '9' {
			return r
		}
		return '-'
	}, strings.ToLower(c.ContainerName))

	name = strings.Trim(name[:min(len(name), length)], "-")
	if name = strings.TrimPrefix(name+hash, "-"); name == "" {
		return ""
	}
	return name + "-" + node
}
