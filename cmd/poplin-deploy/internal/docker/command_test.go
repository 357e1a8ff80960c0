package docker

import "testing"

func TestCause(t *testing.T) {
	for stderr, want := range map[string]string{
		"": "",
		" Container a  Starting\nError response from daemon: port is taken\n Container b  Started\n": "port is taken",
		"time=\"now\" level=warning msg=old\nyaml: unmarshal errors:\n  line 3: twice\n":             "yaml: unmarshal errors:  line 3: twice",
		"#5 output of a step\nfailed to solve: exit code: 1\n\nRun 'docker --help'\n":                "failed to solve: exit code: 1",
	} {
		if got := cause(stderr); got != want {
			t.Errorf("%q: got %q, want %q", stderr, got, want)
		}
	}
}
