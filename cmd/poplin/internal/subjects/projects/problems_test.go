package projects

import (
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/poplin/internal/round"
)

func TestReadableDirectoriesAreReported(t *testing.T) {
	a, _, config := newPair()
	running := []deploy.Status{{Name: shop, Phase: deploy.OK, Digest: "1"}}
	expect := func(when string) {
		t.Helper()
		got := a.Problems(round.Snapshot{})
		if len(got) != 1 || got[0].Code != "projects-readable" || !strings.Contains(got[0].What, "blog, shop") ||
			!strings.Contains(got[0].Remedy, "`chgrp poplin-read /srv/poplin && chmod 750 /srv/poplin`") {
			t.Errorf("%s: %+v", when, got)
		}
	}

	a.receive(deploy.Report{Projects: running, Readable: []string{"blog", "shop"}})
	expect("with a project")

	a.receive(deploy.Report{Projects: running})
	if got := a.codes(); len(got) > 0 {
		t.Errorf("after the command: %v", got)
	}

	config.Projects = nil
	a.receive(deploy.Report{Readable: []string{"blog", "shop"}})
	expect("with only the data of removed projects")
}
