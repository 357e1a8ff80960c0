package mesh

import (
	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/reconciler/wireguard"
	"github.com/poplin-net/poplin/schema"
)

// ClientSessions reads the state of this node's clients.
type ClientSessions struct{ Devices *wireguard.Target }

// Describe adds the last handshakes to the pods.
func (s ClientSessions) Describe(status *api.Status, snap round.Snapshot) {
	keys := map[schema.Name]string{}
	for _, p := range snap.Inputs.Revision.Config.PodsOn(snap.Inputs.Node) {
		if p.IsClient() {
			keys[p.Meta.Name] = p.ClientKey
		}
	}
	if len(keys) == 0 {
		return
	}

	sessions, _ := s.Devices.Sessions(compile.WireGuardDevice) // the rounds report errors
	for i, p := range status.Pods {
		if session := sessions[keys[schema.Name{Namespace: p.Namespace, Name: p.Name}]]; session.Established {
			status.Pods[i].Client = &api.ClientSession{LastHandshake: session.Handshake, Endpoint: session.Endpoint}
		}
	}
}
