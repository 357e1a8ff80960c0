package secrets

import (
	"maps"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/internal/sops"
	"github.com/poplin-net/poplin/schema/lists"
	"github.com/poplin-net/poplin/schema/text"
)

// maxNames limits each list of variables.
const maxNames = 20

// Compare says how an encrypted file changes, or returns "". Either content is nil if there is no such file.
// sops keeps the encrypted text of an unchanged value, so this needs no key.
func Compare(name string, before, after []byte) string {
	was, wasErr := parseOrEmpty(name, before)
	now, nowErr := parseOrEmpty(name, after)
	if wasErr != nil || nowErr != nil { // Check reports that
		return ""
	}

	old, next := valuesOf(was), valuesOf(now)
	added := lists.Without(slices.Sorted(maps.Keys(next)), slices.Collect(maps.Keys(old)))
	removed := lists.Without(slices.Sorted(maps.Keys(old)), slices.Collect(maps.Keys(next)))
	changed := lists.Filter(slices.Sorted(maps.Keys(next)), func(name string) bool { return old[name] != "" && old[name] != next[name] })

	// Only a new data key changes both the entries of the recipients and all encrypted values.
	keepsValue := slices.ContainsFunc(now.Entries, func(e sops.Entry) bool { return e.Sealed != nil && old[e.Name] == e.Text+"\n" })
	hasNewKey := before != nil && after != nil && !keepsValue && !maps.Equal(was.Keys, now.Keys)

	var parts []string
	describe := func(verb string, names []string) {
		names = lists.Map(names, func(name string) string { return strings.TrimPrefix(strings.TrimSpace(name), "export ") })
		if len(names) > 0 && sops.IsEnvFile(name) {
			parts = append(parts, verb+" "+text.JoinFirst(names, maxNames, ", "))
		} else if len(names) > 0 {
			parts = append(parts, verb+" its content")
		}
	}

	describe("adds", added)
	describe("removes", removed)
	if hasNewKey {
		describe("is encrypted anew, and may change", changed)
	} else {
		describe("changes", changed)
	}

	switch lost := lists.Without(was.Recipients(), now.Recipients()); {
	case len(lost) > 0 && keepsValue:
		parts = append(parts, "loses a recipient, who can still read new values; run `sops rotate --in-place` for it")
	case len(lost) > 0 && after != nil:
		parts = append(parts, "loses a recipient, which has effect only if `poplin secrets` or `sops rotate` has done it")
	case len(parts) == 0 && !slices.Equal(was.Recipients(), now.Recipients()):
		parts = append(parts, "gets other recipients, which replaces no container")
	}
	return strings.Join(parts, "; ")
}

func parseOrEmpty(name string, content []byte) (*sops.File, error) {
	if content == nil {
		return new(sops.File), nil
	}
	return sops.Parse(name, content)
}

// valuesOf returns the texts of each variable, a line for each time that it is set.
func valuesOf(f *sops.File) map[string]string {
	values := map[string]string{}
	for i, e := range f.Entries {
		if !e.IsComment && !isRestOfValue(f.Entries, i) { // a plan must not print a part of a password
			values[e.Name] += e.Text + "\n"
		}
	}
	return values
}
