//go:build linux

package main

import (
	"context"
	"encoding/json"
	"errors"
	"net"
	"net/http"
	"net/http/httputil"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/poplin-net/poplin/cmd/poplin/api"
)

const (
	// maxDaemons limits the real nodes of the page's cluster. Two cores cannot run the gossip of 50.
	maxDaemons = 14
	// copiedNode is the node that stands for the others. makeTrouble spares it.
	copiedNode = 3
	// copiesDir has the socket that adds the copies.
	copiesDir = "/run/poplin-bench"
)

// serveCopies passes the answers of the daemon's socket on. To each status it adds copies of a peer, with other
// names and addresses, until the cluster has the given number of nodes.
func serveCopies(number string) error {
	nodes, err := strconv.Atoi(number)
	if err := errors.Join(err, os.MkdirAll(copiesDir, 0o755)); err != nil {
		return err
	}
	l, err := net.Listen("unix", filepath.Join(copiesDir, api.SocketName))
	if err != nil {
		return err
	}

	const runDir = "/run/poplin"
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: "poplin"})
	proxy.Transport = &http.Transport{
		DialContext: func(context.Context, string, string) (net.Conn, error) {
			return net.Dial("unix", filepath.Join(runDir, api.SocketName))
		},
	}

	daemon := api.NewClient(runDir)
	mux := http.NewServeMux()
	mux.Handle("/", proxy)
	mux.HandleFunc("GET /v1/status", func(w http.ResponseWriter, r *http.Request) {
		s, err := daemon.BriefStatus(r.Context())
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadGateway)
			return
		}

		s.Peers = withCopies(s.Peers, nodes)
		_ = json.NewEncoder(w).Encode(s) // fails if the client has gone
	})
	return http.Serve(l, mux)
}

func withCopies(peers []api.Peer, nodes int) []api.Peer {
	original := slices.IndexFunc(peers, func(p api.Peer) bool { return p.Name == nodeName(copiedNode) })
	for n := maxDaemons + 1; n <= nodes && original >= 0; n++ {
		p := peers[original]
		p.Name = nodeName(n)
		p.Address = nodeAddress(n).String()
		p.Subnets = []netip.Prefix{netip.PrefixFrom(netip.AddrFrom4([4]byte{10, 245, byte(n), 0}), 24)}
		peers = append(peers, p)
	}
	return peers
}
