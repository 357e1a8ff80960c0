package record

import "encoding/json"

// Problem is something that an operator has to solve. Programs read Code, Subject and
// Severity. What and Remedy are for people, and may change in any release.
type Problem struct {
	What string `json:"what"`
	// Remedy is the command or the edit that solves it.
	Remedy string `json:"remedy"`
	// Critical says that the node does not follow the newest documents, or that traffic fails
	// because of the node or its network. All other problems are warnings.
	Critical bool `json:"critical,omitempty"`

	Code ProblemCode `json:"code,omitempty"`
	// Subject is what has the problem: a kind and a name, such as "pod default/web-1", or only a
	// word, such as "host" or "peers".
	Subject string `json:"subject,omitempty"`
}

// Health sums up the problems of a node for the other nodes.
type Health struct {
	Critical int `json:"critical,omitempty"`
	Warnings int `json:"warnings,omitempty"`
	// Worst is the first problem of the node's status, with shortened texts.
	Worst Problem `json:"worst,omitzero"`
}

// ProblemCode names a kind of problem, such as "peer-failed". docs/problems.md lists all codes.
type ProblemCode string

// Severity says how urgent a problem is.
type Severity string

// The severities.
const (
	SeverityWarning  Severity = "warning"
	SeverityCritical Severity = "critical"
)

// Severity returns the severity of the problem.
func (p Problem) Severity() Severity {
	if p.Critical {
		return SeverityCritical
	}
	return SeverityWarning
}

// MarshalJSON encodes the fields and the severity.
func (p Problem) MarshalJSON() ([]byte, error) {
	type fields Problem // without this method

	return json.Marshal(struct {
		fields
		Severity Severity `json:"severity"`
	}{fields(p), p.Severity()})
}
