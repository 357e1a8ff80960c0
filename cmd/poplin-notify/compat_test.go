package main

import "testing"

// TestCompatibleCommands checks the released commands, their flags, and the directories in which hosts have their data.
func TestCompatibleCommands(t *testing.T) {
	for name, dirs := range map[string]map[string]string{
		"list":   {},
		"remove": {},
		"test":   {},
		"setup":  {"name": "", "commits": "", "heartbeat": ""},
		"run":    {"run-dir": "/run/poplin", "state-dir": "/var/lib/poplin-notify"},
	} {
		command, rest, err := newRootCommand().Find([]string{name})
		if err != nil || len(rest) > 0 {
			t.Errorf("the command %s is missing: %v", name, err)
			continue
		}

		dirs["config-dir"] = "/etc/poplin/notify"
		for flag, want := range dirs {
			if got := command.Flag(flag); got == nil || want != "" && got.DefValue != want {
				t.Errorf("%s lacks --%s %s", name, flag, want)
			}
		}
	}
}
