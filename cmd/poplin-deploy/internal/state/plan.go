package state

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/poplin-net/poplin/cmd/internal/compose"
	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/internal/sops"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/docker"
	"github.com/poplin-net/poplin/cmd/poplin-deploy/internal/files"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// Target is what a commit wants of a project.
type Target struct {
	Project deploy.Project `json:"project"`
	Files   files.List     `json:"files"`
	// Encrypted has the files of the commit in whose place a preparation has put decrypted ones into Files.
	Encrypted files.List `json:"encrypted,omitempty"`
	// Network and DNS are those of the deploy.Feed. DNS is set only for a project with pods.
	Network string       `json:"network,omitempty"`
	DNS     []netip.Addr `json:"dns,omitempty"`
	// Secrets is neither saved nor in the digest. Only Prepare and Begin use it.
	Secrets schema.ProjectSecrets `json:"-"`
}

// Digest returns the deploy.Status.Digest. Other hosts see it, so it covers no decrypted file.
func (t *Target) Digest() string { return Digest(t.AsCommitted()) }

// AsCommitted returns a target as it was before the decryption.
func (t *Target) AsCommitted() *Target {
	if len(t.Encrypted) == 0 {
		return t
	}

	out := *t
	out.Files = maps.Clone(t.Files)
	out.Encrypted = nil
	for name, entry := range t.Encrypted {
		delete(out.Files, sops.PlainName(name))
		out.Files[name] = entry
	}
	return &out
}

// Request is what a person has asked for.
type Request struct {
	Pull  bool `json:"pull,omitempty"`  // take the newest image of each reference
	Adopt bool `json:"adopt,omitempty"` // take over containers that run from another directory
	Keep  bool `json:"keep,omitempty"`  // keep the files that the host has changed and git has deleted
	Env   bool `json:"env,omitempty"`   // take the changes of a .env that a container can write

	// Restart replaces the containers of Service, or of all servers if that is "".
	Restart bool   `json:"restart,omitempty"`
	Service string `json:"service,omitempty"`

	// Empty starts services without the data that they had. Resume starts the source of a move, whatever other hosts have.
	Empty  bool `json:"empty,omitempty"`
	Resume bool `json:"resume,omitempty"`
}

// Plan is all that a turn needs beside the resolved compose file. It has no passwords.
type Plan struct {
	Target *Target `json:"target"`
	// Base is the directory of the first compose file, in the project.
	Base string `json:"base"`
	// Services are in the order of their dependencies.
	Services []Service `json:"services"`
	// Images has the ID of each reference and build.
	Images map[string]string `json:"images"`
	// Definitions has a digest of each network and volume that the project creates.
	Definitions map[string]string `json:"definitions,omitempty"`
	// StaleNetworks has the IDs of the networks that are in the way of new or changed ones.
	StaleNetworks []string `json:"staleNetworks,omitempty"`
	// Exposed has the IDs of the running containers that see the update of the files.
	Exposed []string `json:"exposed,omitempty"`
	// Stale has the IDs of those that are replaced whatever their digest: the exposed ones, and the dependents of replaced ones.
	Stale []string `json:"stale,omitempty"`
	// Shared has the decrypted files that containers of any user can read.
	Shared []string `json:"shared,omitempty"`
	// MountsDir says that a service mounts the project's directory itself. Only Begin reads it.
	MountsDir bool `json:"-"`
	// LocalNames is the content of deploy.NamesFile from the start of the turn.
	LocalNames deploy.LocalNames `json:"localNames,omitempty"`
	// HasEmptyMount says that a writable mount has no data yet; see deploy.Search.Doubt.
	HasEmptyMount bool `json:"-"`
}

// Digests returns the digests of the services, networks and volumes.
func (plan *Plan) Digests() []string {
	all := slices.Collect(maps.Values(plan.Definitions))
	for _, s := range plan.Services {
		all = append(all, s.Digest)
	}
	return all
}

// MayBeJob reports whether nothing says that a service has to keep running.
func (plan *Plan) MayBeJob(s Service) bool {
	isNeeded := slices.ContainsFunc(plan.Services, func(other Service) bool { return other.DependsOn[s.Name] != "" })
	return s.Kind == Either && !s.Pod && !isNeeded
}

// ApplyAgain returns the remedy that has the host prepare and deploy the project again.
func (plan *Plan) ApplyAgain() string {
	return "run " + deploy.Command(deploy.Apply, plan.Target.Project.Name)
}

// DefinitionKey returns the key of a network or a volume in Plan.Definitions.
func DefinitionKey(kind, name string) string { return kind + " " + name }

// Service is a service of a Plan.
type Service struct {
	Name string `json:"name"`
	// Digest covers the service's settings, its image, the committed files that it mounts, and the services that it follows.
	Digest   string `json:"digest"`
	Replicas int    `json:"replicas"`
	Kind     Kind   `json:"kind"`
	Pod      bool   `json:"pod,omitempty"`

	StartFirst     bool `json:"startFirst,omitempty"`
	AlwaysRestarts bool `json:"alwaysRestarts,omitempty"`
	HasPreStop     bool `json:"hasPreStop,omitempty"`
	// HealthTime is how long its health check may take to succeed for the first time.
	HealthTime time.Duration `json:"healthTime,omitempty"`

	DependsOn map[string]compose.Condition `json:"dependsOn,omitempty"`
	// NetworkOf is the service whose network namespace it shares, or "".
	NetworkOf string `json:"networkOf,omitempty"`
	// SetsUp are the services whose containers have the results of a job.
	SetsUp []string `json:"setsUp,omitempty"`
	// Anonymous are the paths of its anonymous volumes.
	Anonymous []string `json:"anonymous,omitempty"`
}

// Among returns the containers of a service.
func (s Service) Among(containers []docker.Container) []docker.Container {
	return lists.Filter(containers, func(c docker.Container) bool { return c.Service() == s.Name })
}

// Matches reports whether a container was made for this version of a service.
func (s Service) Matches(c docker.Container) bool {
	return c.Service() == s.Name && c.Config.Labels[deploy.DigestLabel] == s.Digest
}

// Kind says whether a service should end.
type Kind string

// The kinds.
const (
	Server Kind = "server"
	Job    Kind = "job"
	// Either is a job if it ends with exit code 0 during its turn, and else a server.
	Either Kind = "either"
)

// Digest returns a digest of the JSON form of a value.
func Digest[T any](value T) string {
	text, _ := json.Marshal(value) // all callers pass plain values
	if content, isString := any(value).(string); isString && !utf8.ValidString(content) {
		text = escapeInvalidBytes(content, text)
	}
	return fmt.Sprintf("%.16x", sha256.Sum256(text))
}

// escapeInvalidBytes returns the JSON of a file's content as stored digests have it: with the escape \ufffd for each byte that is
// not UTF-8. encoding/json writes that character unescaped, both for such a byte and for the character itself.
func escapeInvalidBytes(content string, encoded []byte) (out []byte) {
	const replacement = string(utf8.RuneError)

	for i, r := range content {
		if r != utf8.RuneError {
			continue
		}

		form := `\ufffd`
		if strings.HasPrefix(content[i:], replacement) {
			form = replacement
		}

		before, after, _ := bytes.Cut(encoded, []byte(replacement))
		out = append(append(out, before...), form...)
		encoded = after
	}
	return append(out, encoded...)
}
