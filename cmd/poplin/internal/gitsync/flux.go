package gitsync

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/syncstate"
)

// fluxSource pulls an OCI artifact of Flux. Artifacts have no order, so any may follow any other.
type fluxSource struct {
	settings Settings
	remote   remote
	log      *slog.Logger
	registry registry
	pulled   *pulledArtifact

	last           *revision
	broken         brokenArtifact
	blind          bool   // the last pull has worked although the registry has told no digest
	reportedScheme string // of the endpoints
}

// brokenArtifact is an artifact that flux has failed to unpack.
type brokenArtifact struct {
	digest   string
	err      error
	failures int
	retry    time.Time
}

// newFluxSource returns a source that keeps its files in the directory of an agent.
func newFluxSource(o Options, r remote, dir string) *fluxSource {
	pulled := openPulled(dir, r.url, o.subdirectory())
	server := registry{remote: r, plainHTTP: pulled.PlainHTTP, allowHTTP: pulled.PlainHTTP && localForFlux.MatchString(r.host)}
	return &fluxSource{settings: o.Settings, remote: r, log: o.Log, registry: server, pulled: pulled}
}

// The lines in which flux prints the digest of an artifact, and the commit from which it was built.
var (
	artifactDigest = regexp.MustCompile(`(?m)^\S+ digest \S+@(sha256:[0-9a-f]{64})$`)
	artifactCommit = regexp.MustCompile(`(?m)^\S+ revision .*(?:sha1:([0-9a-f]{40})|sha256:([0-9a-f]{64}))$`)
)

func (f *fluxSource) fetch(ctx context.Context, from position, patience time.Duration) (*revision, error) {
	if from.requested {
		f.registry.logOut()
		f.broken = brokenArtifact{}
	}
	if from.hinted {
		f.broken.retry = time.Time{}
	}

	err := f.update(ctx, patience)
	f.pulled.PlainHTTP = f.registry.plainHTTP
	_ = f.pulled.save() // the next fetch tries again
	if err != nil {
		return nil, err
	}

	if f.pulled.Files == "" {
		return nil, refuseMissingPath(f.pulled.ID, f.settings)
	}
	if name := strings.Replace(f.pulled.Digest, ":", "-", 1); f.last == nil || f.last.name != name {
		f.last = f.pulled.revision(name)
	}
	return f.last, nil
}

// update pulls the artifact, unless the registry offers the one that is unpacked.
func (f *fluxSource) update(ctx context.Context, patience time.Duration) error {
	offered, err := f.registry.digest(ctx, patience)
	switch {
	case causeOf(err) != "":
		return err
	case err != nil:
		return f.pullBlindly(ctx, patience, err)
	case f.pulled.has(offered):
		return nil
	case offered == f.broken.digest && time.Now().Before(f.broken.retry):
		return f.broken.err
	}

	f.blind = false

	// The tag may move in between, and a cache may still have its former artifact.
	tagged, _, _ := strings.Cut(f.remote.url, "@")
	if err := f.pull(ctx, tagged+"@"+offered, patience); err != nil {
		f.noteFailure(offered, err)
		return err
	}
	f.pulled.Offered = offered
	return nil
}

// pullBlindly pulls without a digest. flux may succeed where the agent has failed, or explain the failure.
func (f *fluxSource) pullBlindly(ctx context.Context, patience time.Duration, why error) error {
	if err := f.pull(ctx, f.remote.url, patience); err != nil {
		if errors.Is(why, errHelperHangs) {
			return errors.Join(why, err) // flux does not say what it has waited for
		}
		return err
	}
	f.pulled.Offered = f.pulled.Digest

	if f.registry.followFlux() {
		_, why = f.registry.digest(ctx, patience)
	}
	if why != nil && !f.blind {
		f.log.Warn("cannot get the digest; each fetch pulls the artifact", "error", cleanText(f.remote, why.Error()))
	}
	f.blind = why != nil
	return nil
}

// networkRetries is how often a pull is repeated without a pause after an error of the network. A cut-off layer gives such errors, too.
const networkRetries = 2

// noteFailure delays the next pull of a digest if the fault seems to be in the artifact. Another digest is pulled at once.
func (f *fluxSource) noteFailure(digest string, err error) {
	kind := causeOf(err)
	if kind != "" && kind != unreachable || exitCode(err) <= 0 {
		return
	}

	if f.broken.digest != digest {
		f.broken = brokenArtifact{digest: digest}
	}
	f.broken.err = err
	f.broken.failures++

	failures := f.broken.failures
	if kind == unreachable {
		failures -= networkRetries
	}
	if failures > 0 {
		f.broken.retry = time.Now().Add(jitter(shortestPause(failures)))
	}
}

func (f *fluxSource) warnings() []syncstate.Warning {
	if f.registry.plainHTTP {
		return []syncstate.Warning{{
			Code:   syncstate.Unencrypted,
			What:   "the registry " + f.registryAddress() + " is reached with plain HTTP; others can read passwords and change documents",
			Remedy: "serve the registry with HTTPS, with a certificate that this host trusts",
		}}
	}

	if f.registry.plainRealm != "" {
		return []syncstate.Warning{{
			Code:   syncstate.Unencrypted,
			What:   "the registry's token server " + f.registry.plainRealm + " is reached with plain HTTP; others can read the password",
			Remedy: "give the registry a token realm with https://, and change the password",
		}}
	}
	return nil
}

// pull has flux unpack the artifact into an empty directory, because flux deletes no files.
func (f *fluxSource) pull(ctx context.Context, url string, patience time.Duration) error {
	private, err := os.MkdirTemp(f.pulled.dir, scratchPattern)
	if err != nil {
		return err
	}
	defer os.RemoveAll(private)

	unpacked := filepath.Join(private, pulledDir)
	if err := os.Mkdir(unpacked, 0o700); err != nil {
		return err
	}
	c := command{args: []string{"flux", "pull", "artifact", url, "--output", unpacked, "--timeout", commandLimit.String()}}
	c.patience = patience

	// The flag --creds would show the password to all users.
	if f.remote.credentials != nil {
		if err := os.WriteFile(filepath.Join(private, "config.json"), f.dockerConfig(), 0o600); err != nil {
			return err
		}
		c.env = []string{"DOCKER_CONFIG=" + private}
	}

	messages, err := c.run(ctx)
	if err != nil {
		return err
	}

	// The digest is the last that flux prints. What precedes it comes from the artifact's annotations.
	digests := artifactDigest.FindAllStringSubmatch(messages, -1)
	if digests == nil {
		return errors.New("flux has printed no digest")
	}
	digest := digests[len(digests)-1][1]

	id := digest
	if match := artifactCommit.FindStringSubmatch(messages); match != nil {
		id = match[1] + match[2]
	}
	return f.pulled.replace(unpacked, digest, id)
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

// registryAddress returns the host:port that flux connects to, unless it uses a proxy.
func (f *fluxSource) registryAddress() string {
	return net.JoinHostPort(f.registryHost(), cmp.Or(f.remote.port, defaultPorts[f.registry.scheme()]))
}

// lastCommit knows none, because an artifact has no commit message.
func (f *fluxSource) lastCommit() syncstate.Commit { return syncstate.Commit{} }

// repair finds nothing to repair, because each fetch checks the unpacked artifact.
func (f *fluxSource) repair(context.Context) bool { return false }

// tidy has nothing to free, because only the newest artifact is unpacked.
func (f *fluxSource) tidy(context.Context) error { return nil }

func (f *fluxSource) fetchedEarlier(context.Context, []string) []*revision {
	former := openPulled(f.pulled.dir, f.pulled.saved.URL, f.pulled.saved.Path) // the settings may have changed since
	if former.tree.scan(true) != nil || former.checksum() != former.Files {
		return nil
	}
	return []*revision{former.revision("")}
}
