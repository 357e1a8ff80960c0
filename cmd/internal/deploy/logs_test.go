package deploy

import (
	"strings"
	"testing"
)

func TestLongLogLinesStayWhole(t *testing.T) {
	const stamp = "2027-01-04T10:00:00.000000001Z "
	chunk := strings.Repeat("x", 16<<10)
	fromDocker := strings.Repeat(stamp+chunk, 200) + "\n2027-01-04T10:00:01.000000000Z \n2027-01-04T10:00:02.000000000Z end\n"

	var fromHost strings.Builder
	MergePast([]*LogReader{NewDockerLogReader(strings.NewReader(fromDocker), "web-1")}, func(l LogLine) error {
		l.Text = l.Source + " " + l.Text
		_, err := fromHost.WriteString(l.String() + "\n")
		return err
	})

	var texts []string
	MergePast([]*LogReader{NewLogReader(strings.NewReader(fromHost.String()), "alpha")}, func(l LogLine) error {
		text, hasContainer := strings.CutPrefix(l.Text, "web-1 ")
		if texts = append(texts, text); !hasContainer {
			t.Errorf("a line begins with %.40q", l.Text)
		}
		return nil
	})

	if len(texts) != 6 || strings.Join(texts, "") != strings.Repeat(chunk, 200)+"end" {
		t.Errorf("got %d lines with %d bytes", len(texts), len(strings.Join(texts, "")))
	}
}
