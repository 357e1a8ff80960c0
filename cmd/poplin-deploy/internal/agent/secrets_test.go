package agent

import (
	"testing"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/schema"
)

func TestAnnotationsAboutPasswordsEndARefusalAndDeployNothingElse(t *testing.T) {
	simulate(t, func(t *testing.T, h *host) {
		annotate := func(s schema.ProjectSecrets) {
			h.locked(func() { h.feed.Secrets = map[string]schema.ProjectSecrets{"shop": s} })
		}

		before := h.want(0, deploy.OK)
		annotate(schema.ProjectSecrets{HostFiles: []string{".env"}})
		if after := h.want(time.Minute, deploy.OK); after.Digest != before.Digest {
			t.Errorf("the digest has changed from %s to %s", before.Digest, after.Digest)
		}

		h.commit("v2")
		h.want(15*time.Second, deploy.Refused, "prepare v2")

		annotate(schema.ProjectSecrets{})
		h.want(time.Minute, deploy.OK, "prepare v2", "deploy v2")
	})
}
