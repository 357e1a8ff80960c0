package parser

import (
	"crypto/ecdh"
	"encoding/base64"

	"github.com/poplin-net/poplin/schema/internal/syntax"
)

// nodeKeyRules checks that each node can run with spec.gossip.nodeKeys: it has a key of its own, and needs no claim.
func (c *nodeChecker) nodeKeyRules() {
	cluster := c.cluster
	if !cluster.NodeKeys {
		return
	}

	at, field := syntax.Pointer("/spec/gossip/nodeKeys"), "spec.gossip.nodeKeys"
	if cluster.Overlay.Mesh {
		at, field = "/spec/overlay/mesh", "spec.overlay.mesh"
	}

	if len(c.nodes) == 0 {
		c.refuse(c.clusterDoc, at, "%s requires Node documents; run `poplin enroll` on each host, which prints them", field)
		return
	}

	pinned := map[string]bool{}
	for _, doc := range c.subnets {
		if doc.subnet.Node == "" {
			c.warn(doc, "/spec", "with %s of the Cluster no node claims this Subnet; set spec.node, or remove it", field)
		} else if !cluster.DockerHas(doc.subnet.Bridge) {
			pinned[doc.subnet.Node] = true
		}
	}

	owners := map[string]*document{}
	for _, doc := range c.nodes {
		name, key := doc.meta.Name.Name, doc.node.PublicKey

		switch other := owners[key]; {
		case key == "" && !doc.node.External:
			c.refuse(doc, "/spec", "%s of the Cluster requires a publicKey; run `poplin enroll` on %s, which prints it", field, name)
		case key == "":
		case other != nil:
			c.refuse(doc, "/spec/publicKey", "the key is already used by %s at %s", other.object(), other.meta.Place)
		case !isUsableKey(key):
			c.refuse(doc, "/spec/publicKey", "no private key belongs to this key; run `poplin enroll` on %s, which prints its own", name)
		default:
			owners[key] = doc
		}

		if !pinned[name] && !doc.node.External {
			c.refuse(doc, "/spec", "%s of the Cluster requires a pinned Subnet; run `poplin enroll` on %s, which prints it", field, name)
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
