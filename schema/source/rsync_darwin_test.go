package source

import "testing"

// needRsync does without hosttest, which builds only on Linux.
func needRsync(t *testing.T) { t.Skip("needs rsync on Linux") }
