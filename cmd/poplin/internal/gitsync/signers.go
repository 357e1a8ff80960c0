package gitsync

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/poplin-net/poplin/schema/text"
)

// signers is the decoded content of the files of trusted keys.
type signers struct {
	ssh, gpg string
}

// readSigners is called for each fetch, so that a change of the files takes effect without a restart.
func readSigners(s Settings) (signers, error) {
	var keys signers
	if s.SSHSigners != "" {
		content, err := readSSHSigners(s.SSHSigners)
		if err != nil {
			return signers{}, err
		}
		keys.ssh = content
	}

	if s.GPGKeys != "" {
		content, err := readText(s.GPGKeys)
		if err != nil {
			return signers{}, err
		}
		keys.gpg = string(content)
	}
	return keys, nil
}

// readSSHSigners finds the faults of this host that git would report like a bad signature.
func readSSHSigners(file string) (string, error) {
	if _, err := exec.LookPath("ssh-keygen"); err != nil {
		return "", errNotInstalled("ssh-keygen")
	}

	content, err := readText(file)
	if err != nil {
		return "", err
	}

	// ssh-keygen would take the type of a bare public key for its principal.
	for line := range strings.Lines(string(content)) {
		if fields := strings.Fields(line); len(fields) > 1 && fields[0][0] != '#' && strings.HasPrefix(fields[1], "AAAA") {
			return "", fmt.Errorf("%s: each line must start with a name, as in: ada@example.com %s AAAA…", file, fields[0])
		}
	}
	return string(content), nil
}

// validBefore matches a line of allowed signers with that option: the text before the time, its digits, its zone, and the rest.
var validBefore = text.Pattern(`^(.*?[\s,](?i:valid-before)=")(\d{8}|\d{12}|\d{14})((?i:Z|UTC)?)(".*\sAAAA.*\n?)$`)

// retireSigners applies valid-before with the clock of this host. git compares it with the date of
// a commit, which the holder of the key chooses. current lacks the retired keys, and in extended they are valid again.
func retireSigners(list string, now time.Time) (current, extended string) {
	var kept, all strings.Builder
	for line := range strings.Lines(list) {
		match := validBefore().FindStringSubmatch(line)
		if match == nil || !now.After(parseSignerTime(match[2], match[3] != "")) {
			kept.WriteString(line)
			all.WriteString(line)
			continue
		}

		kept.WriteString("\n") // messages keep their line numbers
		all.WriteString(match[1] + now.AddDate(1, 0, 0).Format("20060102") + match[4])
	}
	return kept.String(), all.String()
}

// parseSignerTime reads YYYYMMDD[HHMM[SS]]. Like ssh-keygen, and unlike time.Parse, it takes February 30 for a day in March.
func parseSignerTime(digits string, utc bool) time.Time {
	var year, month, day, hour, minute, second int
	_, _ = fmt.Sscanf(digits, "%4d%2d%2d%2d%2d%2d", &year, &month, &day, &hour, &minute, &second) // the rest stays zero

	zone := time.Local
	if utc {
		zone = time.UTC
	}
	return time.Date(year, time.Month(month), day, hour, minute, second, 0, zone)
}

// importGPGKeys creates a keyring in a new directory from the content of a file. gpg starts no agent and fetches no keys with it.
func importGPGKeys(ctx context.Context, home, file, content string) error {
	if err := os.WriteFile(filepath.Join(home, "gpg.conf"), []byte("no-autostart\ntrust-model always\n"), 0o600); err != nil {
		return err
	}

	c := command{args: []string{"gpg", "--homedir", home, "--batch", "--quiet", "--import"}, stdin: strings.NewReader(content)}
	if _, err := c.run(ctx); err != nil {
		return fmt.Errorf("%s: %w", file, err)
	}
	return nil
}
