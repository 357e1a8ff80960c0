package record

import (
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/overlay/ledger"
)

// Limits of what is accepted from other nodes. A record that exceeds them is
// refused as a whole.
const (
	maxText         = 300 // bytes
	maxList         = 16
	maxLabels       = 512 // bytes, of a pod
	maxMTU          = 65535
	maxVNI          = 1<<24 - 1
	publicKeyLength = 32 // bytes
)

// Check returns an error for a record that no correct node publishes.
func (r Record) Check() error {
	if err := r.Head.check(); err != nil {
		return err
	}
	if len(r.Pods) > maxPods {
		return fmt.Errorf("too many pods: %d", len(r.Pods))
	}
	for i, p := range r.Pods {
		if err := p.Check(); err != nil {
			return err
		}
		if i > 0 && ComparePods(r.Pods[i-1], p) >= 0 {
			return fmt.Errorf("pods are not sorted at %s", p.key())
		}
	}
	return nil
}

func (h Head) check() error {
	if err := h.Entry.Check(); err != nil {
		return err
	}
	if len(h.Unknown) > maxUnknownHead {
		return fmt.Errorf("unknown fields too long: %d bytes", len(h.Unknown))
	}
	if len(h.Keys) > maxList {
		return fmt.Errorf("too many key digests: %d", len(h.Keys))
	}
	texts := []string{h.Revision, h.Digest, h.Ledger, h.Unapplied, h.Release, h.Members, string(h.Fault)}
	for _, text := range slices.Concat(texts, h.Keys, h.Broken) {
		if len(text) > maxText {
			return fmt.Errorf("text too long: %d bytes", len(text))
		}
	}
	return h.Info.check()
}

func (i Info) check() error {
	switch {
	case len(i.Underlay) > maxList:
		return fmt.Errorf("too many underlay addresses: %d", len(i.Underlay))
	case len(i.Pools) > MaxPools:
		return fmt.Errorf("too many pools: %d", len(i.Pools))
	case len(i.Routers) > maxList || len(strings.Join(i.Routers, "")) > maxText:
		return errors.New("too many or invalid routers")
	case len(i.PoolAddresses) > maxList || !validAddrs(i.PoolAddresses):
		return errors.New("too many or invalid pool addresses")
	case len(i.Forwards) > MaxForwards*forwardDigestLength:
		return errors.New("too many forwards")
	case len(i.Unserved) > maxUnserved:
		return fmt.Errorf("too many unserved addresses: %d", len(i.Unserved))
	case len(i.Sources) > maxList || !validAddrs(i.Sources):
		return errors.New("too many or invalid source addresses")
	case len(i.Broken) > maxList:
		return fmt.Errorf("too many broken paths: %d", len(i.Broken))
	case !validAddrs(i.Underlay):
		return fmt.Errorf("invalid underlay address in %v", i.Underlay)
	case i.MTU < 0 || i.MTU > maxMTU:
		return fmt.Errorf("invalid MTU %d", i.MTU)
	case len(i.Backend.Kind) > maxText || i.Backend.VNI > maxVNI:
		return fmt.Errorf("invalid backend %.40q or VNI %d", i.Backend.Kind, i.Backend.VNI)
	case i.Rejected != nil && (len(i.Rejected.Revision) > maxText || len(i.Rejected.Error) > maxRejected):
		return fmt.Errorf("rejection too long: %d bytes", len(i.Rejected.Error))
	}
	for _, text := range []string{i.PublicKey, i.NextKey} {
		if key, err := base64.StdEncoding.DecodeString(text); text != "" && (err != nil || len(key) != publicKeyLength) {
			return errors.New("invalid public key")
		}
	}
	return cmp.Or(i.Rollout.check(), i.Delivery.check(), i.Deployer.check(), i.Health.check(), checkSeen(i.Seen))
}

// Check returns an error for a pod that no correct node publishes.
func (p Pod) Check() error {
	if !ledger.ValidName(p.Namespace) || !ledger.ValidName(p.Name) {
		return fmt.Errorf("invalid pod name %.40q", p.key())
	}
	if len(p.Addresses) > 2 || !validAddrs(p.Addresses) {
		return fmt.Errorf("pod %s: invalid addresses", p.key())
	}
	if len(p.Unknown) > maxUnknownPod {
		return fmt.Errorf("pod %s: unknown fields too long: %d bytes", p.key(), len(p.Unknown))
	}
	if len(p.Digests) > maxDigestBytes {
		return fmt.Errorf("pod %s: digests of labels too long: %d bytes", p.key(), len(p.Digests))
	}
	if len(p.ProxyKey) > MaxProxyKey {
		return fmt.Errorf("pod %s: key of its proxy too long: %d bytes", p.key(), len(p.ProxyKey))
	}
	size := len(p.Engine)
	for key, value := range p.Labels {
		size += len(key) + len(value)
	}
	if size > maxLabels {
		return fmt.Errorf("pod %s: labels too long: %d bytes", p.key(), size)
	}
	return nil
}

func validAddrs(all []netip.Addr) bool {
	return !slices.ContainsFunc(all, func(a netip.Addr) bool {
		return !a.IsValid() || a.Zone() != "" || a.Is4In6() || a.IsUnspecified() || a.IsMulticast()
	})
}
