package scaffold

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	deployer "github.com/poplin-net/poplin/cmd/internal/compose"

	"github.com/poplin-net/poplin/schema/text"
)

// scalar is a value in a compose file.
type scalar struct {
	node *yaml.Node
	// key is that of the value, or of its list. previous is the element before it.
	key, previous string
	isElement     bool
	// client is the client of a database that an earlier element names, or "".
	client string
}

// scalarsOf returns the values of a file in their order. It follows no alias, so each is there once.
func scalarsOf(content []byte) (found []scalar, err error) {
	var add func(s scalar)
	add = func(s scalar) {
		if s.node.Kind == yaml.ScalarNode {
			found = append(found, s)
		}

		var previous, client string
		for i, child := range s.node.Content {
			if s.node.Kind == yaml.SequenceNode {
				add(scalar{node: child, key: s.key, previous: previous, isElement: true, client: client})
			} else if i%2 == 1 {
				add(scalar{node: child, key: previous})
			}
			previous = child.Value
			client = cmp.Or(clientName().FindString(child.Value), client)
		}
	}

	documents, err := parseYAML(content)
	for _, document := range documents {
		add(scalar{node: document})
	}
	return found, err
}

var (
	assignment = text.Pattern(`^(-{0,2}[\w.-]+)=`)
	clientName = text.Pattern(`^(mysql|mariadb|redis-cli|valkey-cli)`)
)

// split returns the name that describes a value, and the text before the value in an element such as NAME=VALUE.
func (s scalar) split() (name, head, value string) {
	match := assignment().FindStringSubmatch(s.node.Value)

	switch {
	case !s.isElement && s.key == "key" || s.key == "secrets": // these name something else
		return "", "", s.node.Value
	case !s.isElement:
		return s.key, "", s.node.Value
	case strings.HasPrefix(s.client, "m") && strings.HasPrefix(s.node.Value, "-p"):
		return "password", "-p", s.node.Value[len("-p"):]
	case strings.HasSuffix(s.client, "-cli") && s.previous == "-a":
		return "password", "", s.node.Value
	case match != nil:
		return match[1], match[0], s.node.Value[len(match[0]):]
	case strings.HasPrefix(s.previous, "--") && !strings.Contains(s.previous, "=") && !strings.HasPrefix(s.node.Value, "-"):
		return s.previous, "", s.node.Value
	}
	return "", "", s.node.Value
}

// variable is a line of a .env.
type variable struct{ name, value string }

var doubleQuoted = strings.NewReplacer(`\`, `\\`, `"`, `\"`, "$", `\$`, "\n", `\n`, "\r", `\r`)

func (v variable) String() string {
	if strings.ContainsAny(v.value, "'\\\r\n") {
		return v.name + `="` + doubleQuoted.Replace(v.value) + `"`
	}
	return v.name + "='" + v.value + "'"
}

// extractor replaces the passwords in compose files by variables. Equal passwords get one variable.
type extractor struct {
	known *deployer.Variables // of the project's .env
	// mentioned has the names that the files use as variables, or pass on to containers.
	mentioned map[string]bool
	// isDotEnvShared says that containers get each variable of the .env, so that a new one must not have a name that they know.
	isDotEnvShared bool
	// public are the names whose values are no secrets.
	public []string

	moved []variable
}

var (
	variableName = text.Pattern(`\$\{?([A-Za-z_]\w*)`)
	notInName    = text.Pattern(`\W+`)
)

// learnNames records the names that a file uses. It must see all files before a password moves.
func (e *extractor) learnNames(scalars []scalar) {
	for _, s := range scalars {
		for _, match := range variableName().FindAllStringSubmatch(s.node.Value, -1) {
			e.mentioned[match[1]] = true
		}

		switch {
		case s.isElement:
			e.mentioned[s.node.Value] = true
		case s.node.ShortTag() == "!!null":
			e.mentioned[s.key] = true
		}

		if (s.key == "env_file" || s.key == "path") && strings.TrimPrefix(s.node.Value, "./") == ".env" {
			e.isDotEnvShared = true
		}
	}
}

// learnPasswords moves those that are the whole value of a variable. So they get that name, and not that of a URL that repeats them.
func (e *extractor) learnPasswords(scalars []scalar) {
	for _, s := range scalars {
		if name, _, value := s.split(); isLiteral(value) && e.isPassword(name, value) && !deployer.IsPassword("", value) {
			e.move(name, unescape(value))
		}
	}
}

func (e *extractor) isPassword(name, value string) bool {
	return !slices.Contains(e.public, name) && deployer.IsPassword(name, value)
}

func isLiteral(text string) bool {
	return !variableName().MatchString(strings.ReplaceAll(text, "$$", ""))
}

func unescape(text string) string { return strings.ReplaceAll(text, "$$", "$") }

func (e *extractor) isSet(name string) bool {
	return e.known.Expand("${"+name+"+set}") != "" || slices.ContainsFunc(e.moved, func(v variable) bool { return v.name == name })
}

// move returns the text that stands for a password.
func (e *extractor) move(name, password string) string {
	if reference := e.referenceTo(password); reference != "" {
		return reference
	}

	base := strings.Trim(notInName().ReplaceAllString(strings.ToUpper(name), "_"), "_")
	if base == "" || base[0] <= '9' {
		base = strings.TrimSuffix("PASSWORD_"+base, "_")
	}

	name = base
	for i := 1; e.mentioned[name] || e.isSet(name) || (e.isDotEnvShared && name == base); i++ {
		name = fmt.Sprintf("%s_%d", base, i)
	}

	e.moved = append(e.moved, variable{name, password})
	return "${" + name + "}"
}

// referenceTo returns the text that stands for a password that has moved, or "".
func (e *extractor) referenceTo(password string) string {
	if i := slices.IndexFunc(e.moved, func(v variable) bool { return v.value == password }); i >= 0 {
		return "${" + e.moved[i].name + "}"
	}
	return ""
}

// These expressions find the parts of a value. The first group of each is a name, and the last one a possible password.
var (
	inURL     = text.Pattern(`(\w*)://(?:\$\{[^}]*\}|[^\s:/@])*:([^\s/]+)@`)
	inOptions = text.Pattern(`(?:^|[\s"';&?])(--[\w-]+ +|[\w.-]+=)("[^"]+"|'[^']+'|[^\s;&"'-][^\s;&"']*)`)
	// inConnection matches a field of a connection string, which can have spaces.
	inConnection = text.Pattern(`;(\w+=)([^;"'\n]+)`)
	// inSettings matches a field of JSON or YAML.
	inSettings = text.Pattern(`(?m)(?:^ *|")([\w.-]+)(?:": *|: +)("[^"\n]+"|'[^'\n]+'|[^\s"'{\[|>]\S*$)`)
	// inSubscript matches an assignment of Ruby, PHP or Python, as in config['password'] = "PASSWORD".
	inSubscript = text.Pattern(`\[['"](\w+)['"]\] *= *("[^"\n]+"|'[^'\n]+')`)
	// inClient matches the short options of the clients of MySQL and Redis.
	inClient = text.Pattern(`\b((?:mysql|mariadb)[\w-]*\s(?:[^;&|\n]*?\s)?-p|(?:redis|valkey)-cli\s(?:[^;&|\n]*?\s)?-a +)` +
		`("[^"]+"|'[^']+'|[^\s;&"']+)`)
	inDefault = text.Pattern(`\$\{(\w+):?-((?:[^${}]|\$\$)+)\}`)
)

// rewrite returns a value without its passwords. ok is false if one stays.
func (e *extractor) rewrite(s scalar) (text string, ok bool) {
	name, head, value := s.split()
	if slices.Contains(e.public, name) {
		return s.node.Value, true
	}

	if isLiteral(value) && e.isPassword(name, value) && (e.referenceTo(unescape(value)) != "" || e.isPassword(name, "a password")) {
		return head + e.move(name, unescape(value)), true
	}

	value = e.replaceParts(value, inURL(), func(scheme string) string { return scheme + "_password" })
	value = e.replaceParts(value, inClient(), func(string) string { return "password" })
	for _, form := range []*regexp.Regexp{inConnection(), inOptions(), inSettings(), inSubscript()} {
		value = e.replaceParts(value, form, func(option string) string { return strings.TrimRight(option, " =") })
	}
	value = e.replaceRepeated(value)
	value = e.replaceDefaults(name, value)

	switch {
	case !e.isPassword(name, value):
		return head + value, true
	case isLiteral(value):
		return head + e.move(name, unescape(value)), true
	}
	return s.node.Value, false
}

// replaceParts replaces the passwords that an expression finds. nameOf turns its first group into the name of a variable.
func (e *extractor) replaceParts(value string, form *regexp.Regexp, nameOf func(string) string) string {
	for _, at := range slices.Backward(form.FindAllStringSubmatchIndex(value, -1)) {
		name, start, end := nameOf(value[at[2]:at[3]]), at[4], at[5]
		if form != inURL() && strings.ContainsAny(value[start:start+1], `"'`) {
			start++
			end--
		}

		if part := value[start:end]; isLiteral(part) && e.isPassword(name, part) {
			value = value[:start] + e.move(name, unescape(part)) + value[end:]
		}
	}
	return value
}

// isDistinctive is false for a short password, and for a plain word such as postgres, which may also name a user or an image.
func isDistinctive(password string) bool {
	return len(password) >= 8 && strings.Trim(password, "abcdefghijklmnopqrstuvwxyz_-") != ""
}

// replaceRepeated replaces the distinctive passwords that have moved from other values.
func (e *extractor) replaceRepeated(value string) string {
	for _, v := range e.moved {
		escaped := strings.ReplaceAll(v.value, "$", "$$")
		if isDistinctive(v.value) && strings.Contains(value, escaped) {
			alone := regexp.MustCompile(`(^|[\s"':=/,]|\s-p)` + regexp.QuoteMeta(escaped) + `($|[\s"'@;&,/])`)
			value = alone.ReplaceAllString(value, "${1}$${"+v.name+"}${2}")
		}
	}
	return value
}

// replaceDefaults turns ${NAME:-PASSWORD} into ${NAME}, so that no host runs with the password of a laptop unnoticed.
func (e *extractor) replaceDefaults(owner, value string) string {
	return inDefault().ReplaceAllStringFunc(value, func(whole string) string {
		match := inDefault().FindStringSubmatch(whole)
		v := variable{match[1], unescape(match[2])}

		makesPassword := e.isPassword(owner, strings.Replace(value, whole, match[2], 1)) && !e.isPassword(owner, value)
		switch {
		case slices.Contains(e.public, v.name) || (!makesPassword && !e.isPassword(v.name, match[2]) && !slices.Contains(e.moved, v)):
			return whole
		case !e.isSet(v.name):
			e.moved = append(e.moved, v)
		case e.known.Expand("$"+v.name) == "" && !slices.Contains(e.moved, v):
			return e.move(v.name, v.value)
		}
		return "${" + v.name + "}"
	})
}

// inComment matches a variable that is commented out.
var inComment = text.Pattern(
	`(?m)^[ \t]*#[ \t#-]*["']?([A-Z][A-Z0-9_]*|\w+[_.][\w.]+)(?:: +|=)["']?([^\s"']+)["']?[ \t]*(?: #.*)?\r?$`)

// rewriteFile returns a file without its passwords, and the places of those that stay.
func (e *extractor) rewriteFile(content []byte, scalars []scalar) (edited []byte, stuck []string) {
	values := make([]string, len(scalars))
	for i, s := range scalars {
		var ok bool
		if values[i], ok = e.rewrite(s); !ok {
			stuck = append(stuck, s.describe())
		}
	}

	edited = content
	for i, s := range slices.Backward(scalars) {
		if values[i] != s.node.Value {
			edited = replaceScalar(edited, s.node, values[i])
		}
	}
	return []byte(e.replaceParts(string(edited), inComment(), func(name string) string { return name })), stuck
}

// describe returns the line and the name of a value.
func (s scalar) describe() string {
	name, _, _ := s.split()
	return fmt.Sprintf("%d: %s", s.node.Line, cmp.Or(name, s.key))
}

// verify returns the places of the values that an edited file does not have as before, or that still have a password.
func (e *extractor) verify(before []scalar, edited, dotEnv []byte) (stuck []string) {
	after, err := scalarsOf(edited)
	isBroken := err != nil || len(after) != len(before)
	variables := deployer.NewVariables(nil, dotEnv)

	for i, s := range before {
		wanted, _ := e.rewrite(s)
		if wanted == s.node.Value && isBroken {
			continue
		}

		if isBroken || after[i].node.Value != wanted || variables.Expand(wanted) != e.known.Expand(s.node.Value) {
			stuck = append(stuck, s.describe())
		}
	}
	return stuck
}
