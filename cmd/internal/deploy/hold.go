package deploy

import "github.com/poplin-net/poplin/schema"

// Hold is what a command has done to a project on one host. It outranks the documents, and outlasts reboots and commits.
type Hold struct {
	Name        schema.Name `json:"name"`
	ComposeName string      `json:"composeName"`
	Reason      Reason      `json:"reason,omitempty"`
	// Peer is the other host of a move, or the one that has exported the data.
	Peer string `json:"peer,omitempty"`
	// IsBusy says that the command still runs.
	IsBusy bool `json:"busy,omitempty"`
}

// Reason is the cause of a Hold. A move takes its source through MovingAway to MovedAway, and its target through Importing to Imported.
type Reason string

// The reasons.
const (
	StoppedByUser Reason = "stopped"
	MovingAway    Reason = "moving"    // the target has not confirmed its copy
	MovedAway     Reason = "moved"     // it has
	Importing     Reason = "importing" // the data is incomplete, or its move was called off
	Purging       Reason = "purging"   // its data is being deleted
	Purged        Reason = "purged"    // it has no data, and would start empty
	Imported      Reason = "imported"  // the data is complete, and unused. This stops nothing, and ends before the first turn
)

// Stops reports whether the project must not run.
func (r Reason) Stops() bool { return r != "" && r != Imported }

// HasLeft reports whether another host may have newer data.
func (r Reason) HasLeft() bool { return r == MovingAway || r == MovedAway }

// IsIncomplete reports whether the data is of no use, so that an import may replace it.
func (r Reason) IsIncomplete() bool { return r == Importing || r == Purging }

// Command returns a command of `poplin project` in backticks, for a remedy.
func Command(verb Verb, project schema.Name, rest ...string) string {
	line := "`poplin project " + string(verb) + " " + ShortName(project)
	for _, word := range rest {
		line += " " + word
	}
	return line + "`"
}

// ShortName returns the name of a project as people type it.
func ShortName(project schema.Name) string {
	if project.Namespace == "default" {
		return project.Name
	}
	return project.String()
}
