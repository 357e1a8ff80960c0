package compose

import (
	"cmp"
	"slices"

	"go.yaml.in/yaml/v4"
)

// Hook is a command of a service. One of pre_start has a container of its own, and the others run in the service's.
type Hook struct {
	Image, User string
	Command     []string
	Environment map[string]*string
	WorkingDir  string `yaml:"working_dir"`
	Privileged  bool
	PerReplica  bool `yaml:"per_replica"`
}

// ExtraImages returns the images that a service names in its hooks and mounts.
func (c *Config) ExtraImages(service string) (references []string) {
	for _, node := range c.extraImages(service) {
		references = append(references, node.Value)
	}
	return references
}

// SetExtraImage replaces an entry of ExtraImages.
func (c *Config) SetExtraImage(service string, index int, reference string) {
	*c.extraImages(service)[index] = *scalar(reference)
}

func (c *Config) extraImages(service string) (nodes []*yaml.Node) {
	for _, hook := range items(c.tree, "services", service, "pre_start") {
		nodes = append(nodes, child(hook, "image"))
	}

	for _, mount := range items(c.tree, "services", service, "volumes") {
		if kind := child(mount, "type"); kind != nil && kind.Value == "image" {
			nodes = append(nodes, child(mount, "source"))
		}
	}
	return slices.DeleteFunc(nodes, func(node *yaml.Node) bool { return node == nil })
}

// inherited are the fields that a pre_start hook takes from its service. Versions of compose that pass more on print them in the hook.
var inherited = []string{"image", "platform", "pull_policy", "environment", "networks", "network_mode"}

// PreStartFile returns a compose file that adds a pre_start hook to the project, as a service with the volumes of a container.
func (c *Config) PreStartFile(service string, index int, name, container string) string {
	parent := lookup(c.tree, "services", service)
	out := &Config{tree: &yaml.Node{Kind: yaml.MappingNode}}

	for _, key := range inherited {
		if value := child(parent, key); value != nil {
			*out.field(name, []string{key}) = *clone(value)
		}
	}

	volumesFrom := []string{"container:" + container}
	for pair := range slices.Chunk(items(parent, "pre_start")[index].Content, 2) {
		switch key := pair[0].Value; key {
		case "per_replica":
		case "environment":
			for variable := range slices.Chunk(pair[1].Content, 2) {
				*out.field(name, []string{key, variable[0].Value}) = *variable[1]
			}
		case "volumes_from":
			for _, other := range pair[1].Content {
				volumesFrom = append(volumesFrom, other.Value)
			}
		default:
			*out.field(name, []string{key}) = *pair[1]
		}
	}

	out.SetList(name, volumesFrom, "volumes_from")
	return out.Text()
}

// removedKey, followed by a name, is the extension that has the hooks of a service after its removal from the compose file.
const removedKey = "x-poplin-pre-stop-"

// PreStop returns the pre_stop hooks of a service, also those of KeepPreStop.
func (c *Config) PreStop(service string) (hooks []Hook) {
	if node := c.preStop(service); node != nil {
		_ = node.Decode(&hooks) // compose has checked them
	}
	return hooks
}

func (c *Config) preStop(service string) *yaml.Node {
	return cmp.Or(lookup(c.tree, "services", service, "pre_stop"), lookup(c.tree, removedKey+service))
}

// KeepPreStop takes the pre_stop hooks of a removed service over from an earlier configuration, which may be nil.
func (c *Config) KeepPreStop(service string, earlier *Config) {
	if _, exists := c.Services[service]; !exists && earlier != nil && earlier.preStop(service) != nil && c.preStop(service) == nil {
		c.tree.Content = append(c.tree.Content, scalar(removedKey+service), earlier.preStop(service))
	}
}
