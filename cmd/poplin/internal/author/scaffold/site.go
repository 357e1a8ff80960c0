package scaffold

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/net/idna"

	"github.com/poplin-net/poplin/cmd/poplin/api"
	"github.com/poplin-net/poplin/cmd/poplin/internal/author/clone"
	"github.com/poplin-net/poplin/cmd/poplin/internal/author/compose"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
	"github.com/poplin-net/poplin/schema/parser"
	"github.com/poplin-net/poplin/schema/source"
	"github.com/poplin-net/poplin/schema/text"
)

// Site is a web site that a service of a compose project serves. Host is required. Without Compose, the site must exist
// and have a password, and only gets the Users.
type Site struct {
	Host string
	// Compose is a compose file or its directory, anywhere on this machine.
	Compose string

	Project, Node, Service string
	Port                   uint16
	// Publish has the ports of the host that stay open to everybody, and the services that may use the host's network.
	Publish []string
	// SharedNetworks has the external networks of Docker that the project may join, although its policy does not hold there.
	SharedNetworks []string

	// Login is the destination of ssh for some node, or "". Sudo says that it is not root. Both are only for advice.
	Login string
	Sudo  bool

	// Users may enter, beside those that the site has. Passwords returns theirs, in the same order.
	Users     []string
	Passwords func(users []string) ([]string, error)

	// Encrypt is called last with secrets.Update.New. If it is nil, the passwords of the project stay out of git.
	Encrypt func(files map[string]string) error
}

// siteWriter collects the files of a Site.
type siteWriter struct {
	Site
	Change

	config *schema.Config
	class  string

	project schema.Project
	former  *schema.Project // nil if the project is new
	outline compose.Outline
	dotEnv  []byte // of the user's directory
	// rewritten has the compose files from which passwords were taken, by their paths in the user's directory.
	rewritten map[string][]byte
	// dotEnvFile is the .env that has got these passwords, or "".
	dotEnvFile string
	// mounted are the files with passwords that containers mount.
	mounted []string
	// ignored are the new paths for .gitignore, and hostFiles those that the user must copy to the host.
	ignored, hostFiles []string
	// opened has the entries that Publish names, by service.
	opened map[string][]compose.Port
	// missing is what the user must add or choose. It is reported together.
	missing []error
	// toEncrypt is the argument of Encrypt.
	toEncrypt map[string]string

	secret *schema.Secret // as it is after the change; nil without Users
}

// Add writes the documents of a site into a directory, and says what it has done.
func (s Site) Add(ctx context.Context, dir string, out io.Writer) error {
	w := &siteWriter{Site: s, Change: Change{Dir: dir}, toEncrypt: map[string]string{}}
	if err := w.checkNames(); err != nil {
		return err
	}
	if w.Encrypt != nil && w.Compose == "" {
		return errors.New("--compose is required with --encrypt")
	}
	if w.Compose == "" {
		return w.addUsers(ctx, out)
	}

	steps := []func() error{
		w.readCluster, func() error { return w.readInputs(ctx) },
		w.checkOtherNames, func() error { return w.addIgnoredFiles(ctx) },
		func() error { return w.closePorts(ctx) }, w.openFirewall, w.addProject, w.addPolicy, w.addRoute,
	}
	for _, step := range steps {
		if err := step(); err != nil {
			return err
		}
	}

	if err := w.Write(ctx, out, func() error { return w.check(ctx) }); err != nil || w.Encrypt == nil {
		return err
	}
	return w.Encrypt(w.toEncrypt)
}

// readInputs reads the project, and reports all that is missing in it, in the cluster and in the flags.
func (w *siteWriter) readInputs(ctx context.Context) error {
	err := w.readProject(ctx)
	if err == nil {
		err = errors.Join(w.chooseService(), w.checkHostNetwork())
	}
	return errors.Join(append(w.missing, err)...)
}

// addIgnoredFiles has hosts wait for the mounted files that git ignores.
func (w *siteWriter) addIgnoredFiles(ctx context.Context) error {
	dir, err := filepath.Abs(w.Dir)
	if err != nil {
		return err
	}

	for _, name := range lists.Without(compose.IgnoredFiles(ctx, dir, &w.project), slices.Concat(w.mounted, w.hostFiles)) {
		w.hostFiles = append(w.hostFiles, name)
		w.noteCopy(name, filepath.Join(w.Dir, w.project.Path, name))
	}
	return nil
}

// need records something that is missing.
func (w *siteWriter) need(format string, args ...any) {
	w.missing = append(w.missing, fmt.Errorf(format, args...))
}

var userName = text.Pattern(`^\w[\w.@+-]*$`)

func (w *siteWriter) checkNames() error {
	host, err := idna.Lookup.ToASCII(strings.TrimSuffix(w.Host, "."))
	if _, addressErr := netip.ParseAddr(host); err != nil || addressErr == nil || !strings.Contains(strings.Trim(host, "."), ".") {
		return fmt.Errorf("%q is not a DNS name such as shop.example.com", w.Host)
	}
	w.Host = host

	for _, user := range w.Users {
		if !userName().MatchString(user) {
			return fmt.Errorf("--user %q: letters, digits and . _ @ + - are allowed; repeat the flag for several users", user)
		}
	}
	return nil
}

// ReadDocuments returns the documents of a directory. It leaves out compose files and the like, which .poplinignore may still lack.
func ReadDocuments(dir string) ([]schema.File, *schema.Config, error) {
	tree, err := clone.Read(context.Background(), dir)
	if err != nil && !errors.Is(err, source.ErrEmpty) {
		return nil, nil, err
	}

	files := slices.DeleteFunc(tree.Files, func(f schema.File) bool { return !compose.IsDocument(f) })
	if len(files) == 0 {
		return nil, nil, fmt.Errorf("%s %w", dir, ErrNoDocuments)
	}

	config, diagnostics := parser.New().Parse(files)
	if config == nil {
		return nil, nil, &api.InvalidError{Diagnostics: diagnostics}
	}
	return files, config, nil
}

// ErrNoDocuments is the error of ReadDocuments for a directory without any.
var ErrNoDocuments = errors.New("has no documents; use the directory of your cluster, or start one with `poplin init`")

func (w *siteWriter) readCluster() (err error) {
	if _, w.config, err = ReadDocuments(w.Dir); err != nil {
		return err
	}

	cluster := w.config.Cluster
	if !slices.Contains(cluster.RuntimePods, "docker") {
		w.need("%s: the Cluster does not allow Docker's containers; add `runtimePods: [docker]` to its spec", cluster.Place)
	}

	for _, class := range cluster.Ingress.Classes {
		if class.Default || len(cluster.Ingress.Classes) == 1 {
			w.class = class.Name
		}
	}
	if w.class == "" {
		w.need("%s: the Cluster has no default ingress class; add this to its spec, which accepts the terms of Let's Encrypt:\n"+
			`  ingress: {classes: [{name: poplin, default: true}], acme: {server: %q}}`, cluster.Place, LetsEncrypt)
	}
	if len(w.proxyNodes()) == 0 {
		w.need("no node runs a proxy; give the Nodes that take visitors `labels: {ingress: public}`, and save this as proxy.yaml:\n%s",
			strings.TrimSpace(ProxyDocument(cmp.Or(w.class, "poplin"))))
	}
	if len(w.missing) > 0 && len(w.config.Projects) == 0 {
		w.need("%s", needsDeployer)
	}

	for _, r := range w.config.Routes {
		if r.Host == w.Host && r.Place.File != w.siteFile() {
			return fmt.Errorf("%s is already served by the %s at %s", w.Host, r.Kind, r.Place)
		}
	}
	return nil
}

const needsDeployer = "The host must follow a git repository with signed commits, and run the deployer: `poplin sync setup --deploy`"

func (w *siteWriter) siteFile() string { return path.Join("sites", w.Host+".yaml") }

// proxyNodes returns the nodes that take the visitors of the site.
func (w *siteWriter) proxyNodes() (nodes []string) {
	for _, p := range w.config.Pods {
		if class := w.config.Cluster.Ingress.ClassOf(p); class != nil && class.Name == w.class {
			nodes = append(nodes, p.NodeName)
		}
	}
	return nodes
}

// checkOtherNames keeps a second name from opening a restricted site.
func (w *siteWriter) checkOtherNames() error {
	isSame := map[string]bool{} // by Route.Application
	for _, s := range w.config.Services {
		if s.Selector["com.docker.compose.project"] == w.project.NameOnHost() && s.Selector["com.docker.compose.service"] == w.Service {
			isSame[fmt.Sprintf("%s:%d", s.Meta.Name, w.Port)] = true
		}
	}

	for _, r := range w.config.Routes {
		switch isRestricted := r.Options.HasLogin() || len(r.Allow) > 0; {
		case !isSame[r.Application] || r.Host == w.Host:
		case isRestricted && len(w.Users) == 0:
			return fmt.Errorf("%s restricts who reaches %s, and this name would admit everybody; add --user", r.Host, w.Service)
		case isRestricted || len(w.Users) == 0:
		case r.IsOpenOnPurpose(r.Root()):
			w.note("Warning: %s still leads everybody to %s; see %s", r.Host, w.Service, r.Place)
		default:
			w.note("Warning: %s will answer 403, because it leads to %s without the password; add --user for that name too, or %s",
				r.Host, w.Service, r.HowToOpen(r.Root()))
		}
	}
	return nil
}

// addRoute adds the Service, the Ingress and its Secret.
func (w *siteWriter) addRoute() error {
	name := schema.Name{Namespace: w.project.Meta.Name.Namespace, Name: labelOf(w.Host)}
	if slices.ContainsFunc(w.config.Services, func(s *schema.Service) bool { return s.Meta.Name == name && s.Place.File != w.siteFile() }) {
		name.Name = withDigest(name.Name, w.Host) // a.b.example.com and a-b.example.com have one label
	}

	if err := w.addSiteFile(name); err != nil {
		return err
	}

	visitors := "everybody"
	if w.secret != nil {
		visitors = w.describeUsers()
	}

	w.note("https://%s/ will lead %s to port %d of %s on %s.", w.Host, visitors, w.Port, w.Service, strings.Join(w.project.Nodes, ", "))
	w.instruct("Point %s to %s in DNS. Then commit and push.", w.Host, strings.Join(w.proxyNodes(), ", "))
	if len(w.config.Projects) == 0 {
		w.instruct("%s", needsDeployer)
	}
	return nil
}

// addSiteFile writes the file of the site. An existing one can only gain a password or users.
func (w *siteWriter) addSiteFile(name schema.Name) error {
	documents := func(annotations string) string {
		return fmt.Sprintf(siteDocuments, name.Name, name.Namespace, w.project.NameOnHost(), w.Service, w.Port,
			annotations, w.class, w.Host)
	}

	open := []byte(documents(""))
	if len(w.Users) == 0 {
		return w.Create(schema.File{Path: w.siteFile(), Content: open})
	}

	restricted := documents(fmt.Sprintf(passwordAnnotations, name.Name))
	if secret := w.config.Secret(name); secret != nil && secret.Meta.Place.File == w.siteFile() {
		if former, _ := w.read(w.siteFile()); !strings.HasPrefix(string(former), restricted) { // readCluster has read it
			return fmt.Errorf("%s exists with other content; to add a user, give only --user. Otherwise edit it, or delete it and "+
				"repeat the command", filepath.Join(w.Dir, w.siteFile()))
		}
		return w.extendSecret(secret)
	}

	lines, err := w.hashPasswords(&schema.Secret{Meta: schema.Meta{Name: name}})
	if err != nil {
		return err
	}

	secret := fmt.Sprintf(passwordDocument, name.Name, name.Namespace, strings.Join(lines, "\n    "))
	return w.replace(w.siteFile(), open, []byte(restricted+secret))
}

var notInLabel = text.Pattern(`[^a-z0-9-]`)

// labelOf turns a text into a name that every kind of document may have (RFC 1035).
func labelOf(text string) string {
	const maxLabel = 63

	label := strings.Trim(notInLabel().ReplaceAllString(strings.ToLower(text), "-"), "-")
	if label == "" || label[0] <= '9' {
		label = strings.TrimSuffix("site-"+label, "-")
	}
	if len(label) > maxLabel {
		label = withDigest(label, text)
	}
	return label
}

func withDigest(label, text string) string {
	return fmt.Sprintf("%.54s-%.4x", label, sha256.Sum256([]byte(text)))
}

// check reads the written files as `poplin validate` does.
func (w *siteWriter) check(ctx context.Context) error {
	_, config, err := ReadDocuments(w.Dir)
	if err != nil {
		return err
	}

	i := slices.IndexFunc(config.Projects, func(p *schema.Project) bool { return p.Meta.Name == w.project.Meta.Name })
	if i < 0 || !slices.ContainsFunc(config.Routes, func(r *schema.Route) bool { return r.Host == w.Host }) {
		return errors.New("nodes would ignore the new documents in sites and projects; see .poplinignore, and ignoreKinds in the Cluster")
	}

	if err := w.checkUsers(); err != nil {
		return err
	}

	tree, err := clone.Read(ctx, w.Dir)
	if err != nil {
		return err
	}

	// Hosts will get these files, although their encrypted forms may not exist yet.
	config.Projects[i].Secrets.HostFiles = append(config.Projects[i].Secrets.HostFiles, w.mounted...)

	found := compose.CheckProjects(ctx, tree, config.Projects[i:i+1], clone.OpenWorkTree(ctx, tree.Resolved))
	if found.Errors() > 0 {
		return &api.InvalidError{Diagnostics: found}
	}
	for _, d := range found {
		w.note("Warning: %s:%d: %s", filepath.Join(w.Dir, d.File), d.Line, d.Message)
	}

	_, diagnostics := parser.New().Parse(tree.Files)
	if i := slices.IndexFunc(diagnostics, func(d schema.Diagnostic) bool { return d.Severity == schema.Error }); i >= 0 {
		w.note("Warning: nodes would reject %s as a document. Add a site for it too, or list it in .poplinignore", diagnostics[i].File)
	}
	return nil
}
