package nft

import (
	"errors"
	"fmt"
	"regexp"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/reconciler/nft/ruleset"
	"github.com/poplin-net/poplin/schema"
)

// DockerRule stands for the rules that Docker keeps in a base chain of iptables, or in its own chains below that one.
// Rules of single containers are left out, because they come and go.
type DockerRule struct {
	// Chain has the family, the table and the chain, such as "ip nat PREROUTING".
	Chain string `json:"chain"`
	// Bridge is that of the network which the rules serve, or "" if they serve all.
	Bridge string `json:"bridge,omitempty"`
}

// DockerRules returns the rules of Docker as Run or a round has last read them. It does not ask the kernel.
//
// origin identifies the jump to Docker's chain of the table nat, and is "" without one. Docker leaves its rules behind when it
// stops, and replaces that jump when it starts, if it uses this kind of iptables.
func (r *ForwardRules) DockerRules() (rules []DockerRule, origin string) {
	r.mu.Lock()
	defer r.mu.Unlock()

	return r.seen.docker.rules, r.seen.docker.origin
}

// dockerRules are the results of DockerRules.
type dockerRules struct {
	rules  []DockerRule
	origin string
}

// dockerBridge matches the bridges that Docker deletes with their networks. It may leave one with another name behind.
var dockerBridge = regexp.MustCompile(`^(` + schema.DockerDefaultBridge + `|` + schema.DockerNetworkBridge + `|br-[0-9a-f]{12})$`)

// readDockerRules finds these rules, of which those without a bridge count only for IPv4:
//
//	-t nat    -A PREROUTING -j DOCKER
//	-t nat    -A POSTROUTING ! -o BRIDGE -j MASQUERADE
//	-t filter -A FORWARD -j DOCKER-ISOLATION-STAGE-1     since Docker 28: -j DOCKER-FORWARD
//	-t filter -A FORWARD -o BRIDGE -j DOCKER             since Docker 28: in the chain DOCKER-BRIDGE
func (t *Target) readDockerRules() (found dockerRules, err error) {
	conn, err := nftables.New(nftables.AsLasting(), nftables.WithNetNSFd(t.netns))
	if err != nil {
		return found, err
	}
	defer func() { _ = conn.CloseLasting() }()

	for _, family := range []schema.Family{schema.IPv4, schema.IPv6} {
		for _, place := range [][2]string{{"nat", "PREROUTING"}, {"nat", "POSTROUTING"}, {"filter", "FORWARD"}, {"filter", "DOCKER-BRIDGE"}} {
			rules, err := conn.GetRules(&nftables.Table{Family: ruleset.KernelFamily(family), Name: place[0]}, &nftables.Chain{Name: place[1]})
			if err != nil && !errors.Is(err, unix.ENOENT) {
				return found, err
			}

			for _, rule := range rules {
				chain, bridge := classifyDockerRule(place[1], rule)
				own := DockerRule{Chain: family.NFT() + " " + place[0] + " " + chain, Bridge: bridge}
				if chain == "" || (bridge == "" && family != schema.IPv4) || slices.Contains(found.rules, own) {
					continue
				}

				found.rules = append(found.rules, own)
				if chain == "PREROUTING" {
					found.origin = fmt.Sprintf("%x/%x", t.natTableHandle(), rule.Handle)
				}
			}
		}
	}
	return found, nil
}

// classifyDockerRule returns the base chain and the bridge of a rule that readDockerRules lists. Other rules have no base chain.
func classifyDockerRule(chain string, r *nftables.Rule) (base, bridge string) {
	var target string
	for _, x := range r.Exprs {
		if verdict, ok := x.(*expr.Verdict); ok {
			target = verdict.Chain
		}
	}

	switch {
	case chain == "PREROUTING" && target == "DOCKER":
		return chain, ""
	case chain == "FORWARD" && (target == "DOCKER-ISOLATION-STAGE-1" || target == "DOCKER-FORWARD"):
		return chain, ""
	case chain == "POSTROUTING":
		base = chain
		bridge = comparedLink(r, expr.MetaKeyOIFNAME, expr.CmpOpNeq)
	case target == "DOCKER":
		base = "FORWARD"
		bridge = comparedLink(r, expr.MetaKeyOIFNAME, expr.CmpOpEq)
	}

	if !dockerBridge.MatchString(bridge) {
		return "", ""
	}
	return base, bridge
}

// natTableHandle returns the handle of the table ip nat, or nil. The handles of rules begin again in a new table.
func (t *Target) natTableHandle() (handle []byte) {
	// If the table has just gone, its event causes another reading.
	_ = withConn(t.netns, unix.NETLINK_NETFILTER, func(conn *netlink.Conn) error {
		name := stringAttribute(unix.NFTA_TABLE_NAME, "nat")
		for m, err := range request(conn, nftablesType(unix.NFT_MSG_GETTABLE), 0, unix.NFPROTO_IPV4, name) {
			if err != nil {
				return err
			}

			a, _ := find(m, nftaTableHandle)
			handle = slices.Clone(a.data)
		}
		return nil
	})
	return handle
}
