//go:build linux

package lab

import (
	"cmp"
	"fmt"
	"io"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/lab"
	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/display"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/text"
)

// writeLab prints a table of the nodes, and a table of the services as the
// first node in sync reports them.
func writeLab(out io.Writer, w *labWatcher) error {
	table := display.NewTable(out)
	fmt.Fprintln(table, "NODE\tUNDERLAY\tSUBNET\tPODS\tSTATE\tSYNCED AFTER")
	var services []api.Service
	for _, n := range w.hosts {
		if n.Name == lab.ClientName || n.Routes != "" {
			continue
		}
		row := w.rows[n.Name]
		state := row.state
		switch {
		case len(n.Daemon) == 0:
			state = "no daemon"
		case state == stateInSync:
			state = "ready"
			if services == nil {
				services = row.status.ServiceList
			}
		}
		display.Printf(table, "%s\t%s\t%s\t%s\t%s\t%s\n", n.Name, display.OrDash(display.JoinText(n.Addresses[:min(1, len(n.Addresses))])),
			subnetsText(row.status), podsText(row.status.Pods), state, secondsText(row.inSync))
	}
	if err := table.Flush(); err != nil || len(services) == 0 {
		return err
	}
	fmt.Fprintln(table, "SERVICE\tCLUSTER IP\tPORTS\tENDPOINTS")
	for _, s := range services {
		ip := display.JoinText(s.ClusterIPs)
		if ip == "" {
			ip = "None"
		}
		display.Printf(table, "%s/%s\t%s\t%s\t%d\n", s.Namespace, s.Name, ip, strings.Join(s.Ports, ", "), s.EndpointsReady)
	}
	return table.Flush()
}

func secondsText(d time.Duration) string {
	if d == 0 {
		return "-"
	}
	return fmt.Sprintf("%.1f s", d.Seconds())
}

// podsText names the first pods and their addresses.
func podsText(pods []api.Pod) string {
	var names []string
	for _, p := range pods {
		name := p.Name
		if p.Namespace != "default" {
			name = p.Namespace + "/" + p.Name
		}
		names = append(names, strings.TrimSpace(name+" "+display.JoinText(p.Addresses)))
	}
	return display.OrDash(strings.Join(text.Shorten(names, 3), ", "))
}

// writeLabHints prints commands to try next.
func writeLabHints(out io.Writer, o lab.Options, hosts []lab.HostInfo, config *schema.Config) {
	nameFlag := ""
	if o.Name != lab.DefaultName {
		nameFlag = text.Command(" --name %s", o.Name)
	}
	hints := serviceHints("poplin lab exec"+nameFlag, hosts, config)
	hints = append(hints, routeHints("poplin lab exec"+nameFlag, hosts, config)...)
	watch := ""
	if o.Detached {
		watch = " `poplin lab status" + nameFlag + "`"
	}
	if o.Backend != "" && o.Tree != "" {
		hints = append(hints, fmt.Sprintf("edit %s, which is a copy of %s with backend %s", hosts[0].Tree, o.Tree, o.Backend))
	} else if slices.ContainsFunc(hosts, func(h lab.HostInfo) bool { return h.PrivateKey != "" }) {
		hints = append(hints, fmt.Sprintf("edit %s, which is a copy of %s with the keys of the lab's hosts", hosts[0].Tree, o.Tree))
	} else if given, _ := filepath.Abs(o.Tree); o.Tree != "" && hosts[0].Tree != given && o.Trees[hosts[0].Name] == "" {
		hints = append(hints, fmt.Sprintf("edit %s, which is a copy of %s with its shared files", hosts[0].Tree, o.Tree))
	} else if o.Tree != "" {
		hints = append(hints, "edit "+o.Tree+" and watch"+watch)
	}
	if o.Detached {
		hints = append(hints, "`poplin lab down"+nameFlag+"` removes everything")
	} else {
		hints = append(hints, "Ctrl-C removes everything")
	}
	title := "Try:"
	for _, hint := range hints {
		display.Printf(out, "%-4s  %s\n", title, hint)
		title = ""
	}
}

func curlCommand(address string) string { return text.Command("curl -s %s", "http://"+address+"/") }

// serviceHints returns commands that use the first service with a node port: from
// outside at that port, and from a pod at the cluster IP.
func serviceHints(exec string, hosts []lab.HostInfo, config *schema.Config) []string {
	public := hosts[max(0, slices.IndexFunc(hosts, func(h lab.HostInfo) bool { return h.Site == "" }))]
	visitor := lab.ClientName
	if hosts[0].Site != "" && config.Node(public.Name) == nil { // all nodes are behind routers
		public = hosts[0]
		visitor = text.Command("%s", public.Site+"-router")
	}

	for _, service := range config.Services {
		for _, p := range service.Ports {
			if p.NodePort == 0 || p.Protocol != schema.TCP || len(public.Addresses) == 0 {
				continue
			}
			hints := []string{exec + " " + visitor + " -- " + curlCommand(netip.AddrPortFrom(public.Addresses[0], p.NodePort).String())}
			i := slices.IndexFunc(config.Pods, func(pod *schema.Pod) bool { return !pod.HostNetwork && !pod.IsClient() })
			if i >= 0 && len(service.ClusterIPs) > 0 {
				pod, address := config.Pods[i], netip.AddrPortFrom(service.ClusterIPs[0], p.Port).String()
				inPod := text.Command("%s --pod %s", pod.NodeName, pod.Name.String())
				hints = append(hints, exec+" "+inPod+" -- "+curlCommand(strings.TrimSuffix(address, ":80")))
			}
			return hints
		}
	}
	return nil
}

// routeHints returns commands that request the first site without TLS from a proxy on port 80, and list the routes.
func routeHints(exec string, hosts []lab.HostInfo, config *schema.Config) []string {
	for _, route := range config.Routes {
		if route.Host == "" || strings.HasPrefix(route.Host, "*") || route.TLS || route.Refusal != "" {
			continue
		}

		for _, host := range hosts {
			isProxy := func(pod *schema.Pod) bool {
				return pod.Labels[schema.ProxyLabel] == route.Class &&
					slices.ContainsFunc(pod.HostPorts, func(p schema.HostPort) bool { return p.Port == 80 })
			}
			if len(host.Addresses) == 0 || host.Site != "" || !slices.ContainsFunc(config.PodsOn(host.Name), isProxy) {
				continue
			}

			url := "http://" + strings.TrimSuffix(netip.AddrPortFrom(host.Addresses[0], 80).String(), ":80") + cmp.Or(route.Path, "/")
			return []string{
				exec + " client -- " + text.Command("curl -s -H %s %s", "Host: "+route.Host, url),
				exec + text.Command(" %s", host.Name) + " -- poplin status routes",
			}
		}
	}
	return nil
}
