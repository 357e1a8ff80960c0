package secrets

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/internal/sops"
	"github.com/poplin-net/poplin/cmd/poplin/internal/author/clone"
	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/schema/lists"
)

// planRules brings the recipients up to date, and returns the rules that follow. It writes nothing.
func (u *updater) planRules(ctx context.Context) (*config, error) {
	current, configErr := readConfig(u.Dir)
	recipients, err := readRecipients(u.Dir)
	if err := cmp.Or(configErr, err); err != nil {
		return nil, err
	}

	u.recipients = recipients
	u.titles = current.titles()
	u.titles.add(recipients)
	u.formerKeys = map[string][]string{}
	for _, f := range u.files {
		u.formerKeys[f.name], _ = current.ruleFor(f.name).recipients()
	}

	// The rules without this run's changes tell whether an author is missing.
	scopes := u.scopes(current)
	u.noteEndedRules(current, scopes)
	rules, err := current.rewrite(scopes, recipients)
	if err != nil {
		return nil, err
	}

	if err := u.addFirstAuthor(ctx, rules.rules[:len(scopes)]); err != nil {
		return nil, err
	}
	if err := u.updateNodes(); err != nil {
		return nil, err
	}
	if rules, err = rules.rewrite(scopes, recipients); err != nil {
		return nil, err
	}

	u.noteOtherReaders(rules.rules[:len(scopes)])
	return rules, u.checkRevoked(rules.rules[:len(scopes)])
}

// noteOtherProjects names the Projects that may lack the field decrypt by mistake.
func (u *updater) noteOtherProjects(work *clone.WorkTree) {
	for _, p := range lists.Without(u.Documents.Projects, decrypting(u.Documents)) {
		origins, _ := work.Origins(p.Path) // validate reports the error
		if slices.ContainsFunc(origins, isEncrypted) {
			u.printLine("The Project %s has encrypted files, but no `decrypt: true`. They stay as they are, also on its hosts.", p.Meta.Name)
		}
	}
}

// noteEndedRules names the files that keep their recipients, because no Project decrypts them any more.
func (u *updater) noteEndedRules(current *config, scopes []scope) {
	for _, r := range lists.Filter(current.rules, (*rule).isManaged) {
		hasScope := slices.ContainsFunc(scopes, func(s scope) bool { return s.pattern == r.PathRegex })
		hasFile := slices.ContainsFunc(u.files, func(f *file) bool { return matches(r.PathRegex, current.pathOf(f.name)) })

		if !hasScope && !hasFile && slices.ContainsFunc(lookUp(r.node, "age").Content, isMarked) {
			u.printLine("No Project decrypts %s any more. Such files keep their recipients, also those who leave.", r.PathRegex)
		}
	}
}

// noteOtherReaders names those who can read files because of the user's own lines. A removed author may be among them.
func (u *updater) noteOtherReaders(rules []*rule) {
	var keys []string
	for _, r := range rules {
		own, _ := r.recipients()
		keys = lists.Union(keys, own)
	}

	listed := lists.Map(u.recipients.all(), func(r recipient) string { return r.key })
	if others := lists.Without(keys, listed); len(others) > 0 {
		u.printLine("Your own lines in %s also give the passwords to %s.", sops.ConfigFile, u.titles.of(others))
	}
}

// addFirstAuthor adds the user in the first run, and if only nodes could read some files.
func (u *updater) addFirstAuthor(ctx context.Context, rules []*rule) error {
	lacksPerson := func(r *rule) bool {
		keys, others := r.recipients()
		return others == 0 && len(lists.Without(keys, slices.Collect(maps.Values(u.recipients.nodes)))) == 0
	}

	key := ownKey()
	isFirstRun := !durable.Exists(filepath.Join(u.Dir, recipientsFile))
	if !slices.ContainsFunc(rules, lacksPerson) && (!isFirstRun || key == "") {
		return nil
	}
	if key == "" {
		return fmt.Errorf("you have no key that sops can use; run `ssh-keygen -t ed25519`, or add a line `author NAME KEY` to %s",
			filepath.Join(u.Dir, recipientsFile))
	}

	email, _ := clone.Git(ctx, u.Dir, "config", "user.email") // it may not be set
	name := cmp.Or(strings.Join(strings.Fields(email), ""), "first")
	u.recipients.add("author " + name + " " + key)
	u.printLine("Added your key as the author %s. If it is lost, so are the passwords: add a second author, whose key you keep offline.",
		name)
	return nil
}

// updateNodes asks all nodes, because a host that was installed again has a new key.
func (u *updater) updateNodes() error {
	keys := u.recipients.nodes
	for _, name := range slices.Sorted(maps.Keys(keys)) {
		if !u.hasNode(name) {
			u.revoked = append(u.revoked, recipient{"the removed node " + name, keys[name]})
			delete(keys, name)
		}
	}

	answers := u.AskNodes(u.nodes())
	for _, name := range slices.Sorted(maps.Keys(answers)) {
		switch key := answers[name]; {
		case !publicKey().MatchString(key):
			return fmt.Errorf("%s has answered with no key", name)
		case keys[name] != "" && keys[name] != key:
			u.revoked = append(u.revoked, recipient{"the former host " + name, keys[name]})
			u.printLine("%s has a new key.", name)
		}
		keys[name] = answers[name]
	}

	for _, gone := range u.revoked {
		u.titles[gone.key] = gone.title
	}
	u.titles.add(u.recipients)

	owners := map[string]string{}
	for _, r := range append(slices.Clone(u.revoked), u.recipients.allNodes()...) {
		if other := owners[r.key]; other != "" {
			return fmt.Errorf("%s has the key of %s; delete /etc/poplin/deploy on it, and repeat the command", r.title, other)
		}
		owners[r.key] = r.title
	}
	return nil
}

// checkRevoked refuses to forget whose a key is while the user's own lines still let it read.
func (u *updater) checkRevoked(rules []*rule) error {
	for _, r := range rules {
		keys, _ := r.recipients()
		for _, gone := range u.revoked {
			if slices.Contains(keys, gone.key) {
				return fmt.Errorf("a line of yours in %s has the key of %s; delete %s there, and repeat the command",
					sops.ConfigFile, gone.title, gone.key)
			}
		}
	}
	return nil
}
