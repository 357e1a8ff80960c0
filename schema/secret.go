package schema

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"sync"

	"github.com/poplin-net/poplin/schema/text"
)

// Secret is a Secret document with the users of routes.
type Secret struct {
	Meta // only the name and the place
	// Users has the bcrypt hash of each user. Only proxies may get the hashes.
	Users map[string]string `json:"-"`
}

// Hidden returns a copy with the stand-ins of HideHashes. Compare such copies, because the state of a node has only stand-ins.
func (s *Secret) Hidden() *Secret {
	out := &Secret{Meta: s.Meta, Users: map[string]string{}}
	for user, hash := range s.Users {
		out.Users[user] = string(HideHashes([]byte(hash)))
	}
	return out
}

// File returns the file that has the users if no document does, below the configuration directory of a proxy.
// Namespaces do not share files, because most Secrets are called basic-auth.
func (p *RoutePassword) File() string {
	return "passwords/" + strings.TrimPrefix(p.Secret.Namespace+"_"+p.Secret.Name, "default_") + "/auth"
}

// The costs of bcrypt that are accepted. The highest takes a second, and each step doubles the time.
const minCost, maxCost = "04", "14"

// passwordLine is compiled on demand, because its long repetitions would delay the start of every command.
var passwordLine = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`^([^:]{1,255}):(\$2[aby]\$([0-9]{2})\$[./A-Za-z0-9]{53})(?::.*)?$`)
})

// ParsePasswords returns the hash of each user in a file of `htpasswd -B`. An error quotes nothing of the text.
func ParsePasswords(lines string) (map[string]string, error) {
	users := map[string]string{}

	for i, line := range strings.Split(text.TrimMark(lines), "\n") {
		line = strings.TrimSpace(line)

		switch match := passwordLine().FindStringSubmatch(line); {
		case line == "" || line[0] == '#':
		case match == nil && strings.Contains(line, ":$$2"):
			return nil, fmt.Errorf("line %d has the $$ of a compose file in place of $", i+1)
		case match == nil:
			return nil, fmt.Errorf("line %d is not a user with a bcrypt hash", i+1)
		case match[3] < minCost || match[3] > maxCost:
			return nil, fmt.Errorf("line %d has the cost %s, which is not between %s and %s", i+1, match[3], minCost, maxCost)
		case users[match[1]] != "":
			return nil, fmt.Errorf("line %d repeats a user", i+1)
		default:
			users[match[1]] = match[2]
		}
	}

	if len(users) == 0 {
		return nil, errors.New("there is no user")
	}
	return users, nil
}

// hashForms match the hashes of passwords, also with the $$ of compose files and with backslashes. The group is the secret part.
var hashForms = []*regexp.Regexp{
	regexp.MustCompile(`\$(?:2[abxy]\\*\$+[0-9]{2}|apr1|[156](?:\$+rounds=[0-9]+)?)\\*\$+((?:[./A-Za-z0-9$]|\\/){20,})`),
	regexp.MustCompile(`\$(?:argon2[id]+\$+v=[0-9]+\$+[a-z0-9=,]+|y)\$+((?:[.+/A-Za-z0-9$]|\\/){20,})`),
	regexp.MustCompile(`\{S?SHA\}([+/A-Za-z0-9]{20,})`),
}

const (
	standInPrefix  = "HIDDEN"
	base64Alphabet = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/"
)

// HideHashes returns a copy of a text in which each hash of htpasswd, also in base64, is replaced by a stand-in of the same form
// and length. A stand-in stays as it is. The text need not be valid YAML.
func HideHashes(text []byte) []byte {
	unfolded := lineFold.ReplaceAll(text, nil)
	replaceHashes(unfolded)
	text = refold(unfolded, text)

	// Base64 may start anywhere and span lines. So all its digits are decoded as one value, in each of the four alignments.
	var digits []byte
	var places []int
	for i, c := range text {
		isEscape := i > 0 && text[i-1] == '\\' && c != '/'
		if !isEscape && strings.IndexByte(base64Alphabet, c) >= 0 {
			digits = append(digits, c)
			places = append(places, i)
		}
	}
	digits = append(digits, "AAA"...) // completes the last group

	for start := range 4 {
		part := digits[start:]
		decoded, _ := base64.StdEncoding.AppendDecode(nil, part[:len(part)/4*4]) // whole groups of digits are valid
		replaceHashes(decoded)
		base64.StdEncoding.Encode(part, decoded)
	}

	for i, place := range places {
		text[place] = digits[i]
	}
	return text
}

// lineFold continues a word of YAML's double quotes in the next line.
var lineFold = regexp.MustCompile(`\\\r?\n[ \t]*`)

// refold returns a copy of an unfolded text with the folds of its original.
func refold(unfolded, original []byte) []byte {
	out := bytes.Clone(original)
	start := 0
	for _, fold := range lineFold.FindAllIndex(original, -1) {
		unfolded = unfolded[copy(out[start:fold[0]], unfolded):]
		start = fold[1]
	}

	copy(out[start:], unfolded)
	return out
}

func replaceHashes(text []byte) {
	for _, form := range hashForms {
		for _, match := range form.FindAllSubmatch(text, -1) {
			secret := match[1]
			if bytes.HasPrefix(secret, []byte(standInPrefix)) {
				continue
			}

			// A digest shows whether a hash has changed. Only bcrypt has enough salt to keep it from confirming a guess.
			standIn := standInPrefix
			escapes := bytes.Count(secret, []byte(`\/`))
			if bytes.HasPrefix(match[0], []byte("$2")) {
				standIn += fmt.Sprintf("%.12x", sha256.Sum256(bytes.ReplaceAll(match[0], []byte(`\`), nil)))
			}
			copy(secret, standIn+strings.Repeat("/", len(secret)))
			copy(secret[len(secret)-2*escapes:], strings.Repeat(`\/`, escapes)) // keeps the decoded length
		}
	}
}
