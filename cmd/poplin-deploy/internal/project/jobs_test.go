package project

import (
	"fmt"
	"testing"
)

func TestJobRunsAgainIfItsResultsAreGone(t *testing.T) {
	const project = "{db: {image: %s, volumes: [%s]}, init: {image: job, depends_on: {db: {condition: service_started}}}}"
	const first, second = "{type: bind, source: ./one, target: /d}", "{type: bind, source: ./two, target: /d}"
	const settings = "{type: bind, source: ./compose.yaml, target: /settings}"

	simulate(t, func(t *testing.T, f *fake) {
		f.deploy(fmt.Sprintf(project, "db1", first), "")
		f.deploy(fmt.Sprintf(project, "db2", first), "")
		f.wantEvents("stop db1", "start db2")

		f.deploy(fmt.Sprintf(project, "db2", second), "")
		f.wantEvents("stop db2", "start db2", "start job")
		f.deploy(fmt.Sprintf(project, "db2", first), "")
		f.wantEvents("stop db2", "start db2")

		f.deploy(fmt.Sprintf(project, "db1", settings), "")
		f.deploy(fmt.Sprintf(project, "db2", settings), "")
		f.wantEvents("stop db1", "start db2", "start job")
		f.deploy(fmt.Sprintf(project, "db1", settings), "")
		f.wantEvents("stop db2", "start db1", "start job")

		f.deploy(fmt.Sprintf(project, "db1", settings), "")
		f.wantEvents()
	})
}
