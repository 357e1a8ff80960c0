package scaffold

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin/internal/author/clone"
	"github.com/poplin-net/poplin/cmd/poplin/internal/author/compose"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/access"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// findOpened looks up the entries that Publish names. Those in closed cannot be opened.
func (w *siteWriter) findOpened(closed []compose.Port) error {
	w.opened = map[string][]compose.Port{}

	for _, value := range w.Publish {
		wanted := compose.ParsePorts(value)
		isFound := false
		var choices []string

		for _, s := range w.outline.Services {
			if s.Name == value && s.NetworkMode == "host" {
				w.note("%s has the host's network. Open its ports in spec.firewall.allow.", s.Name)
				isFound = true
			}

			for _, p := range s.Ports {
				isSite := s.Name == w.Service && (p.Target == w.Port || slices.Contains(closed, p))
				if p.OnHost.First == 0 || p.InContainer.First == 0 || isSite {
					continue
				}

				choices = lists.AppendNew(choices, p.OnHost.String())
				if p.OnHost == wanted {
					w.opened[s.Name] = lists.AppendNew(w.opened[s.Name], p)
					isFound = true
				}
			}
		}

		if !isFound {
			return fmt.Errorf("--publish %s: name a port of the host from `ports`, other than that of the site; the choices are: [%s]",
				value, strings.Join(choices, ", "))
		}
	}
	return nil
}

// reopenPorts takes the opened entries of a former project off loopback, in the files that have put them there.
func (w *siteWriter) reopenPorts() error {
	if w.former == nil {
		return nil
	}

	local := lists.Filter(w.openedPorts(), func(p compose.Port) bool { return p.IsLocal })

	for _, name := range slices.Backward(w.outline.Files) {
		file := path.Join(w.project.Path, name)
		former, _ := w.read(file) // the outline is made of it
		if !bytes.HasPrefix(former, []byte(portsFile)) {
			continue
		}

		content := former
		local = slices.DeleteFunc(local, func(p compose.Port) bool {
			isHere := bytes.Contains(content, []byte(p.Entry))
			content = bytes.Replace(content, []byte(p.Entry), []byte(p.Public), 1)
			return isHere
		})

		if !bytes.Equal(content, former) {
			w.edits = append(w.edits, edit{path: file, former: former, content: content, isRewritten: true})
		}
	}

	if len(local) > 0 {
		return fmt.Errorf("--publish: change %s to %s in %s, and repeat the command", local[0].Entry, local[0].Public, w.project.Path)
	}
	return nil
}

// openedPorts returns the opened entries of all services.
func (w *siteWriter) openedPorts() (ports []compose.Port) {
	for _, service := range slices.Sorted(maps.Keys(w.opened)) {
		ports = append(ports, w.opened[service]...)
	}
	return ports
}

// takenPorts returns the ports of the project's hosts that SSH, other Projects or the programs behind the firewall have.
func (w *siteWriter) takenPorts(ctx context.Context) []schema.Ports {
	taken := append(w.firewallPorts(), compose.ParsePorts("22"))
	work := clone.OpenWorkTree(ctx, w.Dir)

	for _, p := range w.config.Projects {
		if slices.ContainsFunc(p.Nodes, func(node string) bool { return slices.Contains(w.project.Nodes, node) }) {
			taken = append(taken, compose.ReadHostPorts(w.Dir, p, work)...)
		}
	}
	return taken
}

func overlap(a, b schema.Ports) bool {
	return a.Protocol == b.Protocol && a.First != 0 && a.First <= b.Last && b.First <= a.Last
}

// firewallPorts returns the ports of the firewall's entries on the project's nodes.
func (w *siteWriter) firewallPorts() (ports []schema.Ports) {
	entries := w.config.Cluster.Firewall.Allow
	for _, name := range w.project.Nodes {
		if n := w.config.Node(name); n != nil {
			entries = slices.Concat(entries, n.Firewall.Allow)
		}
	}

	for _, e := range entries {
		ports = append(ports, e.Ports...)
	}
	return ports
}

// hasFirewallEntry reports whether the documents say who may use some ports.
func (w *siteWriter) hasFirewallEntry(ports schema.Ports) bool {
	return slices.ContainsFunc(w.firewallPorts(), func(other schema.Ports) bool {
		return other.Protocol == ports.Protocol && other.First <= ports.First && ports.Last <= other.Last
	})
}

// openFirewall gives the opened ports an entry in the Node, or in the Cluster if the project has no single Node.
func (w *siteWriter) openFirewall() error {
	var names []string
	for _, p := range w.openedPorts() {
		if w.hasFirewallEntry(p.OnHost) {
			w.note("Port %s is open as the firewall's entry says.", p.OnHost)
		} else {
			names = lists.AppendNew(names, p.OnHost.String())
		}
	}
	if len(names) == 0 {
		return nil
	}

	w.note("Everybody can reach port %s.", strings.Join(names, ", "))
	if !slices.ContainsFunc(w.project.Nodes, w.hasFirewall) {
		return nil
	}

	at := w.config.Cluster.Place
	if n := w.config.Node(w.project.Nodes[0]); n != nil && len(w.project.Nodes) == 1 {
		at = n.Place
	}

	former, err := w.read(at.File)
	if err != nil {
		return err
	}

	entry := "{ports: [" + strings.Join(names, ", ") + "]}"
	content, ok := prependToList(former, at.Line, []string{"spec", "firewall", "allow"}, entry)
	if !ok || w.isLink(at.File) {
		return fmt.Errorf("--publish: add %s to spec.firewall.allow at %s, and repeat the command", entry, at)
	}
	return w.replace(at.File, former, content)
}

func (w *siteWriter) hasFirewall(node string) bool {
	mode := access.ModeOf(w.config, node)
	return mode == schema.FirewallEnforce || mode == schema.FirewallAudit
}
