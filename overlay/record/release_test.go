package record

import "testing"

func TestOnlyEarlierReleasesAreTooOld(t *testing.T) {
	for version, want := range map[string]bool{
		"0.3.0":                              true,
		"v0.4.0":                             true,
		"0.4.0+git20270102050402.cce3eaf":    true,
		PreviousRelease:                      false,
		PreviousRelease + "+git20270105.4f2": false,
		"0.100.0":                            false,
		"1.0.0":                              false,
		"dev-4f2c9e1":                        false,
		"(devel)":                            false,
		"v0.0.0-20270105093000-4f2c9e1aaaaa": false,
	} {
		if got := IsTooOld(version); got != want {
			t.Errorf("%q: got %t", version, got)
		}
	}
}
