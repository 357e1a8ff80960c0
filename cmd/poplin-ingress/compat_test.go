package main

import "testing"

// TestCompatibleFlags checks the released flags, and the directories in which hosts have their data.
func TestCompatibleFlags(t *testing.T) {
	flags := new(options).flags()

	for name, want := range map[string]string{
		"pod":        "",
		"run-dir":    "/run/poplin",
		"state-dir":  "/var/lib/poplin-ingress",
		"config-dir": "/etc/poplin/ingress",
		"version":    "",
	} {
		if got := flags.Lookup(name); got == nil || want != "" && got.DefValue != want {
			t.Errorf("there is no --%s %s", name, want)
		}
	}
}
