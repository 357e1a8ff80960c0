package gossip

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"syscall"

	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/schema/text"
)

// keyLength is the length of a gossip key in bytes (AES-256).
const keyLength = 32

// errPublic is the error for a key file that every user may read or write.
var errPublic = errors.New("open to every user")

// readKeys reads a key file. Each line has a base64 key of 32 bytes or is a
// comment that starts with #. The first key encrypts.
func readKeys(path string) ([][]byte, error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	if mode := info.Mode().Perm(); mode&0o007 != 0 {
		return nil, fmt.Errorf("%s: mode %04o: %w", path, mode, errPublic)
	}
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}

	var keys [][]byte
	for i, line := range strings.Split(string(text.Decode(data)), "\n") {
		line = strings.TrimSpace(line)
		if line == "" || line[0] == '#' {
			continue
		}
		key, err := base64.StdEncoding.DecodeString(line)
		if err != nil || len(key) != keyLength {
			return nil, fmt.Errorf("%s:%d: not a base64 key of %d bytes", path, i+1, keyLength)
		}
		keys = append(keys, key)
	}
	if len(keys) == 0 {
		return nil, fmt.Errorf("%s: no key in it", path)
	}
	return keys, nil
}

// keyProblem describes why a key file cannot be used, or that others than root
// may read it. It returns nil if there is no problem.
func keyProblem(path string, err error) *record.Problem {
	private := text.Command("chown -- root: %s; chmod -- 600 %s", path, path)
	unusable := func(what, remedy string) *record.Problem {
		return new(record.Problem{
			Code: "gossip-key-unusable", Subject: "gossip", What: what + ": " + err.Error(), Remedy: remedy,
		}.WithSeverity())
	}

	switch {
	case errors.Is(err, errPublic):
		return unusable("the gossip key is not read", private)
	case errors.Is(err, fs.ErrNotExist):
		return unusable("the gossip key is missing",
			text.Command("copy it from another node; on the first node of a new cluster, run: poplin key new -- %s", path))
	case err != nil:
		return unusable("the gossip key cannot be used", "copy it from another node")
	}

	if info, err := os.Stat(path); err == nil && !isPrivate(info) {
		return new(record.Problem{
			Code: "gossip-key-readable", Subject: "gossip",
			What: fmt.Sprintf("users other than root can read %s, and join the cluster with this key", path), Remedy: private,
		})
	}
	return nil
}

// isPrivate reports whether only root, or the user of this process, has access
// to a file.
func isPrivate(info fs.FileInfo) bool {
	owner := info.Sys().(*syscall.Stat_t).Uid
	return info.Mode().Perm()&0o077 == 0 && (owner == 0 || int(owner) == os.Geteuid())
}

// KeyDigest returns 8 hexadecimal digits that identify a key.
func KeyDigest(key []byte) string {
	sum := sha256.Sum256(append([]byte("poplin gossip key "), key...))
	return hex.EncodeToString(sum[:4])
}

// maxDigests is the maximum number of key digests that a node publishes.
const maxDigests = 4

func keyDigests(keys [][]byte) []string {
	out := make([]string, 0, len(keys))
	for _, key := range keys[:min(len(keys), maxDigests)] {
		out = append(out, KeyDigest(key))
	}
	return out
}
