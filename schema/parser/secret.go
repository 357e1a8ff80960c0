package parser

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/internal/diagnose"
	"github.com/poplin-net/poplin/schema/internal/ingress"
	"github.com/poplin-net/poplin/schema/internal/syntax"
	"github.com/poplin-net/poplin/schema/text"
)

const secretKind = "Secret"

var ignoredSecrets = ignoredKey{name: secretKind, foreign: true}

// secretDocument is a Secret. It is a foreign document unless an Ingress names it, so it is parsed on demand and causes no error.
type secretDocument struct {
	ignored schema.Diagnostic // without its message
	name    func() schema.Name
	read    func() (*schema.Secret, error)
}

func (s *secretDocument) place() schema.Place {
	return schema.Place{File: s.ignored.File, Line: s.ignored.Line, Column: s.ignored.Column}
}

// metadataBlock matches the metadata of a document in block style, even if the rest is invalid.
var metadataBlock = regexp.MustCompile(`(?m)^metadata:.*(?:\n(?:[ #\r].*)?$)*`)

// addSecret records a Secret. It has either a node, or the text of d.
func (f *fileParser) addSecret(d foreignDocument, node *syntax.Node) {
	parse := func(content []byte) (*syntax.Node, []syntax.Error) {
		if node != nil {
			return node, nil
		}

		read := syntax.ReadYAML
		if bytes.HasPrefix(bytes.TrimSpace(content), []byte("{")) {
			read = syntax.ReadJSON
		}
		nodes, errs := read(content)
		return cmp.Or(nodes...), errs
	}

	s := &secretDocument{ignored: diagnose.New(schema.Warning, f.file.path, diagnose.Location{Position: d.Position}, "")}
	f.file.secrets = append(f.file.secrets, s)

	s.name = sync.OnceValue(func() schema.Name {
		n, _ := parse(metadataBlock.Find(d.text))
		if n == nil {
			n, _ = parse(d.text)
		}

		metadata := n.Get("metadata")
		return schema.Name{Namespace: cmp.Or(metadata.String("namespace"), "default"), Name: metadata.String("name")}
	})

	s.read = sync.OnceValues(func() (*schema.Secret, error) {
		n, errs := parse(d.text)
		if len(errs) > 0 { // their messages may quote the text
			return nil, fmt.Errorf("it is too large, invalid or ambiguous; correct line %d", d.firstLine+max(errs[0].Line-1, 0))
		}

		users, err := usersOf(n)
		return &schema.Secret{Meta: schema.Meta{Name: s.name(), Place: s.place()}, Users: users}, err
	})
}

// usersOf reads the key auth of a Secret. As in Kubernetes, stringData wins over data.
func usersOf(n *syntax.Node) (map[string]string, error) {
	if n.Get("sops") != nil {
		return nil, errors.New("it is encrypted; use `htpasswd -B` without SOPS, or list it in .poplinignore and use a host file")
	}

	lines := n.Get("stringData").String("auth")
	if n.Get("stringData").Get("auth") == nil {
		decoded, err := base64.StdEncoding.DecodeString(strings.ReplaceAll(n.Get("data").String("auth"), " ", ""))
		if err != nil {
			return nil, errors.New("data.auth is not base64; put the lines of `htpasswd -B` into stringData.auth")
		}
		lines = string(decoded)
	}

	users, err := schema.ParsePasswords(lines)
	if err != nil {
		return nil, fmt.Errorf("in its key auth, %w; write one line of `htpasswd -B` for each user", err)
	}
	return users, nil
}

// secretRules finds the Secrets that served Ingresses name, and sets those of the Config.
// files has a file once for each of its Secrets.
func (c *routeChecker) secretRules(config *schema.Config, files []*parsedFile) {
	if len(files)+len(c.secrets) == 0 {
		return
	}

	isNamed := ingress.NamedSecrets(&c.cluster.Ingress, c.converted)

	used := map[schema.Name][]*secretDocument{}
	var unused []*secretDocument
	for _, f := range slices.Compact(slices.Clone(files)) {
		for _, s := range f.secrets {
			if len(isNamed) > 0 && isNamed[s.name()] {
				used[s.name()] = append(used[s.name()], s)
			} else {
				unused = append(unused, s)
			}
		}
	}

	// An unused Secret beside a missing one suggests a typo, not a file of the hosts.
	hint := ""
	for _, name := range slices.SortedFunc(maps.Keys(isNamed), schema.Name.Compare) {
		if used[name] == nil {
			hint = fmt.Sprintf("; an Ingress names the Secret %s, but no document has that name in valid YAML", name)
			break
		}
	}

	c.recountSecrets(&config.Counts, len(files), unused, hint)
	if maps.EqualFunc(c.secrets, used, slices.Equal) {
		return
	}

	c.secrets = used
	c.unusableSecrets = map[schema.Name]string{}
	c.routesAreStale = true
	config.Secrets = nil
	for _, name := range slices.SortedFunc(maps.Keys(used), schema.Name.Compare) {
		secret, refusal := readSecret(name, used[name])
		if refusal != "" {
			c.unusableSecrets[name] = refusal
			secret = &schema.Secret{Meta: schema.Meta{Name: name, Place: used[name][0].place()}}
		}
		config.Secrets = append(config.Secrets, secret)
	}
}

// readSecret reads the Secret that some documents define. If it cannot be used, refusal says why.
func readSecret(name schema.Name, found []*secretDocument) (_ *schema.Secret, refusal string) {
	if len(found) > 1 {
		return nil, fmt.Sprintf("Secret %s is defined at %s and at %s; remove one", name, found[0].place(), found[1].place())
	}

	secret, err := found[0].read()
	if err != nil {
		return nil, fmt.Sprintf("Secret %s at %s: %v", name, found[0].place(), err)
	}

	return secret, ""
}

// recountSecrets corrects the counts and the warning, which take all Secrets for ignored.
func (c *routeChecker) recountSecrets(counts *schema.Counts, total int, unused []*secretDocument, hint string) {
	set := func(byKind map[string]int, n int) {
		if byKind[secretKind] = n; n == 0 {
			delete(byKind, secretKind)
		}
	}

	used := total - len(unused)
	counts.Documents += used - counts.ByKind[secretKind]
	set(counts.ByKind, used)
	set(counts.Ignored, len(unused))

	message := ignoredSecrets.text(total)
	switch i := slices.IndexFunc(c.diagnostics, func(d schema.Diagnostic) bool { return d.Message == message }); {
	case i < 0: // ignoreKinds has silenced it
	case len(unused) == 0:
		c.diagnostics = slices.Delete(c.diagnostics, i, i+1)
	default:
		c.diagnostics[i] = unused[0].ignored
		c.diagnostics[i].Message = ignoredSecrets.text(len(unused)) + hint
	}
}

// WithoutHashes returns the files of a tree for output, with the stand-ins of schema.HideHashes. They give the same routes and users.
func WithoutHashes(files []schema.File) []schema.File {
	files = slices.Clone(files)
	for i, f := range files {
		content := text.Decode(f.Content)
		if hidden := hideHashes(content); !bytes.Equal(hidden, content) {
			files[i].Content = hidden
		}
	}
	return files
}

// hideHashes is schema.HideHashes for the text of a file. It saves the work for most files.
func hideHashes(content []byte) []byte {
	has := func(sign string) bool { return bytes.Contains(content, []byte(sign)) }
	if !has(secretKind) && !has("auth") && !has(":$") && !has("SHA}") {
		return content
	}
	return schema.HideHashes(content)
}

var usersKey = regexp.MustCompile(`auth["']?\s*:`)

// hasInlineUsers reports whether a line has the users of a Secret in flow style. They may have clear passwords by mistake.
func hasInlineUsers(line []byte) bool {
	return bytes.Contains(line, []byte(secretKind)) && usersKey.Match(line)
}
