package catalog

import (
	"strings"
	"testing"
)

func TestDeclarationsAreComplete(t *testing.T) {
	seen := map[string]bool{}

	for _, problems := range topics {
		for _, p := range problems {
			if p.Code == "" || seen[p.Code] {
				t.Errorf("the code %q is empty, or declared twice", p.Code)
			}
			seen[p.Code] = true

			if !strings.HasSuffix(p.Meaning, ".") || !strings.HasSuffix(p.Remedy, ".") {
				t.Errorf("%s needs a meaning and a remedy, each with a full stop", p.Code)
			}
			if p.Level == Either && !strings.Contains(p.Meaning, "warning") {
				t.Errorf("the meaning of %s does not say when it is a warning", p.Code)
			}
		}
	}
}

func TestCausesCanBeCritical(t *testing.T) {
	for _, code := range Codes() {
		for _, name := range Lookup(code).Causes {
			if level := Lookup(name).Level; level == Warning || level == Serious {
				t.Errorf("%s has the cause %s, which is not declared or never critical", code, name)
			}
		}
	}
}
