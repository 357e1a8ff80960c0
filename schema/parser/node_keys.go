package parser

import (
	"crypto/ecdh"
	"encoding/base64"
)

// nodeKeyRules checks that each node can run with spec.gossip.nodeKeys: it has a key of its own, and needs no claim.
func (c *checker) nodeKeyRules() {
	cluster := c.config.Cluster
	if !cluster.NodeKeys {
		return
	}

	if len(c.nodes) == 0 {
		c.refuse(c.cluster, "/spec/gossip/nodeKeys", "nodeKeys requires Node documents; run `poplin enroll` on each host, which prints them")
		return
	}

	pinned := map[string]bool{}
	for _, doc := range c.subnets {
		if doc.subnet.Node == "" {
			c.warn(doc, "/spec", "with spec.gossip.nodeKeys of the Cluster no node claims this Subnet; set spec.node, or remove it")
		} else if !cluster.DockerHas(doc.subnet.Bridge) {
			pinned[doc.subnet.Node] = true
		}
	}

	owners := map[string]*document{}
	for _, doc := range c.nodes {
		name, key := doc.meta.Name.Name, doc.node.PublicKey

		switch other := owners[key]; {
		case key == "" && !doc.node.External:
			c.refuse(doc, "/spec", "spec.gossip.nodeKeys of the Cluster requires a publicKey; run `poplin enroll` on %s, which prints it", name)
		case key == "":
		case other != nil:
			c.refuse(doc, "/spec/publicKey", "the key is already used by %s at %s", other.object(), other.meta.Place)
		case !isUsableKey(key):
			c.refuse(doc, "/spec/publicKey", "no private key belongs to this key; run `poplin enroll` on %s, which prints its own", name)
		default:
			owners[key] = doc
		}

		if !pinned[name] && !doc.node.External {
			c.refuse(doc, "/spec", "spec.gossip.nodeKeys of the Cluster requires a pinned Subnet; run `poplin enroll` on %s, which prints it", name)
		}
	}
}

// isUsableKey reports whether a public key yields a secret. A point of low order, such as all zeros, yields none with any private key.
func isUsableKey(key string) bool {
	raw, _ := base64.StdEncoding.DecodeString(key) // the schema has checked the format

	public, err := ecdh.X25519().NewPublicKey(raw)
	if err != nil {
		return false
	}

	private, _ := ecdh.X25519().NewPrivateKey(make([]byte, len(raw))) // fails for another length only
	_, err = private.ECDH(public)
	return err == nil
}
