package record

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/poplin-net/poplin/overlay/ledger"
)

// wireVersion is the first byte of every message. The second is its kind, the
// rest is JSON. A release accepts fields that it does not know.
const wireVersion = 1

const (
	kindDelta     = 'd' // gossiped
	kindTombstone = 't' // gossiped
	kindRequest   = 'w'
	kindRecords   = 'r'
	kindProposal  = 'c'
	kindAck       = 'k'
	kindSummary   = 'v' // in push/pull
	kindState     = 's' // with answers to probes
	kindQuestion  = 'q'
	kindAnswer    = 'a'
)

// Sizes of messages, in bytes and in number.
const (
	// MaxGossip is the largest message that can be gossiped. memberlist silently
	// skips a message that does not fit into what is left of its 1,400 bytes.
	MaxGossip     = 1000
	maxMessage    = 4 << 20
	MaxNodes      = 20000 // records and ledger entries
	MaxTombstones = 20000
	MaxRequested  = 4096
	MaxConflicts  = 64 // entries in an Ack
	MaxNonce      = 32
)

// Request asks for the records of some nodes, or of all if Nodes is empty.
type Request struct {
	From  string   `json:"f"`
	Nodes []string `json:"n"`
	// Nonce is set by a node with node keys. The answer repeats it, which shows that it is no replay.
	Nonce string `json:"o,omitempty"`
	// Packet says that a short answer needs no stream. The request is repeated if that gets lost.
	Packet bool `json:"u,omitempty"`
	// Have limits a request for all records to those that it lacks, or has in an earlier state.
	Have []ledger.State `json:"h,omitempty"`
}

// Checksum is the state of a node's record, with a sum over the states of all records that the node has.
type Checksum struct {
	ledger.State
	Sum uint64 `json:"c"`
}

// Records carries whole records.
type Records struct {
	From    string   `json:"f"`
	Records []Record `json:"r"`
	More    bool     `json:"m,omitempty"` // another message follows
	Push    bool     `json:"p,omitempty"` // not an answer to a request
	Nonce   string   `json:"o,omitempty"` // of the request
	// Tombstones are in the last message if all records were requested.
	Tombstones []ledger.Tombstone `json:"t,omitempty"`
}

// Proposal asks a peer to acknowledge the claims in the sender's head.
type Proposal struct {
	Head Head `json:"h"`
}

// Ack says that From knows the claims of a proposal. It repeats the entries and
// tombstones that conflict with them, and the entry of From.
type Ack struct {
	From       string             `json:"f"`
	Proposal   ledger.State       `json:"p"` // of the proposing node's record
	Entries    []ledger.Entry     `json:"e,omitempty"`
	Tombstones []ledger.Tombstone `json:"t,omitempty"`
}

// Summary says which records a node has. Two nodes exchange it first when they
// meet, and from time to time.
type Summary struct {
	From       string             `json:"f"`
	Have       []ledger.State     `json:"h"`
	Tombstones []ledger.Tombstone `json:"t,omitempty"`
}

// Question asks a node for something that it does not publish. The daemon defines Body.
type Question struct {
	From string          `json:"f"`
	ID   string          `json:"i"`
	Body json.RawMessage `json:"b"`
}

// Answer answers the Question with the same ID.
type Answer Question

// maxQuestion limits the body of a Question, in bytes.
const maxQuestion = 4 << 10

func (q Question) check() error {
	if q.From == "" || len(q.ID) > maxText || len(q.Body) > maxQuestion {
		return fmt.Errorf("invalid question of %.40q with %d bytes", q.From, len(q.Body))
	}
	return nil
}

func (a Answer) check() error { return Question{From: a.From, ID: a.ID}.check() }

// Metadata is what memberlist sends with each alive message. It must be shorter
// than 512 bytes.
type Metadata struct {
	ID    string       `json:"i"`
	Birth ledger.Stamp `json:"b"`
	Boot  string       `json:"o"`
}

// Encode returns the metadata in JSON.
func (m Metadata) Encode() []byte {
	data, _ := json.Marshal(m) // never fails for these types
	return data
}

// DecodeMetadata decodes the result of Encode.
func DecodeMetadata(data []byte) (m Metadata, err error) {
	if json.Unmarshal(data, &m) != nil || !ledger.ValidID(m.ID) {
		return Metadata{}, errors.New("invalid metadata")
	}
	return m, nil
}

// ErrVersion is the error of Decode for a message of an unknown version.
var ErrVersion = errors.New("unknown version")

// Encode encodes a Delta, Request, Records, Proposal, Ack, Summary, Question, Answer,
// Checksum, ledger.State or ledger.Tombstone.
func Encode(message any) []byte {
	var kind byte
	switch message.(type) {
	case Delta:
		kind = kindDelta
	case ledger.Tombstone:
		kind = kindTombstone
	case Request:
		kind = kindRequest
	case Records:
		kind = kindRecords
	case Proposal:
		kind = kindProposal
	case Ack:
		kind = kindAck
	case Summary:
		kind = kindSummary
	case ledger.State, Checksum:
		kind = kindState
	case Question:
		kind = kindQuestion
	case Answer:
		kind = kindAnswer
	}
	data, _ := json.Marshal(message) // never fails for these types
	return append([]byte{wireVersion, kind}, data...)
}

// Decode decodes a message and checks that it is within all limits.
func Decode(data []byte) (any, error) {
	switch {
	case len(data) < 2:
		return nil, errors.New("truncated message")
	case len(data) > maxMessage:
		return nil, errors.New("message too large")
	case data[0] != wireVersion:
		return nil, ErrVersion
	case data[1] == kindDelta && len(data) > MaxGossip:
		return nil, errors.New("delta too large")
	}
	switch data[1] {
	case kindDelta:
		return decode(data[2:], Delta.check)
	case kindTombstone:
		return decode(data[2:], ledger.Tombstone.Check)
	case kindRequest:
		return decode(data[2:], Request.check)
	case kindRecords:
		return decode(data[2:], Records.check)
	case kindProposal:
		return decode(data[2:], func(p Proposal) error { return p.Head.check() })
	case kindAck:
		return decode(data[2:], Ack.check)
	case kindSummary:
		return decode(data[2:], Summary.check)
	case kindState:
		return decodeState(data[2:])
	case kindQuestion:
		return decode(data[2:], Question.check)
	case kindAnswer:
		return decode(data[2:], Answer.check)
	}
	return nil, fmt.Errorf("unknown kind %d", data[1])
}

func decode[M any](data []byte, check func(M) error) (any, error) {
	var message M
	if err := json.Unmarshal(data, &message); err != nil {
		return nil, err
	}
	return message, check(message)
}

// decodeState decodes a Checksum, or a ledger.State if there is no sum.
func decodeState(data []byte) (any, error) {
	var m Checksum
	if err := json.Unmarshal(data, &m); err != nil {
		return nil, err
	}

	if m.Sum == 0 {
		return m.State, m.Check()
	}
	return m, m.Check()
}

func (d Delta) check() error {
	if err := d.State.Check(); err != nil {
		return err
	}
	if d.Jump {
		return nil
	}
	if d.Head == nil || d.Head.State != d.State {
		return errors.New("delta without its head")
	}
	if err := d.Head.check(); err != nil {
		return err
	}
	return checkEach(d.Set, Pod.Check)
}

func (r Request) check() error {
	if r.From == "" || len(r.Nodes) > MaxRequested || len(r.Have) > MaxNodes || len(r.Nonce) > MaxNonce {
		return fmt.Errorf("invalid request of %.40q for %d records", r.From, len(r.Nodes))
	}
	return nil
}

func (r Records) check() error {
	return cmp.Or(checkEach(r.Records, Record.Check), checkTombstones(r.Tombstones))
}

func (a Ack) check() error {
	if a.From == "" || len(a.Entries) > 2*MaxConflicts {
		return fmt.Errorf("invalid acknowledgement of %.40q with %d entries", a.From, len(a.Entries))
	}
	return cmp.Or(checkEach(a.Entries, ledger.Entry.Check), checkTombstones(a.Tombstones))
}

func (s Summary) check() error {
	if s.From == "" || len(s.Have) > MaxNodes {
		return fmt.Errorf("invalid summary of %.40q with %d records", s.From, len(s.Have))
	}
	return checkTombstones(s.Tombstones)
}

func checkTombstones(all []ledger.Tombstone) error {
	if len(all) > MaxTombstones {
		return fmt.Errorf("too many tombstones: %d", len(all))
	}
	return checkEach(all, ledger.Tombstone.Check)
}

// checkEach returns the error of the first invalid item.
func checkEach[T any](items []T, check func(T) error) error {
	for _, item := range items {
		if err := check(item); err != nil {
			return err
		}
	}
	return nil
}
