package object

import (
	"encoding/json"
	"errors"
	"fmt"

	"github.com/poplin-net/poplin/reconciler"
)

// Saved is a state with a JSON form.
type Saved struct{ reconciler.State }

type encodedGroup struct {
	Name    string            `json:"name"`
	Origin  reconciler.Origin `json:"origin"`
	Objects []encodedObject   `json:"objects"`
}

type encodedObject struct {
	Kind   string          `json:"kind"`
	Object json.RawMessage `json:"object"`
}

// MarshalJSON implements json.Marshaler.
func (s Saved) MarshalJSON() ([]byte, error) {
	groups := []encodedGroup{}
	for g := range s.Groups() {
		out := encodedGroup{Name: g.Name, Origin: g.Origin}
		for _, o := range g.Objects {
			raw, err := json.Marshal(o)
			if err != nil {
				return nil, fmt.Errorf("%s: %w", o, err)
			}
			out.Objects = append(out.Objects, encodedObject{o.Kind().String(), raw})
		}
		groups = append(groups, out)
	}
	return json.Marshal(groups)
}

// UnmarshalJSON implements json.Unmarshaler.
func (s *Saved) UnmarshalJSON(data []byte) error {
	var encoded []encodedGroup
	if err := json.Unmarshal(data, &encoded); err != nil {
		return err
	}
	groups := make([]*reconciler.Group, len(encoded))
	for i, e := range encoded {
		groups[i] = &reconciler.Group{Name: e.Name, Origin: e.Origin}
		for _, raw := range e.Objects {
			o, err := decodeObject(raw)
			if err != nil {
				return fmt.Errorf("group %s: %s: %w", e.Name, raw.Kind, err)
			}
			groups[i].Objects = append(groups[i].Objects, o)
		}
	}
	s.State = reconciler.NewState(groups...)
	return nil
}

var decoders = map[string]func(json.RawMessage) (reconciler.Object, error){
	reconciler.KindNamespace.String():      decode[Namespace],
	reconciler.KindLink.String():           decode[Link],
	reconciler.KindSysctl.String():         decode[Sysctl],
	reconciler.KindAddress.String():        decode[Address],
	reconciler.KindTunnel.String():         decode[Tunnel],
	reconciler.KindTunnelPeer.String():     decode[TunnelPeer],
	reconciler.KindWireGuard.String():      decode[WireGuard],
	reconciler.KindWireGuardPeer.String():  decode[WireGuardPeer],
	reconciler.KindNeighbour.String():      decode[Neighbour],
	reconciler.KindFDBEntry.String():       decode[FDBEntry],
	reconciler.KindRoute.String():          decode[Route],
	reconciler.KindProxyNeighbour.String(): decode[ProxyNeighbour],
	reconciler.KindFile.String():           decode[File],
	reconciler.KindTable.String():          decode[Table],
	reconciler.KindChain.String():          decode[Chain],
	reconciler.KindElement.String():        decode[Element],
	reconciler.KindHairpin.String():        decode[Hairpin],
	reconciler.KindForwardRule.String():    decode[ForwardRule],
}

func decodeObject(e encodedObject) (reconciler.Object, error) {
	if decode, ok := decoders[e.Kind]; ok {
		return decode(e.Object)
	}
	return nil, errors.New("unknown kind")
}

func decode[T reconciler.Object](raw json.RawMessage) (reconciler.Object, error) {
	var o T
	err := json.Unmarshal(raw, &o)
	return o, err
}
