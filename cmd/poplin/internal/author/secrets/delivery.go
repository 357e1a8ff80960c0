package secrets

import (
	"io/fs"
	"maps"
	"path"
	"slices"

	"github.com/poplin-net/poplin/cmd/internal/compose"
	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/internal/sops"
	"github.com/poplin-net/poplin/cmd/poplin/internal/author/clone"
	"github.com/poplin-net/poplin/schema"
)

// CheckDelivery returns an error for each reason why a container would get encrypted text or a default in place of a password.
// Hosts refuse such a Project.
func CheckDelivery(dir string, projects []*schema.Project, work *clone.WorkTree) (found schema.Diagnostics) {
	for _, p := range projects {
		origins, _ := deploy.Origins(work, p.Path) // compose.CheckProjects reports the error
		d := deliveryOf(p, origins, func(origin string) []byte {
			content, _ := sops.ReadFile(dir, origin) // a link may lead to no file
			return content
		})

		for _, fault := range d.Faults() {
			at := p.Meta.Place
			found = append(found, schema.Diagnostic{
				Severity: schema.Error, File: at.File, Line: at.Line, Column: at.Column, Width: 1,
				Object: "Project " + p.Meta.Name.String(), Message: schema.Printable(fault.What + "; " + fault.Remedy),
			})
		}
	}
	return found
}

// deliveryOf describes a Project as far as git knows it. origins has the paths of its files in the tree, which read takes.
func deliveryOf(p *schema.Project, origins map[string]string, read func(origin string) []byte) sops.Delivery {
	d := sops.Delivery{Path: p.Path, Decrypt: p.Decrypt, Secrets: p.Secrets, Files: slices.Sorted(maps.Keys(origins)), DotEnv: ".env"}
	isCommitted := func(name string) bool { return origins[name] != "" }
	d.Read = func(name string) []byte {
		if !isCommitted(name) {
			return nil
		}
		return read(origins[name])
	}

	files := p.Files
	if len(files) == 0 {
		files = deploy.DefaultFiles(isCommitted)
	}
	if len(files) > 0 {
		d.DotEnv = path.Join(path.Dir(files[0]), ".env")
	}

	// An encrypted env file stands for its plain form, because it has the same names.
	knowsVariables := true
	asOnHosts := func(name string) ([]byte, error) {
		switch {
		case isCommitted(name):
			return d.Read(name), nil
		case p.Decrypt && sops.IsEnvFile(name) && isCommitted(sops.EncryptedName(name)):
			return d.Read(sops.EncryptedName(name)), nil
		case isCommitted(name+".sops") || slices.Contains(p.Secrets.HostFiles, name):
			knowsVariables = false
		}
		return nil, fs.ErrNotExist
	}

	dotEnv, _ := asOnHosts(d.DotEnv) // a project needs none
	d.Inputs = compose.FindCommittedInputs(asOnHosts, files, dotEnv)
	if knowsVariables {
		d.Defaults = d.Inputs.Defaults()
	}
	return d
}
