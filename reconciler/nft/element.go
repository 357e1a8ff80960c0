package nft

import (
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/google/nftables"
	"golang.org/x/sys/unix"
)

// rawElement is an element as the kernel returns it.
type rawElement struct {
	key, value []byte
	keyEnd     []byte        // if the key ends with a range
	chain      string        // if the value is a verdict
	end        bool          // whether the key is the end of a range
	count      Count         // in sets with counters
	expires    time.Duration // in sets with timeouts
	err        error         // what Poplin's elements never have
}

// parseElement parses an element. It sets err for anything that Poplin's
// elements never have: timeouts, counters in sets without them, verdicts other
// than goto, and flags other than interval end.
func parseElement(b []byte, counts bool) (e rawElement) {
	for a := range attributes(b) {
		switch a.kind {
		case unix.NFTA_SET_ELEM_KEY:
			v, _ := find(a.data, unix.NFTA_DATA_VALUE)
			e.key = v.data
		case nftables.NFTA_SET_ELEM_KEY_END:
			v, _ := find(a.data, unix.NFTA_DATA_VALUE)
			e.keyEnd = v.data
		case unix.NFTA_SET_ELEM_FLAGS:
			e.end = a.uint32()&unix.NFT_SET_ELEM_INTERVAL_END != 0
			if others := a.uint32() &^ unix.NFT_SET_ELEM_INTERVAL_END; others != 0 {
				e.err = fmt.Errorf("an element has flags %#x", others) // 0x2: catch-all element, without a key
			}
		case unix.NFTA_SET_ELEM_DATA:
			if v, ok := find(a.data, unix.NFTA_DATA_VALUE); ok {
				e.value = v.data
				continue
			}
			verdict, _ := find(a.data, unix.NFTA_DATA_VERDICT)
			code, _ := find(verdict.data, unix.NFTA_VERDICT_CODE)
			chain, _ := find(verdict.data, unix.NFTA_VERDICT_CHAIN)
			if int32(code.uint32()) != unix.NFT_GOTO {
				e.err = fmt.Errorf("an element has verdict %d", int32(code.uint32()))
			}
			e.chain = chain.text()
		case unix.NFTA_SET_ELEM_USERDATA, unix.NFTA_SET_ELEM_PAD:
			// Ignore comments and padding.
		case unix.NFTA_SET_ELEM_EXPR:
			if !counts {
				e.err = errors.New("an element has a counter")
			}
			e.count = parseCounter(a.data)
		case unix.NFTA_SET_ELEM_EXPIRATION:
			if len(a.data) == 8 {
				e.expires = time.Duration(binary.BigEndian.Uint64(a.data)) * time.Millisecond
			}
			fallthrough
		default:
			e.err = fmt.Errorf("an element has an attribute %d", a.kind)
		}
	}
	return e
}
