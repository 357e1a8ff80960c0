package daemon

import (
	"strings"
	"testing"

	"github.com/poplin-net/poplin/overlay/record"
)

func TestPodNameOnLongNodes(t *testing.T) {
	for length, want := range map[int]string{6: "web-1-", 57: "web-1-", 60: "we-", 61: "w-", 62: "web-1-", 63: "web-1-", 100: "web-1-"} {
		node := strings.Repeat("n", length)
		pod := record.Pod{Namespace: "default", Name: podName("Web_1", node)}
		if err := pod.Check(); err != nil || pod.Name != want+node {
			t.Errorf("node name of %d characters: pod %s, %v", length, pod.Name, err)
		}
	}
}
