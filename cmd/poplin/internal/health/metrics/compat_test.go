package metrics

import (
	"regexp"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/internal/compat"
)

// TestCompatibleMetrics checks the types of the metrics, and their series with all labels.
func TestCompatibleMetrics(t *testing.T) {
	compat.Keeps(t, "metrics.txt", regexp.MustCompile(`(?m)^(# TYPE poplin_.*|poplin_\w+(\{.*\})?)`).FindAllString(troubled(), -1))
}
