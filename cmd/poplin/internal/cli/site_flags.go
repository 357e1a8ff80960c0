package cli

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/pflag"
)

// repeatedValue remembers the distinct values of a flag, of which pflag keeps only the last. The type of the flag stays.
type repeatedValue struct {
	pflag.Value
	given []string
}

// Set implements pflag.Value.
func (v *repeatedValue) Set(text string) error {
	if err := v.Value.Set(text); err != nil {
		return err
	}

	if !slices.Contains(v.given, v.String()) {
		v.given = append(v.given, v.String())
	}
	return nil
}

// siteFlags has the values of each flag of `site add`.
type siteFlags map[string]*repeatedValue

func recordSiteFlags(flags *pflag.FlagSet) siteFlags {
	all := siteFlags{}
	flags.VisitAll(func(f *pflag.Flag) {
		all[f.Name] = &repeatedValue{Value: f.Value}
		f.Value = all[f.Name]
	})
	return all
}

// check refuses values that the command would drop.
func (f siteFlags) check() error {
	for _, single := range []struct{ name, advice string }{
		{"compose", "name the directory, and list its files in COMPOSE_FILE in its .env"},
		{"node", "a project's data stays on one host.\n" +
			"To run it on several, each with its own data, add the site with one of them. Then give the Nodes a label, and replace\n" +
			"nodeName in the Project by nodeSelector: {LABEL: VALUE}; see docs/guides/projects.md"},
		{"service", "a site leads to one service; add a site with another name for each"},
		{"port", "a site leads to one port; add a site with another name for each"},
		{"project", "a site belongs to one project"},
	} {
		given := f.values(single.name)
		if len(given) > 1 {
			return fmt.Errorf("--%s takes one value, but has %s: %s", single.name, strings.Join(given, " and "), single.advice)
		}
	}

	users := f.values("user")
	if slices.Contains(users, "") {
		return errors.New("--user is empty")
	}
	if f["compose"].String() != "" {
		return nil
	}

	if len(users) == 0 {
		return errors.New("--compose is required: the compose file, or its directory")
	}
	for _, name := range []string{"node", "service", "port", "project", "publish", "share-network"} {
		if len(f.values(name)) > 0 {
			return fmt.Errorf("--compose is required with --%s; to add a user to a site, give only --user", name)
		}
	}
	return nil
}

// values returns those of a flag. No node has a comma in its name, so that is a list.
func (f siteFlags) values(name string) []string {
	given := f[name].given
	switch name {
	case "user":
		return given
	case "node":
		given = strings.Split(strings.Join(given, ","), ",")
	}
	return slices.DeleteFunc(slices.Clone(given), func(value string) bool { return value == "" })
}
