package secrets

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/internal/sops"
	"github.com/poplin-net/poplin/schema/text"
)

// recipientsFile is hidden, so that no node reads it as a document.
const recipientsFile = ".poplinrecipients"

const recipientsPreface = "# Who can read the encrypted files of Projects. Add or delete a line `author NAME KEY`,\n" +
	"# and run `poplin secrets`. That command keeps the lines of nodes."

// publicKey matches the keys that sops takes for age.
var publicKey = text.Pattern(`^(age1[0-9a-z]{50,}|ssh-(ed25519|rsa) AAAA[0-9A-Za-z+/=]{60,})$`)

var lineEnd = text.Pattern(`\r\n?|\n`)

// recipient is an author or a node.
type recipient struct {
	title string // such as "node alpha"
	key   string
}

// recipients is the content of recipientsFile.
type recipients struct {
	// lines are all but those of nodes.
	lines   []string
	authors []recipient
	nodes   map[string]string // their keys by name
}

func readRecipients(dir string) (*recipients, error) {
	content, err := os.ReadFile(filepath.Join(dir, recipientsFile))
	if errors.Is(err, fs.ErrNotExist) {
		content = []byte(recipientsPreface)
	} else if err != nil {
		return nil, err
	}

	r := &recipients{nodes: map[string]string{}}
	for i, line := range lineEnd().Split(strings.TrimRight(string(text.Decode(content)), "\r\n"), -1) {
		if !r.add(strings.TrimSpace(line)) {
			// The line may have a private key.
			return nil, fmt.Errorf("line %d of %s must be `author NAME KEY`, with a public key that starts with "+
				"age1, ssh-ed25519 or ssh-rsa", i+1, recipientsFile)
		}
	}
	return r, nil
}

// add takes a line, and reports whether it is valid.
func (r *recipients) add(line string) bool {
	fields := strings.Fields(line)
	if len(fields) == 0 || line[0] == '#' {
		r.lines = append(r.lines, line)
		return true
	}

	key := sops.Recipient(strings.Join(fields[min(2, len(fields)):], " "))
	switch {
	case !publicKey().MatchString(key):
		return false
	case fields[0] == "node":
		r.nodes[fields[1]] = key
	case fields[0] == "author":
		r.lines = append(r.lines, line)
		r.authors = append(r.authors, recipient{"author " + fields[1], key})
	default:
		return false
	}
	return true
}

// with returns the authors, and those of some nodes whose keys are known.
func (r *recipients) with(nodes []string) []recipient {
	all := slices.Clone(r.authors)
	for _, name := range nodes {
		if key := r.nodes[name]; key != "" {
			all = append(all, recipient{"node " + name, key})
		}
	}
	return all
}

func (r *recipients) all() []recipient { return r.with(slices.Sorted(maps.Keys(r.nodes))) }

func (r *recipients) allNodes() []recipient { return r.all()[len(r.authors):] }

func (r *recipients) text() []byte {
	out := []byte(strings.Join(r.lines, "\n") + "\n")
	for _, node := range r.allNodes() {
		out = fmt.Appendln(out, node.title, node.key)
	}
	return out
}

var ageKeyComment = text.Pattern(`(?m)^# public key: (age1\w+)`)

// ownKey returns the public half of a key that sops finds by itself, or "".
func ownKey() string {
	home, _ := os.UserHomeDir() // without these, no file is found
	settings, _ := os.UserConfigDir()

	ageKeys := cmp.Or(os.Getenv("SOPS_AGE_KEY_FILE"), filepath.Join(cmp.Or(os.Getenv("XDG_CONFIG_HOME"), settings), "sops/age/keys.txt"))
	content, _ := os.ReadFile(ageKeys)
	if match := ageKeyComment().FindSubmatch(content); match != nil {
		return string(match[1])
	}

	for _, private := range []string{os.Getenv("SOPS_AGE_SSH_PRIVATE_KEY_FILE"), home + "/.ssh/id_ed25519", home + "/.ssh/id_rsa"} {
		content, _ := os.ReadFile(private + ".pub")
		if _, err := os.Stat(private); err == nil && publicKey().MatchString(sops.Recipient(string(content))) {
			return sops.Recipient(string(content))
		}
	}
	return ""
}
