// Package cmdutil has what several commands share: flags, completion, reading documents, and reaching a host with --host.
package cmdutil

import "time"

// Options are the settings of the program that have no flag. The zero value is valid.
type Options struct {
	// Release is the version of a packaged build. Other builds are named by their commit or module version.
	Release string

	// Now is the daemon's clock; nil is time.Now. Lab tests set a wrong clock.
	Now func() time.Time

	// UserspaceWireGuard makes the daemon ignore the kernel's WireGuard. Lab tests mix both kinds on one kernel.
	UserspaceWireGuard bool
}
