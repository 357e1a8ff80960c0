package linux

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/poplin-net/poplin/reconciler/object"
)

// Settings of connection tracking.
const (
	conntrackMax     = "net/netfilter/nf_conntrack_max"
	conntrackBuckets = "net/netfilter/nf_conntrack_buckets"
	conntrackLiberal = "net/netfilter/nf_conntrack_tcp_be_liberal"
	conntrackTimes   = "net/netfilter/nf_conntrack_timestamp"
)

// readConntrack returns which settings of connection tracking this process can change.
func readConntrack() object.Conntrack {
	isWritable := func(name string) bool { return unix.Access(filepath.Join(procSys, name), unix.W_OK) == nil }

	c := object.Conntrack{Tunable: isWritable(conntrackLiberal), Resizable: isWritable(conntrackMax) && isWritable(conntrackBuckets)}
	c.Timestamps = isWritable(conntrackTimes)
	if c.Resizable {
		c.CPUs = runtime.NumCPU()
	}
	return c
}

// ConntrackUsage is the number of entries in this namespace's conntrack table,
// and its maximum. Both are 0 without conntrack.
type ConntrackUsage struct{ Count, Max int }

// Full reports whether at least 95% of the table is used. A table that clients
// keep filling is not completely full at every moment.
func (t ConntrackUsage) Full() bool { return t.Max > 0 && t.Count >= t.Max-t.Max/20 }

// ReadConntrackUsage reads the conntrack counters of the process's namespace.
func ReadConntrackUsage() (t ConntrackUsage, err error) {
	for name, to := range map[string]*int{"nf_conntrack_count": &t.Count, "nf_conntrack_max": &t.Max} {
		text, err := readProcSys("net/netfilter/" + name)
		if errors.Is(err, fs.ErrNotExist) {
			return ConntrackUsage{}, nil
		}
		if err == nil {
			*to, err = strconv.Atoi(strings.TrimSpace(string(text)))
		}
		if err != nil {
			return ConntrackUsage{}, fmt.Errorf("tracked connections: %w", err)
		}
	}
	return t, nil
}
