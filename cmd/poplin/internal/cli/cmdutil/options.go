// Package cmdutil has what several commands share: flags, completion, reading documents, and reaching a host with --host.
package cmdutil

import "time"

// Options are the settings of the program that have no flag. The zero value is valid.
type Options struct {
	// Release is the version of a packaged build. Other builds are named by their commit or module version.
	Release string

	// Now is the daemon's clock; nil is time.Now. Lab tests set a wrong clock.
	Now func() time.Time

	// RolloutTick is the unit of the times of a probation; 0 is a second. Lab tests shorten it.
	RolloutTick time.Duration

	// PunchPeriod is the time between attempts at hole punching; 0 is the default. Lab tests shorten it.
	PunchPeriod time.Duration

	// UserspaceWireGuard makes the daemon ignore the kernel's WireGuard. Lab tests mix both kinds on one kernel.
	UserspaceWireGuard bool
}
