package main

import "testing"

// TestCompatibleCommands checks the released commands, and the defaults of their flags.
func TestCompatibleCommands(t *testing.T) {
	for name, defaults := range map[string]map[string]string{
		"list":   {},
		"remove": {},
		"test":   {},
		"setup":  {"name": "", "commits": "false", "heartbeat": "false"},
		"run":    {"run-dir": "/run/poplin", "state-dir": "/var/lib/poplin-notify"},
	} {
		command, rest, err := newRootCommand().Find([]string{name})
		if err != nil || len(rest) > 0 {
			t.Errorf("the command %s is missing: %v", name, err)
			continue
		}

		defaults["config-dir"] = "/etc/poplin/notify"
		for flag, want := range defaults {
			if got := command.Flag(flag); got == nil || got.DefValue != want {
				t.Errorf("%s lacks --%s with the default %q", name, flag, want)
			}
		}
	}
}
