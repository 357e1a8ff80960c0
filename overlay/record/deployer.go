package record

import (
	"errors"
	"slices"
)

// Deployer is what peers must know of a node's compose projects when the node is dead. They ask a live node for the rest.
type Deployer struct {
	// Answers says that the node answers questions about projects. Releases up to 0.3.0 do not.
	Answers bool `json:"answers,omitempty"`
	// Seen says that poplin-deploy has reported on the node.
	Seen bool `json:"seen,omitempty"`
	// Unproven are the versions that the node is about to deploy, is deploying, or has failed with.
	Unproven []ProjectVersion `json:"unproven,omitempty"`
	// Overflow takes the place of an Unproven that would be too long. It stands for all versions.
	Overflow bool `json:"overflow,omitempty"`
}

// ProjectVersion is a hash of the name and the digest of a project. All nodes compute the same one.
type ProjectVersion uint32

// maxUnproven keeps a Deployer below 1,500 bytes.
const maxUnproven = 128

// Has reports whether a version is unproven on the node.
func (d Deployer) Has(v ProjectVersion) bool { return d.Overflow || slices.Contains(d.Unproven, v) }

func (d Deployer) normalize() Deployer {
	d.Unproven = slices.Compact(slices.Sorted(slices.Values(d.Unproven)))
	if len(d.Unproven) > maxUnproven {
		d.Unproven = nil
		d.Overflow = true
	}
	return d
}

func (d Deployer) check() error {
	if len(d.Unproven) > maxUnproven {
		return errors.New("too many versions of projects")
	}
	return nil
}
