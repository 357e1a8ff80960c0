package record

import (
	"errors"
	"slices"
)

// Deployer is what peers must know of a node's compose projects at all times, or when the node is dead. They ask for the rest.
type Deployer struct {
	// Seen says that poplin-deploy has reported on the node.
	Seen bool `json:"seen,omitempty"`
	// Unproven are the versions that the node is about to deploy, is deploying, or has failed with.
	Unproven []ProjectVersion `json:"unproven,omitempty"`
	// Overflow takes the place of an Unproven that would be too long. It stands for all versions.
	Overflow bool `json:"overflow,omitempty"`
	// Excused are the Services whose lack of endpoints a running or failed deployment on the node explains.
	Excused []ServiceHash `json:"excused,omitempty"`
	// Identity changes when the host is installed again or restored. Data are the projects that run or are stopped there, and have data.
	Identity string        `json:"identity,omitempty"`
	Data     []ProjectHash `json:"data,omitempty"`
}

// ProjectHash is a hash of the name of a project in Docker. All nodes compute the same one.
type ProjectHash uint32

// ServiceHash is a hash of the name of a Service. All nodes compute the same one.
type ServiceHash uint32

// ProjectVersion is a hash of the name and the digest of a project. All nodes compute the same one.
type ProjectVersion uint32

// These limits keep a Deployer below 5,200 bytes.
const (
	maxUnproven = 128
	maxExcused  = 64
	maxData     = 256
	maxIdentity = 32
)

// Has reports whether a version is unproven on the node.
func (d Deployer) Has(v ProjectVersion) bool { return d.Overflow || slices.Contains(d.Unproven, v) }

func (d Deployer) normalize() Deployer {
	d.Unproven = slices.Compact(slices.Sorted(slices.Values(d.Unproven)))
	if len(d.Unproven) > maxUnproven {
		d.Unproven = nil
		d.Overflow = true
	}

	d.Excused = slices.Compact(slices.Sorted(slices.Values(d.Excused)))
	d.Excused = d.Excused[:min(len(d.Excused), maxExcused)]
	d.Data = slices.Compact(slices.Sorted(slices.Values(d.Data)))
	d.Data = d.Data[:min(len(d.Data), maxData)]
	return d
}

func (d Deployer) check() error {
	if len(d.Unproven) > maxUnproven || len(d.Excused) > maxExcused || len(d.Data) > maxData || len(d.Identity) > maxIdentity {
		return errors.New("too many versions or Services of projects")
	}
	return nil
}
