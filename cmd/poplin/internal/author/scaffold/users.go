package scaffold

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"golang.org/x/crypto/bcrypt"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/text"
)

// addUsers adds the users to a site that has a password. It changes only the Secret, so the other documents may be anybody's work.
func (w *siteWriter) addUsers(ctx context.Context, out io.Writer) (err error) {
	if _, w.config, err = ReadDocuments(w.Dir); err != nil {
		return err
	}

	secret, err := w.findSecret()
	if err != nil {
		return err
	}
	if err := w.extendSecret(secret); err != nil {
		return err
	}

	w.note("%s will admit %s. Commit and push.", w.Host, w.describeUsers())
	return w.Write(ctx, out, w.checkUsers)
}

// findSecret returns the only Secret with users of the site.
func (w *siteWriter) findSecret() (*schema.Secret, error) {
	var isServed bool
	var password *schema.RoutePassword

	for _, r := range w.config.Routes {
		isServed = isServed || r.Host == w.Host

		switch p := r.Options.Password; {
		case r.Host != w.Host || p == nil:
		case password != nil && password.Secret != p.Secret:
			return nil, fmt.Errorf("%s has the Secrets %s and %s; %s", w.Host, password.Secret, p.Secret, useHtpasswd)
		default:
			password = p
		}
	}

	switch {
	case !isServed:
		return nil, fmt.Errorf("--compose is required for the new site %s: the compose file, or its directory", w.Host)
	case password == nil:
		return nil, fmt.Errorf("%s has no password yet; add --compose, so that its port can be closed too", w.Host)
	case w.config.Secret(password.Secret) == nil:
		return nil, fmt.Errorf("the users of %s are in /etc/poplin/ingress/%s on the hosts; %s", w.Host, password.File(), useHtpasswd)
	}
	return w.config.Secret(password.Secret), nil
}

const useHtpasswd = "add the user with htpasswd, as in docs/guides/logins.md"

// extendSecret adds a line for each new user to the file of a Secret, and keeps all other bytes.
func (w *siteWriter) extendSecret(secret *schema.Secret) error {
	file := secret.Meta.Place.File
	former, err := w.read(file)
	if err != nil {
		return err
	}

	lines := strings.SplitAfter(string(former), "\n")
	end, indent := endOfUsers(lines, secret.Meta.Place.Line-1)
	if end == 0 {
		return fmt.Errorf("the Secret at %s has no block `auth: |`; %s", secret.Meta.Place, useHtpasswd)
	}
	if w.isLink(file) {
		return fmt.Errorf("%s is a link; %s", file, useHtpasswd)
	}

	added, err := w.hashPasswords(secret)
	if err != nil {
		return err
	}

	newline := "\n"
	if strings.HasSuffix(lines[0], "\r\n") {
		newline = "\r\n"
	}

	content := strings.Join(lines[:end], "")
	for _, line := range added {
		if !strings.HasSuffix(content, "\n") {
			content += newline
		}
		content += indent + line + newline
	}

	w.noteSharedSecret(secret.Meta.Name)
	return w.replace(file, former, []byte(content+strings.Join(lines[end:], "")))
}

var usersBlock = text.Pattern(`^( +)auth: +\|[-+]?\s*(#.*\s*)?$`)

// endOfUsers returns the index of the line after the users of the document that begins at start, and their indentation.
// The index is 0 if the document has no such block.
func endOfUsers(lines []string, start int) (end int, indent string) {
	var keyIndent string

	for i := max(start, 0); i < len(lines) && (i == start || !strings.HasPrefix(lines[i], "---")); i++ {
		line := lines[i]
		own := line[:len(line)-len(strings.TrimLeft(line, " "))]

		switch {
		case end == 0 && usersBlock().MatchString(line):
			keyIndent = own
			indent = own + "  "
			end = i + 1
		case end == 0 || strings.TrimSpace(line) == "":
		case len(own) <= len(keyIndent):
			return end, indent
		default:
			indent = own
			end = i + 1
		}
	}
	return end, indent
}

// noteSharedSecret names the other sites that a new user can enter.
func (w *siteWriter) noteSharedSecret(secret schema.Name) {
	others := map[string]bool{}
	for _, r := range w.config.Routes {
		if p := r.Options.Password; p != nil && p.Secret == secret && r.Host != w.Host {
			others[r.Host] = true
		}
	}

	if len(others) > 0 {
		w.note("Warning: the users of the Secret %s also enter %s", secret, quoteAll(slices.Sorted(maps.Keys(others))))
	}
}

// hashPasswords returns the lines of htpasswd for the users that a Secret lacks. It never replaces a password: the name
// may be that of another person, or the password mistyped.
func (w *siteWriter) hashPasswords(secret *schema.Secret) (lines []string, err error) {
	passwords, err := w.Passwords(w.Users)
	if err != nil {
		return nil, err
	}

	w.secret = &schema.Secret{Meta: secret.Meta, Users: map[string]string{}}
	maps.Copy(w.secret.Users, secret.Users)

	for i, user := range w.Users {
		if i >= len(passwords) || passwords[i] == "" {
			return nil, fmt.Errorf("the password is empty for %s; type it, or pass a line for each user on standard input", user)
		}
		password := []byte(passwords[i])

		if hash, exists := secret.Users[user]; exists {
			if bcrypt.CompareHashAndPassword([]byte(hash), password) != nil {
				return nil, fmt.Errorf("%s has another password; to change it, delete that user's line in the Secret at %s, "+
					"and repeat the command", user, secret.Meta.Place)
			}
			continue
		}

		hash, err := bcrypt.GenerateFromPassword(password, bcrypt.DefaultCost)
		if err != nil {
			return nil, fmt.Errorf("the password of %s: %w", user, err)
		}
		w.secret.Users[user] = string(hash)
		lines = append(lines, user+":"+string(hash))
	}
	return lines, nil
}

// describeUsers names all users of the site.
func (w *siteWriter) describeUsers() string {
	users := slices.Sorted(maps.Keys(w.secret.Users))
	if len(users) == 1 {
		return "the user " + users[0]
	}
	return "the users " + strings.Join(users, ", ")
}

// checkUsers reads the written Secret as a node does. One invalid line would lock all users out.
func (w *siteWriter) checkUsers() error {
	if w.secret == nil {
		return nil
	}

	_, config, err := ReadDocuments(w.Dir)
	if err != nil {
		return err
	}

	if written := config.Secret(w.secret.Meta.Name); written == nil || !maps.Equal(written.Users, w.secret.Users) {
		return fmt.Errorf("the Secret %s would not have these users; correct what `poplin validate` says of it", w.secret.Meta.Name)
	}
	return nil
}
