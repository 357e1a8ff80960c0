//gate:norace The package has no goroutines.

package sops

import (
	"strings"
	"testing"
)

func TestNames(t *testing.T) {
	for name, want := range map[string]string{
		".sops.env": ".env", "a/db.sops.env": "a/db.env", "key.sops.pem": "key.pem", "config.yaml.sops": "config.yaml", ".env.sops": ".env",
		".sops.yaml": "", "a/.sops.yaml": "", ".sops": "", "...sops": "", "a.sops/b": "", "a.sopsy": "", "sops.env": "",
	} {
		if got := PlainName(name); got != want {
			t.Errorf("%s: got %q, want %q", name, got, want)
		}
		if again := EncryptedName(want); want != "" && (PlainName(again) != want || CheckName(again, nil) != nil) {
			t.Errorf("%s would be encrypted as %s", want, again)
		}
	}

	for files, want := range map[string]string{
		".sops.env .env": "git also has .env", ".sops.env .env.sops": "git also has .env.sops", "a.sops a/b": "git also has a/b",
		"a.sops.json": "ending .json", "compose.override.yaml.sops": "compose files",
	} {
		all := strings.Fields(files)
		if err := CheckName(all[0], all); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", files, err, want)
		}
	}
}
