// Package provision carries the settings of `poplin sync setup` between machines: from the user's clone to the first host,
// and from a node to a new one. Secrets pass through the memory of the user's machine, and never reach its disk.
package provision

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/poplin/internal/gitsync"
	"github.com/poplin-net/poplin/schema"
)

// Host is what a host tells about itself.
type Host struct {
	Node      string       `json:"node"`
	Addresses []netip.Addr `json:"addresses,omitempty"` // of all links
	PublicKey string       `json:"publicKey,omitempty"`
	// Setup has no URL unless the host follows a source.
	Setup Setup `json:"setup"`
}

// Is reports whether a Node stands for this host, and not for another one of its name. n may be nil.
func (h Host) Is(n *schema.Node) bool {
	switch {
	case n == nil:
		return false
	case n.PublicKey != "":
		return n.PublicKey == h.PublicKey
	}
	return slices.ContainsFunc(n.Addresses, func(a netip.Addr) bool { return slices.Contains(h.Addresses, a) })
}

// Setup has all that a host needs to join a cluster. Unlike gitsync.Settings, it has the contents of the files.
type Setup struct {
	URL    string `json:"url,omitempty"`
	Branch string `json:"branch,omitempty"`
	Path   string `json:"path,omitempty"`
	Trust
	PlainHTTP bool `json:"plainHTTP,omitempty"`

	SSHKey     []byte `json:"sshKey,omitempty"`
	KnownHosts []byte `json:"knownHosts,omitempty"`
	GossipKey  []byte `json:"gossipKey,omitempty"`

	Deploy bool `json:"deploy,omitempty"`
	// Notifications are the settings of poplin-notify.
	Notifications []byte `json:"notifications,omitempty"`
}

// Trust says whose commits a host takes.
type Trust struct {
	SSHSigners   []byte `json:"sshSigners,omitempty"`
	GPGKeys      []byte `json:"gpgKeys,omitempty"`
	CosignKeys   []byte `json:"cosignKeys,omitempty"`
	NoSignatures bool   `json:"noSignatures,omitempty"`
}

func (t Trust) isChosen() bool {
	return t.SSHSigners != nil || t.GPGKeys != nil || t.CosignKeys != nil || t.NoSignatures
}

// file pairs the path of a file with its content.
type file struct {
	flag    string
	path    *string
	content *[]byte
}

func (s *Setup) files(settings *gitsync.Settings, gossipKey *string) []file {
	return []file{
		{"ssh-signers", &settings.SSHSigners, &s.SSHSigners},
		{"gpg-keys", &settings.GPGKeys, &s.GPGKeys},
		{"cosign-keys", &settings.CosignKeys, &s.CosignKeys},
		{"ssh-key", &settings.SSHKey, &s.SSHKey},
		{"known-hosts", &settings.KnownHosts, &s.KnownHosts},
		{"gossip-key", gossipKey, &s.GossipKey},
	}
}

// Pack reads the files that some settings name. gossipKey may be "".
func Pack(settings gitsync.Settings, gossipKey string) (s Setup, err error) {
	s = Setup{URL: settings.URL, Branch: settings.Branch, Path: settings.Path, PlainHTTP: settings.PlainHTTP}
	s.NoSignatures = settings.NoSignatures

	for _, f := range s.files(&settings, &gossipKey) {
		if *f.path == "" {
			continue
		}
		if *f.content, err = os.ReadFile(*f.path); err != nil {
			return s, err
		}
	}
	return s, nil
}

// Unpack is the reverse of Pack. It writes the files into a private directory.
func (s Setup) Unpack(dir string) (settings gitsync.Settings, gossipKey string, err error) {
	settings = gitsync.Settings{URL: s.URL, Branch: s.Branch, Path: s.Path, NoSignatures: s.NoSignatures, PlainHTTP: s.PlainHTTP}

	for _, f := range s.files(&settings, &gossipKey) {
		if *f.content != nil {
			*f.path = filepath.Join(dir, f.flag)
			err = errors.Join(err, os.WriteFile(*f.path, *f.content, 0o600))
		}
	}
	return settings, gossipKey, err
}

// Keep fills the gaps of a Setup with what a host has, so that a repeated command changes only what the user names.
func (s *Setup) Keep(former Setup) {
	if s.GossipKey == nil {
		s.GossipKey = former.GossipKey
	}
	if former.URL == "" {
		return
	}

	s.URL = cmp.Or(s.URL, former.URL)
	s.Path = cmp.Or(s.Path, former.Path)
	isArtifact := strings.HasPrefix(s.URL, "oci://")
	if !isArtifact {
		s.Branch = cmp.Or(s.Branch, former.Branch)
	}
	if s.URL == former.URL {
		s.PlainHTTP = s.PlainHTTP || former.PlainHTTP
	}

	if !s.isChosen() {
		s.NoSignatures = former.NoSignatures
	}
	if !s.NoSignatures && !isArtifact && s.SSHSigners == nil {
		s.SSHSigners = former.SSHSigners
	}
	if !s.NoSignatures && !isArtifact && s.GPGKeys == nil {
		s.GPGKeys = former.GPGKeys
	}
	if !s.NoSignatures && isArtifact && s.CosignKeys == nil {
		s.CosignKeys = former.CosignKeys
	}

	server, isSSH := gitsync.SSHServerOf(s.URL)
	if formerServer, _ := gitsync.SSHServerOf(former.URL); isSSH && server == formerServer && s.KnownHosts == nil {
		s.KnownHosts = former.KnownHosts
	}
	if isSSH && s.SSHKey == nil {
		s.SSHKey = former.SSHKey
	}
}

// Join fills the gaps of a Setup so that a host joins the cluster of a member. What the host has already stays.
func (s *Setup) Join(host, member Host) error {
	own := host.Setup
	theirs := member.Setup

	switch {
	case theirs.URL == "":
		return fmt.Errorf("%s follows no repository, so it has no settings to copy; run `poplin sync setup` for it first", member.Node)
	case host.Node == member.Node:
		return fmt.Errorf("both hosts have the name %s; give the new one another with `hostnamectl set-hostname`", host.Node)
	case (own.URL != "" || own.GossipKey != nil) && !bytes.Equal(bytes.TrimSpace(own.GossipKey), bytes.TrimSpace(theirs.GossipKey)):
		return fmt.Errorf("%s has another gossip key than %s, so it belongs to another cluster; if it has left that, "+
			"uninstall Poplin there, and delete /etc/poplin", host.Node, member.Node)
	}

	s.Keep(own)
	if own.URL == "" {
		s.Keep(theirs)
	}
	if own.Notifications == nil {
		s.Notifications = theirs.Notifications
	}
	return nil
}
