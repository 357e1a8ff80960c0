package main

import "testing"

// TestCompatibleFlags checks the released flags and their defaults.
func TestCompatibleFlags(t *testing.T) {
	flags := new(options).flags()

	for name, want := range map[string]string{
		"pod":        "",
		"run-dir":    "/run/poplin",
		"state-dir":  "/var/lib/poplin-ingress",
		"config-dir": "/etc/poplin/ingress",
		"version":    "false",
	} {
		if got := flags.Lookup(name); got == nil || got.DefValue != want {
			t.Errorf("there is no --%s with the default %q", name, want)
		}
	}
}
