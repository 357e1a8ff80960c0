package setup

import (
	"context"
	"io"

	"github.com/poplin-net/poplin/cmd/poplin/internal/revision/hostfit"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/containers"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall"
	"github.com/poplin-net/poplin/cmd/poplin/internal/subjects/firewall/access"
	"github.com/poplin-net/poplin/schema"
)

// inspectFirewall returns what this host needs as a node of some documents.
func inspectFirewall(ctx context.Context, config *schema.Config, node string, facts hostfit.Facts) access.Needs {
	needs, err := firewall.Newcomer{Node: node, DockerSocket: containers.DockerSocket, Missing: facts.Missing}.Inspect(ctx, config)
	if err != nil {
		return access.Uninspected(round.FirstLines(err))
	}
	return needs
}

// joinFirewall returns spec.firewall for the Node of this host, which joins a cluster, and explains it.
// A cluster without a firewall gets no entries, because they would have no effect.
func joinFirewall(ctx context.Context, out io.Writer, config *schema.Config, node string, facts hostfit.Facts) string {
	mode := access.ModeOf(config, node)
	if mode == schema.FirewallOff {
		return ""
	}

	needs := inspectFirewall(ctx, config, node, facts)
	writeServedPorts(out, node, needs)
	if needs.Overrides(mode) {
		writeAuditReason(out, node, needs.Reason())
	}
	return needs.YAML(mode)
}
