package record

import (
	"encoding/json"

	"github.com/poplin-net/poplin/overlay/internal/unknown"
)

// Limits of the fields that later releases may add, in bytes of JSON.
const (
	maxUnknownHead = 8 << 10
	maxUnknownPod  = 512
)

// wireRecord is the JSON form of a Record. P is Pod, or an encoded one.
type wireRecord[P Pod | json.RawMessage] struct {
	Head
	Pods []P `json:"pods,omitempty"`
	// Whole is the opposite of Record.Partial. A relay that drops the fields it does not know drops this one too.
	Whole bool `json:"whole,omitempty"`
}

// MarshalJSON encodes the record with its unknown fields.
func (r Record) MarshalJSON() ([]byte, error) {
	wire := wireRecord[json.RawMessage]{Head: r.Head, Whole: !r.Partial}
	for _, p := range r.Pods {
		data, err := json.Marshal(p)
		if err != nil {
			return nil, err
		}
		wire.Pods = append(wire.Pods, p.Unknown.AddTo(data))
	}

	data, err := json.Marshal(wire)
	return r.Unknown.AddTo(data), err
}

// UnmarshalJSON decodes a record and keeps its unknown fields.
func (r *Record) UnmarshalJSON(data []byte) error {
	var wire wireRecord[Pod]
	found, err := unknown.Decode(data, &wire)
	*r = Record{Head: wire.Head, Pods: wire.Pods, Partial: !wire.Whole}
	if !found || err != nil {
		return err
	}

	var raw wireRecord[json.RawMessage]
	err = json.Unmarshal(data, &raw)
	r.Head.keepUnknown(data)
	keepUnknown(r.Pods, raw.Pods)
	return err
}

// UnmarshalJSON decodes a delta and keeps the unknown fields of its head and pods for
// the record. The delta itself is relayed as it arrived.
func (d *Delta) UnmarshalJSON(data []byte) error {
	type plain Delta // without this method
	found, err := unknown.Decode(data, (*plain)(d))
	if !found || err != nil || d.Head == nil {
		return err
	}

	var raw struct {
		Head json.RawMessage   `json:"h"`
		Set  []json.RawMessage `json:"s"`
	}
	err = json.Unmarshal(data, &raw)
	d.Head.keepUnknown(raw.Head)
	keepUnknown(d.Set, raw.Set)
	return err
}

// keepUnknown stores the unknown fields of an encoded head or record, except those of pods.
func (h *Head) keepUnknown(data []byte) {
	h.Unknown = unknown.Extract[wireRecord[json.RawMessage]](data)
}

// keepUnknown stores the unknown fields of encoded pods in the decoded ones.
func keepUnknown(pods []Pod, encoded []json.RawMessage) {
	for i := range min(len(pods), len(encoded)) {
		pods[i].Unknown = unknown.Extract[Pod](encoded[i])
	}
}
