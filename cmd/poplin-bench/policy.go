//go:build linux

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/lab"
)

// The cluster of the benchmark policy has one real node. Its peers only gossip.
const (
	policyNodes = 4
	apps        = 1000 // each has a policy, and an identity
)

// policySize is the number of pods on node-1, and on each of its peers.
type policySize struct{ local, perPeer int }

// policy measures a node with 1,000 policies in the modes off and enforce.
func (b *bench) policy(ctx context.Context, args []string) error {
	if len(args) > 0 {
		return errors.New("policy has no columns to select")
	}

	size := b.scaled(policySize{local: 100, perPeer: 3300}, policySize{local: 2, perPeer: 50})

	b.report.columns = []string{"off", "enforce"}
	for _, mode := range b.report.columns {
		progress("%s: starting", mode)
		if err := b.startPolicyCluster(ctx, mode, size); err != nil {
			return fmt.Errorf("%s: %w", mode, err)
		}
	}

	if err := b.addRemotePods(ctx, b.clusters[1], size); err != nil {
		return err
	}
	return b.policyTraffic(ctx)
}

// startPolicyCluster starts a cluster, and waits until node-1 knows all pods.
func (b *bench) startPolicyCluster(ctx context.Context, mode string, size policySize) error {
	documents := map[string]string{"cluster.yaml": policyCluster(mode), "node-1.yaml": podDocuments(1, size.local)}
	for a := range app(apps) {
		documents[a.namespace()+".yaml"] += a.policy()
	}

	c, err := b.start(ctx, documents)
	if err != nil {
		return err
	}

	if err := b.publishPods(c, size.perPeer, 2, 3, 4); err != nil {
		return err
	}
	for node := 2; node <= policyNodes; node++ {
		if _, err := c.lab(ctx, "stop", nodeName(node)); err != nil {
			return err
		}
		c.serve(ctx, nodeName(node), "", b.self, "agent", "peer", strconv.Itoa(node), b.podCountFile(c, node))
	}

	for node := 2; node <= policyNodes; node++ { // some more, for addRemotePods
		if err := c.put(nodeName(node)+".yaml", podDocuments(node, size.perPeer+b.rounds)); err != nil {
			return err
		}
	}

	if mode == "off" {
		return nil // it has as much time as the other cluster needs
	}
	return c.waitForIdentities(ctx, size.local+(policyNodes-1)*size.perPeer)
}

func (b *bench) podCountFile(c *cluster, node int) string {
	return filepath.Join(b.dir, c.name+"-"+nodeName(node))
}

// publishPods tells simulated peers how many pods they have.
func (b *bench) publishPods(c *cluster, count int, nodes ...int) error {
	for _, node := range nodes {
		path := b.podCountFile(c, node)
		if err := errors.Join(os.WriteFile(path+".next", []byte(strconv.Itoa(count)), 0o644), os.Rename(path+".next", path)); err != nil {
			return err
		}
	}
	return nil
}

// waitForIdentities waits until the kernel of node-1 knows a number of pods.
func (c *cluster) waitForIdentities(ctx context.Context, want int) error {
	return waitFor(ctx, func() error {
		text, err := c.exec(ctx, "node-1", "", "nft", "list", "map", "ip", "poplin", "policy-identities")
		if n := strings.Count(string(text), "10.244."); err == nil && n != want {
			err = fmt.Errorf("node-1 has the identities of %d pods, want %d", n, want)
		}
		return err
	})
}

// addRemotePods measures the rounds of node-1 in which a peer has one more pod with a known identity.
func (b *bench) addRemotePods(ctx context.Context, c *cluster, size policySize) error {
	progress("remote pods")
	for more := 1; more <= b.rounds; more++ {
		if err := b.publishPods(c, size.perPeer+more, 2); err != nil {
			return err
		}
		if err := c.waitForIdentities(ctx, size.local+(policyNodes-1)*size.perPeer+more); err != nil {
			return err
		}

		var status struct {
			LastApply struct {
				Add, Change, Delete int
				Took                string
			}
		}
		text, err := c.exec(ctx, "node-1", "", "poplin", "status", "--output", "json")
		if err != nil {
			return err
		}
		if err := json.Unmarshal(text, &status); err != nil {
			return err
		}

		last := status.LastApply
		took, err := time.ParseDuration(last.Took)
		if err != nil {
			return err
		}
		b.report.add("enforce", "a remote pod added (elements)", float64(last.Add+last.Change+last.Delete))
		b.report.add("enforce", "a remote pod added (ms)", float64(took)/float64(time.Millisecond))
	}
	return nil
}

// policyTraffic measures connections of a pod: to a neighbour, whose packets pass both checks, and to another host.
func (b *bench) policyTraffic(ctx context.Context) error {
	first, last, err := processors()
	if err != nil {
		return err
	}

	client, server := benchPod{1, 0}, benchPod{1, 1}
	for _, c := range b.clusters {
		c.serve(ctx, "node-1", server.fullName(), "taskset", "-c", first, b.self, "agent", "serve")
		c.serve(ctx, lab.ClientName, "", "taskset", "-c", first, b.self, "agent", "serve")
	}

	// The differences are small, so there are many samples. Short ones also cannot fill the server's backlog.
	b.rounds *= 9
	b.while /= 5

	for _, m := range []struct{ row, unit, what, address, number string }{
		{"new connections to a neighbour", "1/s", "connect", server.address().String() + ":" + portSink, "8"},
		{"TCP to a neighbour", "Gbit/s", "tcp", server.address().String(), "1"},
		{"TCP to another host", "Gbit/s", "tcp", serverAddress, "1"},
	} {
		progress("%s", m.row)
		err := b.compareModes(m.row, m.unit, func(c *cluster) (sample, error) {
			return c.measure(ctx, "node-1", client.fullName(),
				"taskset", "-c", last, b.self, "agent", m.what, m.address, m.number, b.while.String())
		})
		if err != nil {
			return err
		}
	}

	for i, c := range b.clusters {
		u, err := c.usage(ctx, "node-1")
		if err != nil {
			return err
		}
		b.report.add(b.report.columns[i], "memory of the daemon (MiB)", u.memory)
	}
	return nil
}

// compareModes adds a row with the samples of both clusters, and one with their ratio in each round. The
// speed of a shared machine changes more between rounds than within one.
func (b *bench) compareModes(row, unit string, measure func(*cluster) (sample, error)) error {
	var samples [2][]float64
	return b.inTurns(len(samples), func(i int) error {
		s, err := measure(b.clusters[i])
		if err != nil {
			return fmt.Errorf("%s: %w", b.report.columns[i], err)
		}

		b.report.add(b.report.columns[i], row+" ("+unit+")", s.Value)
		if samples[i] = append(samples[i], s.Value); len(samples[0]) == len(samples[1]) {
			round := len(samples[0]) - 1
			b.report.add("enforce", row+" (% of off)", 100*samples[1][round]/samples[0][round])
		}
		return nil
	})
}
