package secrets

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/poplin-net/poplin/cmd/internal/sops"
	"github.com/poplin-net/poplin/cmd/poplin/internal/author/clone"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// Update is one run of `poplin secrets`.
type Update struct {
	// Dir is absolute, and has no links.
	Dir       string
	Documents *schema.Config
	// AskNodes returns the keys of those of some nodes that answer.
	AskNodes func(names []string) map[string]string
	// New has the plain files to encrypt, by the paths below Dir that they get.
	New map[string]string
	Out io.Writer
}

// updater has the state of an Update.
type updater struct {
	Update
	*tree
	recipients *recipients
	titles     titles
	// formerKeys has the recipients that the rule of each file had.
	formerKeys map[string][]string
	// revoked are the keys of removed and replaced hosts.
	revoked []recipient
}

// Run writes the recipients, the rules and the files. It goes on after a file that the user cannot decrypt.
func (u Update) Run(ctx context.Context) (err error) {
	if len(decrypting(u.Documents)) == 0 && !durable.Exists(filepath.Join(u.Dir, recipientsFile)) {
		return errors.New("no Project decrypts files; add `decrypt: true` to the spec of one")
	}
	if err := FindProgram(); err != nil {
		return err
	}

	work := clone.OpenWorkTree(ctx, u.Dir)
	up := &updater{Update: u, tree: openTree(u.Dir, u.Documents, work)}
	up.noteOtherProjects(work)

	rules, err := up.planRules(ctx)
	if err != nil {
		return err
	}

	program, err := newProgram(rules)
	if err != nil {
		return err
	}
	defer program.close()

	// The files come first, because only the former rules tell of a recipient that somebody has removed without a new data key.
	var failures []error
	for _, f := range up.files {
		failures = append(failures, up.updateFile(ctx, program, f))
	}
	if errors.Is(errors.Join(failures...), errNoKey) {
		failures = append(failures, errors.New("an author who stays must run this command; if you are one, `sops decrypt` says what is wrong"))
	}

	for _, name := range slices.Sorted(maps.Keys(u.New)) {
		failures = append(failures, up.encrypt(ctx, program, name))
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return errors.Join(append(failures, up.writeSettings(rules))...)
}

func (u *updater) printLine(format string, args ...any) {
	fmt.Fprintln(u.Out, schema.Printable(fmt.Sprintf(format, args...)))
}

// updateFile gives a file the recipients of its rule. A removed one knows the data key from git, so that is replaced too.
func (u *updater) updateFile(ctx context.Context, p *program, f *file) error {
	if f.parsed == nil { // Check reports it
		return nil
	}

	wanted, others := p.rules.ruleFor(f.name).recipients()
	added := lists.Without(wanted, f.parsed.Recipients())
	removed := lists.Without(lists.Union(f.parsed.Recipients(), u.formerKeys[f.name]), wanted)
	if len(added)+len(removed)+others+f.parsed.OtherKeys == 0 {
		return nil
	}

	former := sops.WithUnixLines(f.content)
	content, err := p.edit(ctx, f.name, former, "updatekeys", "--yes")
	if err == nil && (len(removed) > 0 || (f.parsed.OtherKeys > 0 && !bytes.Equal(content, former))) {
		content, err = p.edit(ctx, f.name, content, "rotate", "--in-place")
	}
	if err != nil {
		return fmt.Errorf("%s is unchanged: %w", f.name, err)
	}
	if bytes.Equal(content, former) {
		return nil
	}

	if err := u.writeOwn(f.name, content); err != nil {
		return err
	}
	if len(added) > 0 {
		u.printLine("  It is now also for %s.", u.titles.of(added))
	}
	if len(removed) > 0 {
		u.printLine("  It is no longer for %s. Git still has its values for that key: change the passwords that it must not know.",
			u.titles.of(removed))
	}
	if f.parsed.OtherKeys > others {
		u.printLine("  It is no longer for a key of PGP or a key service, which its rule lacks. " +
			"To keep that key, add it to the rule, and repeat the command.")
	}
	return nil
}

func (u *updater) encrypt(ctx context.Context, p *program, name string) error {
	plain, err := os.ReadFile(u.New[name])
	if err != nil {
		return err
	}

	content, err := p.encrypt(ctx, name, plain)
	if err != nil {
		return fmt.Errorf("cannot encrypt %s: %w", u.New[name], err)
	}
	return u.writeOwn(name, content)
}

func (u *updater) writeSettings(rules *config) error {
	content, err := rules.content()
	if err == nil && !bytes.Equal(content, rules.source) {
		err = u.write(rules.path, content)
	}
	if err != nil {
		return err
	}

	if former, err := readRecipients(u.Dir); err == nil && bytes.Equal(former.text(), u.recipients.text()) {
		return nil
	}
	return u.writeOwn(recipientsFile, u.recipients.text())
}

// writeOwn writes a file of the directory. It refuses a shared one, which the hosts of other environments could no longer decrypt.
func (u *updater) writeOwn(name string, content []byte) error {
	if _, err := clone.EditPath(u.Dir, name); err != nil {
		return err
	}
	return u.write(filepath.Join(u.Dir, name), content)
}

// write replaces a file as a whole, or the target of a link.
func (u *updater) write(file string, content []byte) error {
	verb := "Created"
	if target, err := filepath.EvalSymlinks(file); err == nil {
		verb = "Updated"
		file = target
	}

	if err := cmp.Or(os.MkdirAll(filepath.Dir(file), 0o755), durable.WriteFile(file, content, 0o644)); err != nil {
		return err
	}

	name, _ := filepath.Rel(u.Dir, file) // both are absolute
	u.printLine("%s %s", verb, name)
	return nil
}
