// Package attempt describes why an attempt to send a message has failed. Package targets finds the cause, and package
// tracker decides what follows from it.
package attempt

import (
	"errors"
	"time"
)

// Kind is the class of a failure.
type Kind int

// The kinds of failure.
const (
	// Failed is any other failure, such as an error of the server or a wrong token. It may count against a quota.
	Failed Kind = iota
	// Unreachable means that there was no connection, so the attempt has used no quota.
	Unreachable
	// Limited means that the target wants fewer requests.
	Limited
	// Refused means that the target objects to the size or the content of the message.
	Refused
	// Partial means that only some recipients have the message.
	Partial
)

// MaxRetryAfter is the longest pause that a target can ask for.
const MaxRetryAfter = 24 * time.Hour

// Failure is the error of an attempt.
type Failure struct {
	// Cause contains nothing from a URL, and nothing from a server but numbers and known words.
	Cause string
	Kind  Kind
	// RetryAfter is the pause that the target has asked for, or zero.
	RetryAfter time.Duration
	// Missed are the recipients that a Partial attempt has not reached, as indexes into the list in the URL.
	Missed []int
}

func (f *Failure) Error() string { return f.Cause }

// FailureOf returns the Failure in err. Another error has the kind Failed, and nil gives the zero Failure.
func FailureOf(err error) Failure {
	if f, found := errors.AsType[*Failure](err); found {
		return *f
	}
	if err == nil {
		return Failure{}
	}
	return Failure{Cause: err.Error()}
}
