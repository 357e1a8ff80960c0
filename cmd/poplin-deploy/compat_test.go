package main

import "testing"

// TestCompatibleCommands checks the released commands, their flags, and the directories in which hosts have their data.
func TestCompatibleCommands(t *testing.T) {
	for _, c := range []struct{ command, flag, dir string }{
		{"apply", "pull", ""},
		{"apply", "keep", ""},
		{"adopt", "run-dir", "/run/poplin"},
		{"owns", "state-dir", "/var/lib/poplin-deploy"},
		{"run", "sync-dir", "/var/lib/poplin-sync"},
		{"run", "settle", ""},
		{"run", "start-timeout", ""},
		{"run", "job-timeout", ""},
	} {
		command, _, _ := newRootCommand().Find([]string{c.command})
		if flag := command.Flag(c.flag); command.Name() != c.command || flag == nil || c.dir != "" && flag.DefValue != c.dir {
			t.Errorf("there is no %s --%s %s", c.command, c.flag, c.dir)
		}
	}
}
