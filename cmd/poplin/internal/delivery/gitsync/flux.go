package gitsync

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/internal/delivery/syncstate"
)

const (
	// pulledDir has the artifact that flux has unpacked last.
	pulledDir = "pulled"
	// revisionFile tells the daemon the commit of an artifact; see package source.
	revisionFile = ".revision"
)

// fluxSource pulls an OCI artifact of Flux. Artifacts have no order, so any may follow any other.
type fluxSource struct {
	settings Settings
	remote   remote
	dir      string // for the unpacked artifact

	last *revision
}

// The lines in which flux prints the digest of an artifact, and the commit from which it was built.
var (
	artifactDigest = regexp.MustCompile(`(?m)^\S+ digest \S+@sha256:([0-9a-f]{64})$`)
	artifactCommit = regexp.MustCompile(`(?m)^\S+ revision .*(?:sha1:([0-9a-f]{40})|sha256:([0-9a-f]{64}))$`)
)

func (f *fluxSource) fetch(ctx context.Context, _ position, patience time.Duration) (*revision, error) {
	messages, err := f.pull(ctx, patience)
	if err != nil {
		return nil, err
	}

	// The digest is the last that flux prints. What precedes it comes from the artifact's annotations.
	digests := artifactDigest.FindAllStringSubmatch(messages, -1)
	if digests == nil {
		return nil, errors.New("flux has printed no digest")
	}
	digest := digests[len(digests)-1][1]

	r := &revision{id: "sha256:" + digest, name: "sha256-" + digest, files: make(map[string]blob), sha256: true}
	if match := artifactCommit.FindStringSubmatch(messages); match != nil {
		r.id = match[1] + match[2]
	}

	pulled := &checkout{dir: filepath.Join(f.dir, f.settings.subdirectory())}
	if err := f.nameRevision(r); err != nil {
		return nil, err
	}
	if f.last != nil && f.last.name == r.name {
		return f.last, nil
	}

	if err := pulled.scan(r.sha256); err != nil {
		return nil, err
	}
	for name, file := range pulled.files {
		r.files[name] = file.blob
	}

	r.read = func(_ context.Context, files []string, write writeFunc) error {
		for _, file := range files {
			if err := pulled.read(file, r.files[file].isLink, func(content io.Reader) error { return write(file, content) }); err != nil {
				return err
			}
		}
		return nil
	}
	f.last = r
	return r, nil
}

// pull unpacks the artifact into an empty directory, because flux deletes no files. It returns the messages of flux.
func (f *fluxSource) pull(ctx context.Context, patience time.Duration) (string, error) {
	if err := os.RemoveAll(f.dir); err != nil {
		return "", err
	}
	if err := os.Mkdir(f.dir, 0o700); err != nil {
		return "", err
	}

	c := command{args: []string{"flux", "pull", "artifact", f.remote.url, "--output", f.dir, "--timeout", commandLimit.String()}}
	c.patience = patience
	if f.remote.credentials == nil {
		return c.run(ctx)
	}

	// The flag --creds would show the password to all users.
	private, err := os.MkdirTemp(filepath.Dir(f.dir), scratchPattern)
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(private)

	if err := os.WriteFile(filepath.Join(private, "config.json"), f.dockerConfig(), 0o600); err != nil {
		return "", err
	}
	c.env = []string{"DOCKER_CONFIG=" + private}
	return c.run(ctx)
}

// dockerConfig returns the credentials in the format of ~/.docker/config.json.
func (f *fluxSource) dockerConfig() []byte {
	type login struct {
		Auth string `json:"auth"`
	}

	registry := f.remote.host
	if f.remote.port != "" {
		registry = net.JoinHostPort(f.remote.host, f.remote.port)
	} else if f.registryHost() == dockerHub {
		registry = "https://" + dockerHub + "/v1/"
	}

	content, _ := json.Marshal(map[string]map[string]login{"auths": {registry: {f.remote.basicAuth()}}}) // cannot fail
	return content
}

const dockerHub = "index.docker.io"

// registryHost returns the host that flux connects to.
func (f *fluxSource) registryHost() string {
	if f.remote.host == "docker.io" {
		return dockerHub
	}
	return f.remote.host
}

// nameRevision writes the ID of a revision beside its documents.
func (f *fluxSource) nameRevision(r *revision) error {
	root, err := os.OpenRoot(f.dir)
	if err != nil {
		return err
	}
	defer root.Close()

	if info, err := root.Lstat(f.settings.subdirectory()); err != nil || !info.IsDir() {
		return refuseMissingPath(r.id, f.settings)
	}

	file := filepath.Join(f.settings.subdirectory(), revisionFile)
	if err := root.RemoveAll(file); err != nil {
		return err
	}
	return root.WriteFile(file, []byte(r.id+"\n"), 0o644)
}

// lastCommit knows none, because an artifact has no commit message.
func (f *fluxSource) lastCommit() syncstate.Commit { return syncstate.Commit{} }

// repair finds nothing to repair, because each pull starts from nothing.
func (f *fluxSource) repair(context.Context) bool { return false }

// tidy removes the unpacked artifact.
func (f *fluxSource) tidy(context.Context) error { return os.RemoveAll(f.dir) }
