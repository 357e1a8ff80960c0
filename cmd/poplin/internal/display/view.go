package display

import (
	"context"
	"io"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/api"
)

// View is a part of `poplin status`. It has either Write or Read.
type View struct {
	// Name is the argument of the command. Help describes it in lines of up to 61 characters.
	Name, Help string
	// Position orders the views of subjects in the help text, from the host up to the applications.
	Position int

	// Write prints a part of the node's status into a table. --watch and --check work as they do for the whole status.
	Write func(w io.Writer, s api.Status, now time.Time)

	// Read asks the daemon for a report of its own.
	Read func(context.Context, *api.Client) (Screen, error)
	// Interval is how often --watch calls Read. It is 0 if the view has no --watch.
	Interval time.Duration
	// CheckWith is the command to use in place of --check, if that is not `poplin status --check`.
	CheckWith string
}

// Screen is one output of a view.
type Screen struct {
	// Summary is equal for screens that --watch need not print again.
	Summary string
	// JSON and Text print the screen in the format that -o names.
	JSON, Text func(io.Writer) error
}

// NewScreen returns a screen whose JSON is a report of the daemon.
func NewScreen[Report any](r Report, summary string, text func(io.Writer) error) Screen {
	return Screen{Summary: summary, JSON: func(w io.Writer) error { return WriteJSON(w, r) }, Text: text}
}
