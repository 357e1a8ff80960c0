package gitsync

import (
	"cmp"
	"context"
	"errors"
	"io"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/syncstate"
)

// fluxSource pulls an OCI artifact of Flux. Without signatures, any artifact may follow any other.
type fluxSource struct {
	settings Settings
	registry registry
	pulled   *pulledArtifact

	offer          offer
	last           *revision
	reportedScheme string // of the endpoints
}

// offer is what the agent has learned about the digest that the tag has now. Registries limit pulls, so it reads nothing twice.
type offer struct {
	digest     string
	artifact   *artifact // nil until its manifest is read
	signatures signatureCheck
	failure    pullFailure
}

// pullFailure is the last failure to read an artifact.
type pullFailure struct {
	err   error
	count int
	retry time.Time // before which the artifact is not read again
}

// newFluxSource returns a source that keeps its files in the directory of an agent. The settings must have passed Check.
func newFluxSource(s Settings, r remote, dir string) *fluxSource {
	pulled := openPulled(dir, r.url, s.subdirectory())
	if !s.NoSignatures {
		pulled.Offered = "" // no signature covers the record, so the agent vouches only for files that it has unpacked itself
	}

	server := registry{remote: r, allowHTTP: s.PlainHTTP, plainHTTP: pulled.PlainHTTP}
	server.reference, _ = parseReference(r, s.PlainHTTP) // Check has parsed it
	return &fluxSource{settings: s, registry: server, pulled: pulled}
}

func (f *fluxSource) fetch(ctx context.Context, from position, patience time.Duration) (*revision, error) {
	f.registry.patience = patience
	if from.requested {
		f.registry.logOut()
		f.offer.failure = pullFailure{}
	}
	if from.hinted {
		f.offer.failure.retry = time.Time{}
	}

	err := f.update(ctx, from)
	f.pulled.PlainHTTP = f.registry.plainHTTP
	_ = f.pulled.save() // the next fetch tries again
	if err != nil {
		return nil, err
	}
	if f.pulled.Files == "" {
		return nil, refuseMissingPath(f.pulled.ID, f.settings)
	}

	var created time.Time
	if !f.settings.NoSignatures {
		created = f.offer.artifact.created
	}
	if name := checkoutName(f.pulled.Digest, created); f.last == nil || f.last.name != name {
		f.last = f.pulled.revision(name)
		f.last.signed = !f.settings.NoSignatures
	}
	return f.last, nil
}

// update checks the artifact that the registry offers, and pulls it unless it is unpacked already.
// All requests after the first name a digest, so it does no harm if the tag moves meanwhile.
func (f *fluxSource) update(ctx context.Context, from position) error {
	digest, err := f.registry.resolve(ctx, f.registry.reference.Identifier())
	if err != nil {
		return err
	}
	if pinned := f.registry.reference.Identifier(); manifestDigest().MatchString(pinned) {
		digest = pinned
	}
	if digest != f.offer.digest {
		f.offer = offer{digest: digest}
	}

	if f.settings.NoSignatures && f.pulled.has(digest) {
		return nil
	}
	if failure := f.offer.failure; time.Now().Before(failure.retry) {
		return failure.err
	}

	if f.offer.artifact == nil {
		if f.offer.artifact, err = f.registry.readArtifact(ctx, digest); err != nil {
			return f.offer.failure.record(ctx, err)
		}
	}
	if !f.settings.NoSignatures {
		if err := f.checkSignature(ctx, f.offer.artifact); err != nil {
			return err
		}
		if err := checkOrder(f.offer.artifact, from); err != nil {
			return err
		}
	}

	if f.pulled.has(digest) {
		return nil
	}
	if err := f.pull(ctx, f.offer.artifact); err != nil {
		return f.offer.failure.record(ctx, err)
	}
	f.pulled.Offered = digest
	return nil
}

// networkRetries is how often a pull is repeated without a pause after an error of the network. A cut-off layer gives such errors, too.
const networkRetries = 2

// record delays the next pull if the fault seems to be in the artifact. It returns err.
func (p *pullFailure) record(ctx context.Context, err error) error {
	kind := causeOf(err)
	if kind != "" && kind != unreachable || ctx.Err() != nil {
		return err
	}
	p.err = err
	p.count++

	count := p.count
	if kind == unreachable {
		count -= networkRetries
	}
	if count > 0 {
		p.retry = time.Now().Add(jitter(shortestPause(count)))
	}
	return err
}

// pull downloads the layer of an artifact, and unpacks it only after it has compared its digest.
func (f *fluxSource) pull(ctx context.Context, a *artifact) error {
	if a.layer.Size > maxArtifactSize {
		return refuse(a.id, errTooLarge.Error(), pushAgain)
	}

	scratch, err := os.MkdirTemp(f.pulled.dir, scratchPattern)
	if err != nil {
		return err
	}
	defer os.RemoveAll(scratch)

	layer, err := os.Create(filepath.Join(scratch, "layer"))
	if err != nil {
		return err
	}
	defer layer.Close()
	if err := f.registry.download(ctx, "blobs", a.layer.Digest, a.layer.Size, layer); err != nil {
		return err
	}

	unpacked := filepath.Join(scratch, pulledDir)
	err = unpack(ctx, io.NewSectionReader(layer, 0, a.layer.Size), f.pulled.Path, unpacked)
	if _, isLocal := errors.AsType[*fs.PathError](err); isLocal || ctx.Err() != nil {
		return cmp.Or(context.Cause(ctx), err)
	} else if err != nil {
		return refuse(a.id, err.Error(), pushAgain)
	}
	return f.pulled.replace(unpacked, a.digest, a.id)
}

func (f *fluxSource) warnings() []syncstate.Warning {
	if f.registry.scheme() == "http" {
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

// registryAddress returns the host:port that the agent connects to, unless it uses a proxy.
func (f *fluxSource) registryAddress() string {
	host := f.registry.remote.host
	if host == "docker.io" {
		host = "index.docker.io"
	}
	return net.JoinHostPort(host, cmp.Or(f.registry.remote.port, defaultPorts[f.registry.scheme()]))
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
