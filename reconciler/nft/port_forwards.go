package nft

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/reconciler/object"
)

var (
	// engineTables are the tables of nftables in which Docker and podman publish ports.
	engineTables = []string{"docker-bridges", "netavark", "cni_hostport"}
	// engineChain matches the chains in which they do so with iptables, and those of podman's policy in firewalld.
	engineChain = regexp.MustCompile(`^(DOCKER|DOCKER-INGRESS|NETAVARK-.*|CNI-HOSTPORT-DNAT|nat_PRE_policy_netavark_.*)$`)
	// dnatTargets are the targets of iptables that change the destination on the hook prerouting.
	dnatTargets = []string{"DNAT", "REDIRECT", "NETMAP"}

	natFamilies = map[nftables.TableFamily]string{
		nftables.TableFamilyIPv4: "ip", nftables.TableFamilyIPv6: "ip6", nftables.TableFamilyINet: "inet",
	}
)

// PortForwardChains returns the chains with DNAT or REDIRECT rules for incoming packets in the current network namespace, such as
// "ip nat PREROUTING". It leaves out those of Poplin, Docker and podman. After an error, it returns the chains that it could read.
func PortForwardChains(ctx context.Context) ([]string, error) {
	current, err := nftablesPortForwards()
	legacy4, err4 := legacyPortForwards(ctx, "ip")
	legacy6, err6 := legacyPortForwards(ctx, "ip6")

	chains := slices.Concat(current, legacy4, legacy6)
	slices.Sort(chains)
	return slices.Compact(chains), errors.Join(err, err4, err6)
}

// natChain is what the rules of a chain can do with a packet, whatever their conditions are.
type natChain struct {
	hasDNAT bool
	jumps   []string
}

// findDNAT returns the chains of a table that have destination NAT and are reachable from base. It does not enter those of engines.
func findDNAT(table, base string, read func(chain string) (natChain, error)) (found []string, err error) {
	queue := []string{base}
	for i := 0; i < len(queue); i++ {
		chain, readErr := read(queue[i])
		if readErr != nil {
			err = errors.Join(err, fmt.Errorf("chain %s %s: %w", table, queue[i], readErr))
		}
		if chain.hasDNAT {
			found = append(found, table+" "+queue[i])
		}

		for _, next := range chain.jumps {
			if next != "" && !engineChain.MatchString(next) && !slices.Contains(queue, next) {
				queue = append(queue, next)
			}
		}
	}
	return found, err
}

// nftablesPortForwards searches the rules of nft, and of iptables with the backend nf_tables.
func nftablesPortForwards() (found []string, err error) {
	f, err := openFilters(0, func(c *nftables.Chain) bool {
		return c.Type == nftables.ChainTypeNAT && *c.Hooknum == *nftables.ChainHookPrerouting &&
			c.Table.Name != object.TableName && !slices.Contains(engineTables, c.Table.Name)
	})
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()

	for _, base := range f.bases {
		read := func(chain string) (natChain, error) { return f.readNATChain(base.Table, chain) }
		chains, baseErr := findDNAT(natFamilies[base.Table.Family]+" "+base.Table.Name, base.Name, read)

		found = append(found, chains...)
		err = errors.Join(err, baseErr)
	}
	return found, err
}

func (f *Filters) readNATChain(table *nftables.Table, name string) (chain natChain, err error) {
	rules, err := f.Rules(table, name)
	for _, r := range rules {
		for _, x := range r.Exprs {
			switch x := x.(type) {
			case *expr.NAT, *expr.Redir: // the kernel allows no source NAT on this hook
				chain.hasDNAT = true
			case *expr.Target:
				chain.hasDNAT = chain.hasDNAT || slices.Contains(dnatTargets, x.Name)
			case *expr.Verdict:
				chain.jumps = append(chain.jumps, x.Chain)
			case *expr.Lookup:
				if x.IsDestRegSet && x.DestRegister == unix.NFT_REG_VERDICT {
					jumps, mapErr := f.jumpsOfMap(table, x.SetName)
					chain.jumps = append(chain.jumps, jumps...)
					err = errors.Join(err, mapErr)
				}
			}
		}
	}
	return chain, err
}

// jumpsOfMap returns the chain of each element of a verdict map, or "" for a verdict without one.
func (f *Filters) jumpsOfMap(table *nftables.Table, name string) (chains []string, err error) {
	set, err := f.Set(table, name)
	if err != nil {
		return nil, err
	}

	elements, err := f.conn.GetSetElements(set)
	for _, e := range elements {
		chain, _ := find(e.Val, unix.NFTA_VERDICT_CHAIN)
		chains = append(chains, chain.text())
	}
	return chains, err
}

// legacyJump matches a rule in the output of iptables-save, with its chain and its target.
var legacyJump = regexp.MustCompile(`(?m)^-A (\S+) (?:.* )?-[jg] (\S+)`)

// legacyPortForwards searches the rules of iptables-legacy for the family ip or ip6.
func legacyPortForwards(ctx context.Context, family string) ([]string, error) {
	// Listing a table that does not exist would create it.
	tables, _ := os.ReadFile("/proc/net/" + family + "_tables_names")
	if !slices.Contains(strings.Fields(string(tables)), "nat") {
		return nil, nil
	}

	program := family + "tables-legacy-save"
	out, err := exec.CommandContext(ctx, program, "-t", "nat").Output()
	if err != nil {
		return nil, fmt.Errorf("%s: %w", program, err)
	}

	chains := map[string]natChain{}
	for _, rule := range legacyJump.FindAllStringSubmatch(string(out), -1) {
		name, target := rule[1], rule[2]
		chains[name] = natChain{chains[name].hasDNAT || slices.Contains(dnatTargets, target), append(chains[name].jumps, target)}
	}
	return findDNAT(family+" nat", "PREROUTING", func(name string) (natChain, error) { return chains[name], nil })
}
