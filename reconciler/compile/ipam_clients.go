package compile

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema"
)

// withoutBlockedClients removes the new clients whose addresses running pods have, and reports them. The address of a
// client is chosen from the documents alone, which do not show what a node has assigned.
func (a *assigner) withoutBlockedClients(pods []*schema.Pod, before map[schema.Name][]netip.Addr) []*schema.Pod {
	if !slices.ContainsFunc(pods, (*schema.Pod).IsClient) {
		return pods
	}

	users := map[netip.Addr]*schema.Pod{}
	for _, p := range pods {
		addresses := p.StaticIPs
		if len(addresses) == 0 {
			addresses = before[p.Meta.Name]
		}

		for _, address := range addresses {
			if users[address] == nil || !p.IsClient() {
				users[address] = p
			}
		}
	}

	return slices.DeleteFunc(pods, func(p *schema.Pod) bool {
		isTaken := func(address netip.Addr) bool {
			return users[address] != p && !slices.Contains(before[p.Meta.Name], address)
		}

		i := slices.IndexFunc(p.StaticIPs, isTaken)
		if !p.IsClient() || i < 0 {
			return false
		}

		a.problems = append(a.problems, a.blockedClient(p, p.StaticIPs[i], users))
		a.released = slices.Concat(a.released, p.StaticIPs) // so that new pods avoid its other address
		return true
	})
}

func (a *assigner) blockedClient(client *schema.Pod, taken netip.Addr, users map[netip.Addr]*schema.Pod) record.Problem {
	free := taken
	for users[free] != nil {
		free = free.Prev()
	}

	choice := "a free address"
	if slices.ContainsFunc(a.subnets, func(s Subnet) bool { return s.Assignable(free) }) {
		choice = free.String()
	}

	return record.Problem{
		Code: "client-address-taken", Subject: "pod " + client.Meta.Name.String(),
		What:   fmt.Sprintf("client %s cannot connect: the running pod %s has its address %s", client.Meta.Name, users[taken].Meta.Name, taken),
		Remedy: fmt.Sprintf("replace it with %s in poplin/ip at %s, and in the line Address of the client's file", choice, client.Place),
	}
}
