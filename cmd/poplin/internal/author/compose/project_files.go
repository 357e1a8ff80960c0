package compose

import (
	"errors"
	"fmt"
	"io/fs"
	"path"

	"go.yaml.in/yaml/v4"

	deployer "github.com/poplin-net/poplin/cmd/internal/compose"
	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/internal/sops"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/source"
)

var (
	errMissing  = errors.New("it does not exist")
	errTooLarge = fmt.Errorf("it is larger than %d MiB, so it was not checked; split it, or check it with `docker compose config`",
		source.MaxFile>>20)
)

// read reads the compose files, and checks all but their services.
func (c *projectChecker) read(files []string) {
	c.model = deployer.Read(c.content, files, c.variables)

	for _, f := range c.model.Failures {
		c.reportFailure(f)
	}
	for _, value := range c.model.References {
		c.resolve(refer(value))
	}

	for _, f := range c.model.Files {
		for _, document := range f.Documents {
			c.checkMap(document)
			c.checkMap(document.Field("services"))

			if !f.IsBase {
				c.resolveFiles(document.Field("configs"))
				c.secrets = append(c.secrets, c.resolveFiles(document.Field("secrets"))...)
			}
		}
	}

	for name, definition := range c.model.Services {
		c.services[name] = newService(definition)
	}
}

func (c *projectChecker) checkMap(v deployer.Value) {
	if v.Node.Kind == yaml.SequenceNode || v.Node.ShortTag() == "!!str" {
		c.refuse(c.place(v.File, v.Node), "this must be a map, as in services: {web: {image: nginx}}")
		c.model.IsPartial = true
	}
}

// resolveFiles returns the known paths of configs or secrets.
func (c *projectChecker) resolveFiles(section deployer.Value) (names []string) {
	for _, entry := range section.Fields() {
		if name, ok := c.resolve(refer(entry.Field("file"))); ok {
			names = append(names, name)
		}
	}
	return names
}

func (c *projectChecker) reportFailure(f deployer.Failure) {
	name := path.Join(c.project.Path, f.File)
	at := c.field("spec.files")
	if f.From.Node != nil {
		at = c.place(f.From.File, f.From.Node)
	}

	switch syntax, isSyntax := errors.AsType[*deployer.SyntaxError](f.Err); {
	case isSyntax:
		at = schema.Diagnostic{File: schema.Printable(name), Line: syntax.Line, Column: syntax.Column}
		c.refuse(at, "invalid YAML: %.300s", syntax.Message)
	case errors.Is(f.Err, errTooLarge):
		at.Advisory = true // hosts may well run it
		c.warn(at, "compose file %s: %v", name, f.Err)
	case errors.Is(f.Err, deployer.ErrIncludeCycle), errors.Is(f.Err, deployer.ErrExtendsCycle):
		c.warn(at, "compose file %s: %v, which compose refuses; remove this reference", name, f.Err)
	default:
		c.refuse(at, "compose file %s: %v", name, f.Err)
	}
}

// content returns a compose file as hosts get it.
func (c *projectChecker) content(file string) ([]byte, error) {
	file, err := c.work.Resolve(path.Join(c.project.Path, file))
	if err != nil {
		return nil, err
	}

	switch content, err := readLimited(c.root, file); {
	case errors.Is(err, errMissing), hasOtherCase(c.root, file):
		return nil, errMissing
	case c.work.Omits(file):
		return nil, errors.New(isOmitted)
	default:
		return content, err
	}
}

// readLimited reads a regular file that is not too large to check.
func readLimited(tree fs.FS, name string) ([]byte, error) {
	switch info, err := fs.Stat(tree, name); {
	case errors.Is(err, fs.ErrNotExist):
		return nil, errMissing
	case err != nil:
		return nil, errors.Unwrap(err)
	case !info.Mode().IsRegular():
		return nil, errors.New("it is not a file")
	case info.Size() > source.MaxFile:
		return nil, errTooLarge
	}
	return fs.ReadFile(tree, name)
}

// place returns the place of a finding about a value of a compose file.
func (c *projectChecker) place(file string, n *yaml.Node) schema.Diagnostic {
	return schema.Diagnostic{File: schema.Printable(path.Join(c.project.Path, file)), Line: n.Line, Column: n.Column}
}

// decryptedFiles returns the encrypted files of a Project that decrypts them, by the names that they have on hosts.
func (c *projectChecker) decryptedFiles() map[string]string {
	if !c.project.Decrypt {
		return nil
	}

	found := map[string]string{}
	origins, _ := deploy.Origins(c.work, c.project.Path) // check has reported the error
	for name := range origins {
		if plain := sops.PlainName(name); plain != "" {
			found[plain] = name
		}
	}
	return found
}
