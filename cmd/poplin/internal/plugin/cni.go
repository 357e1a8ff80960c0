package plugin

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"

	"github.com/containernetworking/cni/pkg/skel"
	"github.com/containernetworking/cni/pkg/types"
	current "github.com/containernetworking/cni/pkg/types/100"
	"github.com/containernetworking/cni/pkg/version"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/schema"
)

// cni implements the commands of CNI.
type cni struct{ daemon }

func runCNI(release string, d daemon) {
	c := cni{d}
	skel.PluginMainFuncs(skel.CNIFuncs{Add: c.add, Del: c.del, Check: c.check, GC: c.collect, Status: c.status},
		version.PluginSupports("0.4.0", "1.0.0", "1.1.0"), "CNI poplin plugin "+release)
}

func (c cni) add(args *skel.CmdArgs) error {
	n, err := readNetwork(args.StdinData)
	if err != nil {
		return err
	}
	result, err := n.previous()
	if err != nil {
		return err
	}
	r, err := n.request(args, readProcess(os.Getppid()))
	if err != nil {
		return err
	}

	got, err := c.attach(r)
	if err != nil {
		return withCode(err)
	}
	if r.LabelsFollow {
		if err := startLabels(r.Attachment, callingPodman()); err != nil {
			return err
		}
	}

	addNetwork(result, got, args.Netns)
	return types.PrintResult(result, n.CNIVersion)
}

// previous returns the result that the engine passes in, or an empty one.
func (n network) previous() (*current.Result, error) {
	if n.PrevResult == nil {
		return &current.Result{CNIVersion: current.ImplementedSpecVersion}, nil
	}
	return current.NewResultFromResult(n.PrevResult)
}

// withCode tells the engine to try again if the daemon gave no answer.
func withCode(err error) error {
	if errors.Is(err, api.ErrUnreachable) {
		return types.NewError(types.ErrTryAgainLater, err.Error(), "")
	}
	return err
}

// addNetwork adds the network of a container to the results of other plugins.
func addNetwork(r *current.Result, n api.ContainerNetwork, netns string) {
	index := len(r.Interfaces)
	r.Interfaces = append(r.Interfaces, &current.Interface{Name: link, Mac: n.MAC, Mtu: n.MTU, Sandbox: netns})
	for i, p := range n.Addresses {
		gateway := net.IP(n.Gateways[i].AsSlice())
		r.IPs = append(r.IPs, &current.IPConfig{
			Interface: &index, Gateway: gateway,
			Address: net.IPNet{IP: p.Addr().AsSlice(), Mask: net.CIDRMask(p.Bits(), p.Addr().BitLen())},
		})
		everything := net.IPNet{IP: make(net.IP, len(gateway)), Mask: make(net.IPMask, len(gateway))}
		r.Routes = append(r.Routes, &types.Route{Dst: everything, GW: gateway})
	}
	resolver := resolver(n)
	r.DNS = types.DNS{Nameservers: resolver.Servers, Search: resolver.Search, Options: []string{fmt.Sprint("ndots:", resolver.Ndots)}}
}

func (c cni) del(args *skel.CmdArgs) error {
	if args.IfName != link { // the container has another network, too
		return nil
	}
	return c.detach(args.ContainerID, args.Netns)
}

// check fails only if the network does not work, or will not work for long: an engine may
// destroy the container's network after an error.
func (c cni) check(args *skel.CmdArgs) error {
	n, err := readNetwork(args.StdinData)
	if err != nil {
		return err
	}
	added, err := n.previous()
	if err != nil {
		return err
	}

	err = callAndWait(callTimeout, func(ctx context.Context) error {
		_, err := c.client.ContainerNetwork(ctx, args.ContainerID)
		return err
	})
	if err == nil || errors.As(err, new(*api.UnknownError)) {
		return err
	}

	// The network does not depend on a daemon that is stopped, or has not finished its start.
	if linkErr := c.enter(args.Netns, func() error { return checkLink(added) }); linkErr != nil {
		return withCode(fmt.Errorf("%w; %v", err, linkErr))
	}
	return nil
}

// checkLink returns an error unless the interface in the calling thread's network namespace
// is up, and has the addresses that a result gives it.
func checkLink(r *current.Result) error {
	l, err := net.InterfaceByName(link)
	if err != nil {
		return fmt.Errorf("the container has no interface %s", link)
	}
	have, err := l.Addrs()
	if err != nil {
		return err
	}
	if l.Flags&net.FlagRunning == 0 || len(have) == 0 {
		return fmt.Errorf("%s is down, or has no address", link)
	}

	for i, described := range r.Interfaces {
		for _, ip := range r.IPs {
			onLink := described.Name == link && described.Sandbox != "" && ip.Interface != nil && *ip.Interface == i
			if onLink && !slices.ContainsFunc(have, func(a net.Addr) bool { return a.String() == ip.Address.String() }) {
				return fmt.Errorf("%s does not have the address %s", link, &ip.Address)
			}
		}
	}
	return nil
}

// collect removes the containers of a network that its engine does not know any more.
func (c cni) collect(args *skel.CmdArgs) error {
	n, err := readNetwork(args.StdinData)
	if err != nil {
		return err
	}
	containers, err := c.containers(schema.CNI)
	if err != nil {
		return withCode(err)
	}

	for _, container := range containers {
		valid := slices.ContainsFunc(n.ValidAttachments, func(a types.GCAttachment) bool { return a.ContainerID == container.ID })
		if container.Network == n.Name && !valid {
			err = errors.Join(err, c.detach(container.ID, ""))
		}
	}
	return err
}

// status reports whether add could succeed.
func (c cni) status(*skel.CmdArgs) error {
	_, err := c.containers(schema.CNI)
	if err != nil {
		return types.NewError(types.ErrPluginNotAvailable, err.Error(), "")
	}
	return nil
}
