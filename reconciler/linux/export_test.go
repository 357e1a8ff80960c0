package linux

// KnowsFile reports whether the next observation trusts the stamp of a file.
func (t *Target) KnowsFile(path string) bool { return t.files[path].stamp != fileStamp{} }
