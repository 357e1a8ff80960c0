package source

// Files in the root of a tree that are no documents, but decide how the documents are read and named.
const (
	IgnoreFile   = ignoreFile
	RevisionFile = ".revision"
)

// IsDocument reports whether files with this name are read.
func IsDocument(name string) bool { return isDocument(name) }

// Filter has the patterns of a file in the syntax of gitignore(5). The zero value ignores nothing.
type Filter struct{ patterns []ignorePattern }

// ParseFilter reads patterns as those of IgnoreFile are read. It drops the warnings about them.
func ParseFilter(content []byte) (Filter, error) {
	w := walker{scan: new(scan)}
	err := w.parseIgnoreFile(content)
	return Filter{w.ignored}, err
}

// Ignores reports whether the patterns leave a path out. The caller must not enter an ignored folder.
func (f Filter) Ignores(name string, isFolder bool) bool {
	return (&walker{ignored: f.patterns}).ignores(name, isFolder)
}
