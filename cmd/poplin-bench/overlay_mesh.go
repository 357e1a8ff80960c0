//go:build linux

package main

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
)

// The paths of a mesh.
const (
	meshDirect  = "mesh-direct"
	meshRelayed = "mesh-relayed"
)

// meshDocuments adds a relay to overlayDocuments. With behindNAT, each of the two nodes is behind a router,
// and one of those allows no direct path.
func meshDocuments(behindNAT bool) map[string]string {
	text := overlayDocuments("wireguard, mesh: true")["cluster.yaml"] + `---
{apiVersion: poplin/v1alpha1, kind: Node, metadata: {name: node-3}, spec: {relay: true, addresses: [192.0.2.3]}}
---
{apiVersion: poplin/v1alpha1, kind: Subnet, metadata: {name: node-3}, spec: {cidrs: [10.244.3.0/24], node: node-3}}
`
	text = strings.Replace(text, "{name: node-1}", "{name: node-1, labels: {lab.poplin/router: random-ports}}", 1)

	for i := 1; i <= 3; i++ {
		address := fmt.Sprintf("[192.0.2.%d]", i)
		next := address
		if behindNAT && i < 3 {
			next = "[192.168.1.10]"
		}

		key := strings.Repeat(strconv.Itoa(i), 42) + "A=" // the lab replaces it
		text = strings.Replace(text, address, fmt.Sprintf("%s, publicKey: %s", next, key), 1)
	}
	return map[string]string{"cluster.yaml": text}
}

// compareMesh measures the throughput of the paths of a mesh as a part of that of the plain backend wireguard.
//
// One second of TCP varies by a sixth on a shared machine. Medians of five rounds differed by up to 23 % between two
// equal clusters, so it takes about a hundred pairs of measurements to see whether a direct path loses 5 %.
func (b *bench) compareMesh(ctx context.Context, paths []string) error {
	plain := slices.Index(paths, "wireguard")
	pairsPerRound := map[string]int{meshDirect: 20, meshRelayed: 2}

	for i, path := range paths {
		if plain < 0 || pairsPerRound[path] == 0 {
			continue
		}

		for _, m := range []struct{ name, streams string }{{"1 stream", "1"}, {"8 streams", "8"}} {
			progress("%s against wireguard, %s", path, m.name)
			samples, err := b.measurePairs(ctx, [2]*cluster{b.clusters[i], b.clusters[plain]}, m.streams, pairsPerRound[path])
			if err != nil {
				return fmt.Errorf("%s: %w", path, err)
			}

			ratio, standardError := pairedRatio(samples[0], samples[1])
			b.report.add(path, "ratio to wireguard, "+m.name, ratio)
			b.report.add(path, "standard error, "+m.name, standardError)
		}
	}
	return nil
}

// measurePairs returns samples of the TCP throughput of two clusters. Those with the same index were taken one after the other.
func (b *bench) measurePairs(ctx context.Context, clusters [2]*cluster, streams string, perRound int) ([2][]float64, error) {
	var samples [2][]float64
	for range perRound {
		err := b.inTurns(len(clusters), func(i int) error {
			s, err := clusters[i].measure(ctx, "node-1", "default/a", b.self, "agent", "tcp", "10.244.2.10", streams, b.while.String())
			samples[i] = append(samples[i], s.Value)
			return err
		})
		if err != nil {
			return samples, err
		}
	}
	return samples, nil
}

// pairedRatio returns the ratio of the means of at least two pairs of samples, and its standard error. A change of the
// machine's speed that affects both samples of a pair adds nothing to the error.
func pairedRatio(samples, base []float64) (ratio, standardError float64) {
	var sum, baseSum float64
	for i := range samples {
		sum += samples[i]
		baseSum += base[i]
	}
	ratio = sum / baseSum

	var squares float64
	for i := range samples {
		residual := samples[i] - ratio*base[i]
		squares += residual * residual
	}

	n := float64(len(samples))
	return ratio, math.Sqrt(squares*n/(n-1)) / baseSum
}
