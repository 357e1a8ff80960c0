package status

import (
	"cmp"
	"fmt"
	"io"
	"net"
	"strings"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/display"
)

// writeServices prints a line for each frontend of each service.
func writeServices(w io.Writer, s api.Status, _ time.Time) {
	fmt.Fprintln(w, "SERVICE\tTYPE\tFRONTEND\tENDPOINTS\tCONNECTIONS\tPACKETS\tBYTES")
	for _, svc := range s.ServiceList {
		line := func(frontend string, ready, all int, c *api.Counters) {
			connections, packets, bytes := "-", "-", "-"
			if c != nil {
				connections, packets, bytes = display.Amount(c.Connections), display.Amount(c.Packets), display.AmountOfBytes(c.Bytes)
			}
			endpoints := fmt.Sprintf("%d of %d", ready, all)
			if svc.Type == "ExternalName" {
				endpoints = "-" // it has no endpoints, only a DNS name
			}
			display.Printf(w, "%s/%s\t%s\t%s\t%s\t%s\t%s\t%s\n", svc.Namespace, svc.Name, svc.Type, frontend, endpoints, connections, packets, bytes)
		}
		for _, f := range svc.Frontends {
			line(FrontendText(f)+announcerText(svc, f), f.EndpointsReady, f.Endpoints, f.Counters)
		}
		if len(svc.Frontends) == 0 { // headless, or ExternalName
			line(cmp.Or(display.JoinText(svc.ClusterIPs), "None"), svc.EndpointsReady, svc.Endpoints, nil)
		}
		if svc.Type == "LoadBalancer" && len(svc.ExternalIPs) == 0 {
			line("pending", svc.EndpointsReady, svc.Endpoints, nil)
		}
	}
}

// FrontendText formats a frontend's address and port with the port's name:
// 10.96.0.20:80/TCP http, node port 30080/TCP.
func FrontendText(f api.Frontend) string {
	port := fmt.Sprint(f.Port)
	text := fmt.Sprintf("node port %s/%s", port, f.Protocol)
	if f.Address.IsValid() {
		text = net.JoinHostPort(f.Address.String(), port) + "/" + f.Protocol
	} else if f.Family == "IPv6" {
		text += " IPv6"
	}
	return strings.TrimSpace(text + " " + f.PortName)
}

// announcerText names the node that announces a frontend's address, if poplin
// announces it.
func announcerText(svc api.Service, f api.Frontend) string {
	for _, a := range svc.Announced {
		switch {
		case a.Address != f.Address:
		case a.Node == "":
			return " not announced"
		default:
			return " announced by " + a.Node
		}
	}
	return ""
}
