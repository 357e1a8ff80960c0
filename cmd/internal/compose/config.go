// Package compose reads compose files with their includes and variables, and reads and edits the output of `docker compose config`.
//
// The host's compose interprets the files, so all that it understands works. Its output is edited as a YAML tree, which keeps
// the fields that this package does not know. Its JSON output does not load again, for example with a ulimit of 0.
package compose

import (
	"errors"
	"strings"
	"time"

	"go.yaml.in/yaml/v4"
)

// Config is a project with all variables, includes and relative paths resolved. It has passwords.
// Edits change only the result of Text.
type Config struct {
	Services          map[string]Service
	Networks, Volumes map[string]Resource
	Secrets, Configs  map[string]File

	tree *yaml.Node
}

// Service has the fields of a service that the deployer reads.
type Service struct {
	Image, Platform string
	PullPolicy      string `yaml:"pull_policy"`
	Build           *Build
	Provider        struct{ Type string }

	PreStart  []Hook `yaml:"pre_start"`
	PostStart []Hook `yaml:"post_start"`

	Labels      map[string]string
	Command     []string
	Environment map[string]*string // nil for a variable that is passed on, and not set

	ContainerName string `yaml:"container_name"`
	Hostname      string
	NetworkMode   string `yaml:"network_mode"`
	Networks      map[string]Attachment
	DNS, Links    []string
	Ports         []Port

	Volumes          []Mount
	VolumesFrom      []string `yaml:"volumes_from"`
	Secrets, Configs []struct{ Source string }
	Devices          []Device
	Tmpfs            []string

	DependsOn   map[string]Dependency `yaml:"depends_on"`
	Restart     string
	Healthcheck Healthcheck
	Scale       *int
	Deploy      struct {
		Replicas     *int
		UpdateConfig struct{ Order string } `yaml:"update_config"`
	}
}

// Build has the inputs of an image.
type Build struct {
	Context, Dockerfile string
	DockerfileInline    string `yaml:"dockerfile_inline"`
	Args                map[string]string
	Tags                []string
	AdditionalContexts  map[string]string `yaml:"additional_contexts"`
	Secrets             []struct{ Source string }
}

// Attachment is the connection of a service to a network.
type Attachment struct {
	Aliases []string
	IPv4    string `yaml:"ipv4_address"`
	IPv6    string `yaml:"ipv6_address"`
}

// Port is a published port. Published is a number, a range, or empty.
type Port struct {
	HostIP              string `yaml:"host_ip"`
	Published, Protocol string
	Target              string
}

// Mount is an entry of a service's volumes. An anonymous volume has no source.
type Mount struct {
	Type, Source, Target string
	ReadOnly             bool `yaml:"read_only"`
	Volume               struct{ Subpath string }
}

// Device is the name of a device on the host.
type Device string

// UnmarshalYAML reads both forms that versions of compose print.
func (d *Device) UnmarshalYAML(node *yaml.Node) error {
	if source := child(node, "source"); source != nil {
		node = source
	}

	name, _, _ := strings.Cut(node.Value, ":")
	*d = Device(name)
	return nil
}

// Dependency is an entry of depends_on. Compose also makes one for links and shared namespaces, with Restart.
type Dependency struct {
	Condition Condition
	Restart   bool
}

// Condition is what a service expects of a dependency.
type Condition string

// The conditions.
const (
	Started   Condition = "service_started"
	Healthy   Condition = "service_healthy"
	Completed Condition = "service_completed_successfully"
)

// Healthcheck has what a service changes in the health check of its image.
type Healthcheck struct {
	Test          []string
	Disable       bool
	Retries       int
	Interval      time.Duration
	StartPeriod   time.Duration `yaml:"start_period"`
	StartInterval time.Duration `yaml:"start_interval"`
}

// Resource is a network or a volume.
type Resource struct {
	Name     string // in Docker
	External bool
	IPAM     struct{ Config []Pool }
	Driver   string
	// Options are those of the driver. With "bind" among the flags "o", a volume is the directory "device" of the host.
	Options map[string]string `yaml:"driver_opts"`
}

// Pool has addresses of a network.
type Pool struct{ Subnet string }

// File is a secret or a config. Its content comes from a file, from a variable, or from the compose file.
type File struct{ File, Environment string }

// Replicas returns the number of the service's containers.
func (s Service) Replicas() int {
	switch {
	case s.Scale != nil:
		return *s.Scale
	case s.Deploy.Replicas != nil:
		return *s.Deploy.Replicas
	}
	return 1
}

// StartsFirst reports whether new containers start before the old ones stop.
func (s Service) StartsFirst() bool { return s.Deploy.UpdateConfig.Order == "start-first" }

// AlwaysRestarts reports whether Docker starts the containers again after an exit code of 0, and after a boot.
func (s Service) AlwaysRestarts() bool { return s.Restart == "always" || s.Restart == "unless-stopped" }

// Parse reads the output of `docker compose config`, and moves its paths from one directory to another.
func Parse(output, from, to string) (*Config, error) {
	// The errors of the library quote the text.
	unreadable := errors.New("the output of `docker compose config` has an unknown form")

	var document yaml.Node
	if yaml.Unmarshal([]byte(output), &document) != nil || len(document.Content) == 0 {
		return nil, unreadable
	}

	c := &Config{tree: document.Content[0]}
	for node := range descendants(c.tree) {
		node.Value = strings.ReplaceAll(node.Value, from, to)
	}

	if c.tree.Decode(c) != nil {
		return nil, unreadable
	}
	return c, nil
}

// Text returns the YAML below some keys, or "" if they are missing.
func (c *Config) Text(keys ...string) string {
	node := lookup(c.tree, keys...)
	if node == nil {
		return ""
	}

	text, _ := yaml.Marshal(node) // a parsed tree can be written
	return string(text)
}

// Set gives a field of a service a text.
func (c *Config) Set(service, text string, keys ...string) {
	*c.field(service, keys) = *scalar(text)
}

// SetList gives a field of a service a list of texts.
func (c *Config) SetList(service string, texts []string, keys ...string) {
	list := yaml.Node{Kind: yaml.SequenceNode}
	for _, text := range texts {
		list.Content = append(list.Content, scalar(text))
	}
	*c.field(service, keys) = list
}

// Unset takes back a Set in a section of a service, also after Text and Parse. It knows the edit by its quotes.
// A field that Set has overwritten keeps its text.
func (c *Config) Unset(service, section, key string) {
	parent := lookup(c.tree, "services", service)
	node := lookup(parent, section)

	if hasQuotedKey(node, key) {
		deleteKeys(node, key)
	} else if value := lookup(node, key); value != nil {
		value.Style = 0
	}

	if hasQuotedKey(parent, section) && len(node.Content) == 0 {
		deleteKeys(parent, section)
	}
}

// Delete removes fields of a service.
func (c *Config) Delete(service string, keys ...string) { deleteKeys(c.field(service, nil), keys...) }

// field returns a field of a service, and creates it if it is missing.
func (c *Config) field(service string, keys []string) *yaml.Node {
	node := c.tree
	for _, key := range append([]string{"services", service}, keys...) {
		if child(node, key) == nil {
			node.Content = append(node.Content, scalar(key), &yaml.Node{Kind: yaml.MappingNode})
		}
		node = child(node, key)
	}
	return node
}
