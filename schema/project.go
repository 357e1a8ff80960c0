package schema

// Project is a compose project that poplin-deploy runs on some nodes.
type Project struct {
	Meta Meta
	// Path is the project's directory below the root of the tree. It is clean, and has slashes.
	Path string
	// Files are the compose files below Path. If there are none, compose's default names apply.
	Files    []string
	Profiles []string
	// ComposeName is the name that the document gives the project in Docker, or ""; see NameOnHost.
	ComposeName string
	// Pods are the services that join Poplin's network.
	Pods []string
	// Jobs are the services that run to their end, beside those whose completion another service waits for.
	Jobs []string
	// Decrypt says that hosts decrypt the files of sops that have .sops in their names.
	Decrypt bool
	Secrets ProjectSecrets
	// Nodes are the sorted names of the nodes that nodeName or nodeSelector choose.
	Nodes []string
}

// The annotations of a Project about its passwords. Each is a list, separated by commas.
const (
	PublicAnnotation        = "secrets.poplin/public"
	HostFilesAnnotation     = "secrets.poplin/host-files"
	KeepEncryptedAnnotation = "secrets.poplin/keep-encrypted"
)

// ProjectSecrets is what a Project says about its passwords. It decides whether the project is refused, and changes no container.
// Its paths are clean, and relative to the Project's Path.
type ProjectSecrets struct {
	// Public are the variables whose values are no secret.
	Public []string `json:"public,omitempty"`
	// HostFiles are the files that are kept out of git, and that each host must have.
	HostFiles []string `json:"hostFiles,omitempty"`
	// KeepEncrypted are the files that may reach containers encrypted.
	KeepEncrypted []string `json:"keepEncrypted,omitempty"`
	// DecryptsNothing says that the document has `decrypt: false`, and does not merely lack the field.
	DecryptsNothing bool `json:"decryptsNothing,omitempty"`
}

// NameOnHost returns the name of the project in Docker, and of its directory. Its data belongs to this name.
// The names of documents have no underscore, so the defaults of two Projects differ.
func (p *Project) NameOnHost() string {
	switch {
	case p.ComposeName != "":
		return p.ComposeName
	case p.Meta.Namespace == "default":
		return p.Meta.Name.Name
	}
	return p.Meta.Namespace + "_" + p.Meta.Name.Name
}
