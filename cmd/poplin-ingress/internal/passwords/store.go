// Package passwords checks the passwords of basic authentication with a bounded share of one processor.
//
//	store.go    the users, from the table or from files of the host
//	check.go    bcrypt, and the cache of its successes
//	queue.go    whose check runs next, and when
package passwords

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"

	"golang.org/x/crypto/bcrypt"
	"golang.org/x/sync/singleflight"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/text"
)

const maxFileSize = 1 << 20

// Store has the users of a proxy's routes. It is safe for concurrent use.
type Store struct {
	configDir string
	sources   atomic.Pointer[map[schema.Name]*source]

	compare func(hash, password []byte) error
	salt    string // of the digests of logins
	running singleflight.Group
	queue   *queue

	mu       sync.RWMutex
	accepted map[digest]bool
}

// New returns a store without users.
func New(configDir string) *Store {
	s := &Store{
		configDir: configDir, compare: bcrypt.CompareHashAndPassword, salt: rand.Text(), queue: newQueue(), accepted: map[digest]bool{},
	}
	s.SetTable(new(ingress.Table))
	return s
}

// SetTable replaces the users.
func (s *Store) SetTable(t *ingress.Table) {
	sources := map[schema.Name]*source{}
	for i := range t.Routes {
		p := t.Routes[i].Options.Password
		if p == nil || t.Routes[i].Refused || sources[p.Secret] != nil || !filepath.IsLocal(p.File()) {
			continue
		}

		from := new(source)
		if hashes, found := t.Passwords[p.Secret.String()]; found {
			from.last.Store(newUsers(hashes))
		} else {
			from.path = filepath.Join(s.configDir, p.File())
		}
		sources[p.Secret] = from
	}

	s.sources.Store(&sources)
}

// Failure says why the users of a Secret are unavailable, or returns "". It always reads their file, and so notices what
// requests miss, such as a new owner.
func (s *Store) Failure(secret schema.Name) (reason, remedy string) {
	from := (*s.sources.Load())[secret]
	if from == nil || from.path == "" {
		return "", ""
	}

	err := from.read().err
	if err == nil {
		return "", ""
	}
	if pathErr, ok := errors.AsType[*fs.PathError](err); ok {
		err = pathErr.Err
	}

	return fmt.Sprintf("there is no Secret %s, and %s cannot be used: %v", secret, from.path, err),
		"commit the Secret, or write that file with `htpasswd -B`, readable by the user " + ingress.Program
}

// usersOf returns the present users of a Secret.
func (s *Store) usersOf(secret schema.Name) *users {
	from := (*s.sources.Load())[secret]
	if from == nil {
		return &users{err: fs.ErrNotExist}
	}

	last := from.last.Load()
	if from.path == "" {
		return last
	}

	if info, err := os.Stat(from.path); err == nil && last != nil && isUnchanged(last.file, info) {
		return last
	}
	return from.read()
}

func isUnchanged(a, b fs.FileInfo) bool {
	return os.SameFile(a, b) && a.ModTime().Equal(b.ModTime()) && a.Size() == b.Size() && a.Mode() == b.Mode()
}

// source is a Secret of the table, or a file.
type source struct {
	path string // or ""
	last atomic.Pointer[users]
}

func (s *source) read() *users {
	info, err := os.Stat(s.path)
	if err != nil {
		return &users{err: err}
	}

	hashes, err := readHashes(s.path, info)
	u := newUsers(hashes)
	u.file = info
	u.err = err

	s.last.Store(u)
	return u
}

// readHashes refuses pipes and devices, on which it could block.
func readHashes(path string, info fs.FileInfo) (map[string]string, error) {
	if !info.Mode().IsRegular() || info.Size() > maxFileSize {
		return nil, errors.New("it is not a regular file of at most 1 MiB")
	}

	content, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	return schema.ParsePasswords(string(text.Decode(content)))
}

// users is one version of a source.
type users struct {
	hashes  map[string]string
	maxCost int
	file    fs.FileInfo // or nil
	err     error
}

func newUsers(hashes map[string]string) *users {
	u := &users{hashes: hashes, maxCost: bcrypt.MinCost}
	for _, hash := range hashes {
		cost, _ := bcrypt.Cost([]byte(hash)) // an invalid hash matches no password
		u.maxCost = max(u.maxCost, cost)
	}
	return u
}
