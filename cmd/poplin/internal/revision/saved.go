package revision

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/poplin-net/poplin/overlay/durable"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/source"
)

// Restore follows the last good copy, if there is one.
func (f *Follower) Restore() {
	var tree source.Tree
	err := durable.Load(f.stateDir, durable.Documents, &tree)
	f.writeMu.Lock()
	defer f.writeMu.Unlock()
	f.mu.Lock()
	defer f.mu.Unlock()
	f.restoreHistory()
	if err == nil && tree.Digest == "" && tree.Files == nil {
		return
	}
	if err == nil && tree.Digest != source.Digest(tree.Files) {
		err = &durable.DamagedError{Path: durable.Documents.In(f.stateDir), Err: errors.New("the files do not match their digest")}
	}
	if err != nil {
		f.copyProblem = fmt.Sprintf("cannot read the saved copy of the documents: %v", err)
		f.log.Error("cannot read the saved copy of the documents", "error", err)
		return
	}
	tree.Dangling = f.restoreLinks()
	f.written = tree
	config, diagnostics := f.parser.ParseSaved(tree.Files)
	if config == nil {
		f.copyProblem = fmt.Sprintf("the saved copy of the documents is no longer valid: %d errors", diagnostics.Errors())
		return
	}
	f.current = &Revision{Config: config, ID: tree.Label(), Digest: tree.Digest, Files: tree.Files, Accepted: time.Now()}
	f.fallback = fallback{tree: tree, last: version{f.current, tree}}
	f.log.Info("revision restored", "revision", f.current.ID)
}

// Save writes the confirmed revision as the last good copy, if it has changed.
// This is slow for a large tree, so the host is updated first. If it fails, for
// example because the disk is full, the node still follows the documents and
// status reports the problem.
func (f *Follower) Save() {
	f.writeMu.Lock()
	defer f.writeMu.Unlock()
	defer f.saveHistory()
	f.mu.Lock()
	tree := f.unsaved
	f.mu.Unlock()
	if tree == nil {
		return
	}
	var err error
	if !tree.SameVersion(f.written) {
		f.written = source.Tree{}
		if err = durable.Save(f.stateDir, durable.Documents, savedTree(*tree)); err == nil {
			f.written = *tree
		}
	}
	if err == nil {
		err = f.saveLinks(tree.Dangling)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.unsaved != tree {
		return // a newer tree has to be saved
	}
	if err != nil {
		f.copyProblem = fmt.Sprintf("cannot save a copy of the documents: %v", err)
		f.log.Error("cannot save a copy of the documents", "error", err)
		return
	}
	f.unsaved, f.copyProblem = nil, ""
}

// savedTree writes the JSON of a tree file by file. As a whole it would take four
// times the memory of the documents.
type savedTree source.Tree

// WriteTo implements io.WriterTo.
func (t savedTree) WriteTo(w io.Writer) (int64, error) {
	files := t.Files
	t.Files = []schema.File{}
	frame, err := json.Marshal(source.Tree(t))
	if err != nil {
		return 0, err
	}

	// Quotes in strings are escaped, so only the key can match.
	const key = `"files":[`
	head, tail, _ := bytes.Cut(frame, []byte(key))
	var text bytes.Buffer
	text.Write(head)
	text.WriteString(key)

	var written int64
	encoder := json.NewEncoder(&text)
	for i := range files {
		if i > 0 {
			text.WriteByte(',')
		}
		if err := encoder.Encode(&files[i]); err != nil {
			return written, err
		}
		text.Truncate(text.Len() - 1) // the newline

		n, err := text.WriteTo(w)
		if written += n; err != nil {
			return written, err
		}
	}

	text.Write(tail)
	n, err := text.WriteTo(w)
	return written + n, err
}

// Unsaved reports whether Save has something to do.
func (f *Follower) Unsaved() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.unsaved != nil || f.history.unsaved
}
