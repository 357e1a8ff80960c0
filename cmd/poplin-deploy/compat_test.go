package main

import "testing"

// TestCompatibleCommands checks the released commands, and the defaults of their flags.
func TestCompatibleCommands(t *testing.T) {
	for _, c := range []struct{ command, flag, value string }{
		{"apply", "pull", "false"},
		{"apply", "keep", "false"},
		{"adopt", "run-dir", "/run/poplin"},
		{"owns", "state-dir", "/var/lib/poplin-deploy"},
		{"run", "sync-dir", "/var/lib/poplin-sync"},
		{"run", "settle", "10s"},
		{"run", "start-timeout", "3m0s"},
		{"run", "job-timeout", "1h0m0s"},
	} {
		command, _, _ := newRootCommand().Find([]string{c.command})
		if flag := command.Flag(c.flag); command.Name() != c.command || flag == nil || flag.DefValue != c.value {
			t.Errorf("there is no %s --%s with the default %q", c.command, c.flag, c.value)
		}
	}
}
