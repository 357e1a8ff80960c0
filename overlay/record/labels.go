package record

import (
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"iter"
	"maps"
	"math"
	"slices"
	"strings"
)

// LabelDigests stands for the labels of a pod, in 12 characters for each: 4 of a hash of the key, and 8
// of a hash of the key and the value. With it, a node matches a selector that the pod's node does not
// know yet, while values that no selector names stay private.
type LabelDigests string

const (
	digestLength    = 12
	digestKeyLength = 4
	maxDigests      = 40 // receivers refuse a pod with more
	maxLabelValue   = 63 // selectors have no longer values
	maxDigestBytes  = digestLength * maxDigests
)

// noLabels stands for a pod without labels. An empty value says that its node publishes no digests.
const noLabels LabelDigests = "-"

// DigestLabels returns the digests of labels. Of too many, it keeps those whose value a selector can
// name, and then those with the fewest dots in the key, because images and tools add labels such as
// org.opencontainers.image.title.
func DigestLabels(labels map[string]string) LabelDigests {
	rank := func(key string) int {
		if len(labels[key]) > maxLabelValue {
			return math.MaxInt
		}
		return strings.Count(key, ".")
	}
	keys := slices.SortedFunc(maps.Keys(labels), func(a, b string) int { return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(a, b)) })

	var out strings.Builder
	for _, key := range keys[:min(len(keys), maxDigests)] {
		out.WriteString(string(DigestLabel(key, labels[key])))
	}
	return cmp.Or(LabelDigests(out.String()), noLabels)
}

// Complete reports whether the pod certainly has no other labels.
func (d LabelDigests) Complete() bool { return d != "" && len(d) < maxDigestBytes }

// DigestLabel returns the digest of one label.
func DigestLabel(key, value string) LabelDigests {
	ofKey, ofPair := sha256.Sum256([]byte(key)), sha256.Sum256([]byte(key+"="+value))
	return LabelDigests(base64.RawURLEncoding.EncodeToString(append(ofKey[:3], ofPair[:6]...)))
}

// All returns the digest of each label.
func (d LabelDigests) All() iter.Seq[LabelDigests] {
	return func(yield func(LabelDigests) bool) {
		for rest := d; len(rest) >= digestLength && yield(rest[:digestLength]); {
			rest = rest[digestLength:]
		}
	}
}

// Key returns the part of one label's digest that does not depend on the value.
func (d LabelDigests) Key() string { return string(d[:min(len(d), digestKeyLength)]) }
