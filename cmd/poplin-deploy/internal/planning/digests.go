package planning

import (
	"cmp"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/poplin-net/poplin/cmd/internal/compose"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/files"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/images"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/state"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/version"
	"github.com/poplin-net/poplin/schema/lists"
)

// A digest names a version of a service, a network or a volume. It covers the text that compose prints, and that text differs
// between versions of compose. So a definition keeps its first digest for as long as it means the same. The known differences
// are left out of compose.Config.Meaning. For all others, today's compose prints the last preparation again.

// formula computes a digest from the texts that a printer returns.
type formula func(version.Printer) string

// identify returns the digest of a definition: the one that the host knows it by, or else a new one.
func (p Planner) identify(sum formula, otherCandidates ...string) string {
	known := p.Past.KnownDigests(p.own())
	isKnown := func(d string) bool { return d != "" && slices.Contains(known, d) }
	found := lists.Filter(append(p.candidates(sum), otherCandidates...), isKnown)
	d := cmp.Or(cmp.Or(found...), sum(p.Version.Config.Text))

	p.Past.History.Digests[sum(p.Version.Config.Meaning)] = d
	return d
}

// candidates returns the digests that a definition may have got earlier.
func (p Planner) candidates(sum formula) []string {
	return []string{
		p.Past.History.Digests[sum(p.Version.Config.Meaning)],
		p.Past.History.Digests[sum(func(keys ...string) string { return p.oldest(keys).Meaning(keys...) })],

		// Release 0.4.0 has kept no history.
		sum(func(keys ...string) string { return p.oldest(keys).Text(keys...) }),
		sum(p.Version.Config.Text),
		sum(p.Version.Config.TextOfV2),
	}
}

// oldest returns the configuration of the last preparation if a part has not changed since, and else the new one.
func (p Planner) oldest(keys []string) *compose.Config {
	for _, c := range []*compose.Config{p.Former.Config, p.Former.Reprinted} {
		if c != nil && c.Meaning(keys...) == p.Version.Config.Meaning(keys...) {
			return p.Former.Config
		}
	}
	return p.Version.Config
}

// Resources returns the networks and volumes of the version with their digests.
func (p Planner) Resources() (out []version.Resource) {
	add := func(kind string, wanted map[string]compose.Resource, existing []docker.Resource) {
		for _, key := range slices.Sorted(maps.Keys(wanted)) {
			r := wanted[key]
			definition := p.identify(func(text version.Printer) string { return state.Digest(text(kind+"s", key)) })
			out = append(out, version.Resource{
				Kind: kind, Name: r.Name, Definition: definition,
				External: r.External, Exists: docker.HasResource(existing, r.Name), Pools: r.IPAM.Config,
			})
		}
	}
	add("network", p.Version.Config.Networks, p.Docker.Networks)
	add("volume", p.Version.Config.Volumes, p.Docker.Volumes)

	for _, s := range p.Version.Services() {
		if mode := s.NetworkMode; mode != "" && mode != "default" && !strings.Contains(mode, ":") {
			exists := docker.HasResource(p.Docker.Networks, mode)
			out = append(out, version.Resource{Kind: "network", Name: mode, External: true, Exists: exists})
		}
	}
	return out
}

// identifyService returns the Service.Digest, and fixes the service's images. earlier has the digests of its dependencies.
func (p Planner) identifyService(s state.Service, own images.Image, extras []images.Image, earlier map[string]string, pull bool) string {
	sum := func(text version.Printer) string { return p.serviceDigest(s, earlier, text, p.valueOf) }

	// The digests of release 0.4.0 lack the images of hooks and mounts.
	var older []string
	if len(extras) > 0 && !pull && !slices.ContainsFunc(extras, func(i images.Image) bool { return i.IsNewBuild }) {
		taken := slices.Collect(maps.Values(p.Past.History.Digests))
		older = lists.Filter(p.candidates(sum), func(d string) bool { return !slices.Contains(taken, d) })
	}

	for index, i := range extras {
		p.Version.Config.SetExtraImage(s.Name, index, images.Tag(p.Version.Name, p.Past.History.Original(i.Reference, i.ID)))
	}

	var d string
	if p.Past.State.Salt == "" {
		d = p.identify(sum, older...)
	} else {
		// A service keeps the digest that it had before the project decrypted files.
		d = p.identify(p.saltedFormula(s, earlier), append(older, p.candidates(sum)...)...)
	}

	p.Version.Config.Set(s.Name, own.ID, "image")
	for index, i := range extras {
		p.Version.Config.SetExtraImage(s.Name, index, images.Tag(p.Version.Name, i.ID))
	}
	return d
}

// serviceDigest is the formula of a service.
func (p Planner) serviceDigest(
	service state.Service, earlier map[string]string, text version.Printer, valueOf func(compose.File) string,
) string {
	s := p.Version.Config.Services[service.Name]
	parts := []string{text("services", service.Name), strconv.FormatBool(service.Pod)}

	for _, key := range slices.Sorted(maps.Keys(s.Networks)) {
		parts = append(parts, p.Version.Config.Networks[key].Name)
	}
	for _, m := range s.Volumes {
		parts = append(parts, p.Version.Config.Volumes[m.Source].Name)
	}
	for _, path := range p.Version.MountedPaths(s) {
		parts = append(parts, p.Version.ContentIn(p.Version.Target.Files, path))
	}

	for _, secret := range s.Secrets {
		parts = append(parts, text("secrets", secret.Source), valueOf(p.Version.Config.Secrets[secret.Source]))
	}
	for _, config := range s.Configs {
		parts = append(parts, text("configs", config.Source), valueOf(p.Version.Config.Configs[config.Source]))
	}

	if service.Kind != state.Server {
		storage, _ := p.Version.ResultsOf(service.Name)
		parts = append(parts, storage...)
	}

	for _, name := range slices.Sorted(maps.Keys(s.DependsOn)) {
		// A new container can have another address, and servers such as nginx look names up only when they start.
		hasAddress := !p.Version.IsJob(name) && len(p.Version.Config.Services[name].Networks) > 0
		knowsAddress := (service.Kind == state.Server || service.Pod) && hasAddress
		follows := knowsAddress || s.DependsOn[name].Restart || name == service.NetworkOf || len(s.VolumesFrom) > 0

		if service.Kind != state.Job && follows {
			parts = append(parts, earlier[name])
		}
	}
	return state.Digest(parts)
}

// saltedFormula is that of a service once the project has decrypted files.
func (p Planner) saltedFormula(s state.Service, earlier map[string]string) formula {
	return func(text version.Printer) string {
		return state.Digest(p.Past.State.Salt + p.serviceDigest(s, earlier, text, p.exactValueOf))
	}
}

// valueOf returns a digest of what the host contributes to a secret or a config.
func (p Planner) valueOf(f compose.File) string {
	var content []byte

	switch name, isInside := files.Below(p.Version.Home, f.File); {
	case f.Environment != "":
		content = p.Version.DotEnv()
	case !isInside:
		content, _ = os.ReadFile(f.File)
	case !p.Version.IsCommitted(name):
		content, _ = p.Version.Dir().ReadFile(name)
	}
	return state.Digest(content)
}

// exactValueOf is like valueOf, but leaves out the other variables of .env. Release 0.4.0 has stored digests with them.
func (p Planner) exactValueOf(f compose.File) string {
	if value, isWhole := p.Version.Inputs.Value(f.Environment); isWhole {
		return state.Digest(value)
	}
	return p.valueOf(f)
}
