package systemd_test

import (
	"maps"
	"regexp"
	"strings"
	"testing"
)

// TestPrivileges checks the settings on which docs/reference/security.md relies. One of them alone hardly moves the level of TestExposure.
func TestPrivileges(t *testing.T) {
	for unit, own := range map[string]map[string]string{
		"poplin.service": {
			"ReadWritePaths": "/run /etc/netns", "ProtectHome": "read-only", "RestrictNamespaces": "net mnt",
			"SystemCallFilter": "@system-service @mount", "ExecStart": "/usr/bin/poplin run",
			"CapabilityBoundingSet": "CAP_NET_ADMIN CAP_NET_BROADCAST CAP_NET_RAW CAP_NET_BIND_SERVICE CAP_SYS_ADMIN " +
				"CAP_SYS_PTRACE CAP_SYS_CHROOT CAP_CHOWN CAP_DAC_READ_SEARCH CAP_LEASE",
		},
		"poplin-ingress@.service": {
			"User": "poplin-ingress", "NetworkNamespacePath": "/run/netns/%i", "CapabilityBoundingSet": "CAP_NET_BIND_SERVICE",
		},
		"poplin-notify.service":     {"User": "poplin-notify"},
		"poplin-sync-agent.service": {"User": "poplin-sync", "StateDirectoryMode": "0755", "SupplementaryGroups": "poplin-read"},
	} {
		want := map[string]string{
			"NoNewPrivileges": "yes", "ProtectSystem": "strict", "ProtectHome": "yes", "RestrictNamespaces": "yes",
			"CapabilityBoundingSet": "", "SystemCallFilter": "@system-service", "StateDirectoryMode": "0700",
		}
		maps.Copy(want, own)

		got := map[string][]string{}
		for line := range strings.Lines(read(t, unit)) {
			key, value, _ := strings.Cut(strings.TrimSpace(line), "=")
			got[key] = append(got[key], value)
		}

		for key, value := range want {
			if len(got[key]) != 1 || got[key][0] != value {
				t.Errorf("%s: %s is %q, want %q", unit, key, got[key], value)
			}
		}
		for _, key := range []string{"Group", "SupplementaryGroups", "ReadWritePaths"} {
			if want[key] == "" && got[key] != nil {
				t.Errorf("%s gets more rights by %s=%s", unit, key, got[key])
			}
		}
	}
}

// TestUsersHaveNoOtherGroup matters because the group poplin can change the daemon.
func TestUsersHaveNoOtherGroup(t *testing.T) {
	if line := regexp.MustCompile(`(?m)^(m\s|u\s+\S+\s+\S*:).*`).FindString(read(t, "sysusers.d/poplin.conf")); line != "" {
		t.Errorf("a user gets another group: %s", line)
	}
}

func TestSecretsAreClosedToOtherUsers(t *testing.T) {
	rules := strings.Join(strings.Fields(read(t, "tmpfiles.d/poplin.conf")), " ")

	for _, want := range []string{
		"/var/lib/poplin 0700 root root",
		"/etc/poplin/gossip.key 0600 root root",
		"/etc/poplin/ingress 0750 root poplin-ingress",
		"/etc/poplin/notify 0750 root poplin-notify",
		"/etc/poplin/notify/settings.json 0640 root poplin-notify",
	} {
		if !strings.Contains(rules, want) {
			t.Errorf("tmpfiles.d lacks %s", want)
		}
	}
}

// TestDocumentsAreClosedToOtherUsers checks the files. .ci/test-files checks their effect on a host.
func TestDocumentsAreClosedToOtherUsers(t *testing.T) {
	for file, want := range map[string]string{
		"sysusers.d/poplin.conf":               "\ng poplin-read -\n",
		"poplin.service":                       "-exec chmod g-w,o= {} + -exec chgrp poplin-read {} +\n",
		"../examples/sync/poplin-sync.service": "\nStateDirectoryMode=0750\n",
	} {
		if !strings.Contains(read(t, file), want) {
			t.Errorf("%s lacks %q", file, want)
		}
	}
}

func TestDeployerKeepsPasswordsPrivate(t *testing.T) {
	for _, line := range []string{"\nStateDirectory=poplin-deploy\n", "\nStateDirectoryMode=0700\n", "\nLimitCORE=0\n"} {
		if !strings.Contains(read(t, "poplin-deploy.service"), line) {
			t.Errorf("poplin-deploy.service has no line %q", line)
		}
	}
}
