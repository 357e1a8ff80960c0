//go:build linux

package main

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/poplin-net/poplin/cmd/poplin/api"
)

// poplinProxy is the daemon, with one file for each service.
type poplinProxy struct {
	program string
	size    size
}

// pinnedSubnet saves the time for claiming one. A node of Kubernetes is given its subnet, too.
const pinnedSubnet = "{apiVersion: poplin/v1alpha1, kind: Subnet, metadata: {name: node-1}, spec: {node: node-1, cidrs: [10.244.1.0/24]}}"

// writeDocuments writes the directory and the key of a new node.
func (p *poplinProxy) writeDocuments(n *node) error {
	key := make([]byte, 32)
	_, _ = rand.Read(key) // it never fails
	documents := p.size.documents(n.address)
	documents["subnet.yaml"] = pinnedSubnet
	err := errors.Join(
		os.WriteFile(n.path("key"), []byte(base64.StdEncoding.EncodeToString(key)), 0o600),
		writeTree(n.path("documents"), documents),
	)

	time.Sleep(time.Second) // the quiet second is no part of a start
	return err
}

func (p *poplinProxy) start(n *node) (*process, error) {
	return n.start(nil, p.program, "run", "--node=node-1", "--bootstrap", "--config="+n.path("documents"),
		"--key-file="+n.path("key"), "--state-dir="+n.path("state"), "--run-dir="+n.path("run"))
}

// longestPause covers the time after which the daemon returns memory.
func (*poplinProxy) longestPause() time.Duration { return 3200 * time.Millisecond }

// write changes a file, and leaves it to the daemon to notice that.
func (p *poplinProxy) write(_ context.Context, n *node, service int, documents string) error {
	return os.WriteFile(n.path("documents", serviceFile(service)), []byte(documents), 0o644)
}

func (p *poplinProxy) update(ctx context.Context, n *node, service int, documents string) error {
	if err := p.write(ctx, n, service, documents); err != nil {
		return err
	}

	if text, err := exec.CommandContext(ctx, p.program, "reload", "--run-dir="+n.path("run")).CombinedOutput(); err != nil {
		return fmt.Errorf("poplin reload: %w: %s", err, text)
	}
	return nil
}

// request is update without the start of a command. kube-proxy's changes need none either.
func (p *poplinProxy) request(ctx context.Context, n *node, service int, documents string) error {
	if err := p.write(ctx, n, service, documents); err != nil {
		return err
	}
	return api.NewClient(n.path("run")).Reload(ctx)
}

// kubeProxy is kube-proxy with its default timings.
type kubeProxy struct {
	api  *apiServer
	mode string // nftables, iptables-nft or iptables-legacy
}

// setModes parses the flag --modes. An empty list measures Poplin alone.
func (b *bench) setModes(list string) error {
	b.modes = strings.FieldsFunc(list, func(r rune) bool { return r == ',' })
	for _, mode := range b.modes {
		if !slices.Contains([]string{"iptables-legacy", "iptables-nft", "nftables"}, mode) {
			return fmt.Errorf("unknown mode %q", mode)
		}
	}
	return nil
}

// findKubernetes completes the flag --kubernetes, and checks that the directory has the programs.
func (b *bench) findKubernetes() (err error) {
	if len(b.modes) == 0 {
		return nil
	}
	if found, err := exec.LookPath("kube-proxy"); b.kubernetes == "" && err == nil {
		b.kubernetes = filepath.Dir(found)
	}
	if b.kubernetes, err = filepath.Abs(b.kubernetes); err != nil {
		return err
	}

	for _, name := range []string{"kube-proxy", "kube-apiserver", "etcd"} {
		if _, err := os.Stat(filepath.Join(b.kubernetes, name)); err != nil {
			return fmt.Errorf("%s is missing; --kubernetes names the directory with etcd, kube-apiserver and kube-proxy", name)
		}
	}
	return nil
}

func (k *kubeProxy) start(n *node) (*process, error) {
	mode, variant, _ := strings.Cut(k.mode, "-")
	if variant != "" {
		if err := linkIptables(n.path(), variant); err != nil {
			return nil, err
		}
	}

	// The zeros leave the settings of the machine alone.
	return n.start([]string{"PATH=" + n.path() + ":" + os.Getenv("PATH")}, filepath.Join(k.api.programs, "kube-proxy"),
		"--kubeconfig="+k.api.kubeconfig, "--hostname-override=node-1", "--cluster-cidr=10.244.0.0/16", "--proxy-mode="+mode,
		"--oom-score-adj=0", "--conntrack-max-per-core=0", "--conntrack-tcp-timeout-established=0", "--conntrack-tcp-timeout-close-wait=0")
}

// longestPause covers minSyncPeriod.
func (*kubeProxy) longestPause() time.Duration { return 1200 * time.Millisecond }

// linkIptables links the commands of a variant of iptables, legacy or nft, into a directory.
func linkIptables(dir, variant string) error {
	program, err := exec.LookPath("xtables-" + variant + "-multi")
	if err != nil {
		return err
	}

	for _, name := range []string{"iptables", "ip6tables"} {
		for _, suffix := range []string{"", "-save", "-restore"} {
			err = errors.Join(err, os.Symlink(program, filepath.Join(dir, name+suffix)))
		}
	}
	return err
}

func (k *kubeProxy) update(ctx context.Context, _ *node, service int, documents string) error {
	return k.api.replaceSlice(ctx, service, documents)
}
