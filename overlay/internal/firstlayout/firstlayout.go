// Package firstlayout converts state files of the first layout (commit 5e0e361) to
// the data of version 1.
//
// Both layouts say "version": 1. In the first one the other fields stand beside the
// version; since then they are below "data". The package moves JSON values and uses
// no type of the daemon, so that later changes of those types cannot change its result.
package firstlayout

import (
	"archive/tar"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
)

// Files that only the first layout has, relative to the state directory.
const (
	GenerationFile = "generation"
	DocumentsFile  = "revision/tree.tar"
)

// object is a JSON object whose values stay encoded. Stamps and inodes would not
// survive a conversion to float64.
type object map[string]json.RawMessage

// move moves fields to another object, or renames them. names maps old names to new ones.
func (o object) move(to object, names map[string]string) {
	for old, name := range names {
		if value, found := o[old]; found {
			delete(o, old)
			to[name] = value
		}
	}
}

// requiredFields has a field that each file always had. It tells the first layout from
// a damaged file, which must not be read as an empty one.
var requiredFields = map[string]string{
	"node-id": "id", "claims": "claims", "ledger": "entries", "namespaces.json": "namespaces", "files.json": "files",
	"sysctls.json": "sysctls", "pods.json": "pods", "backend.json": "announced", "ready.json": "ready",
}

// Convert converts text, the content of the file at path. It may read other files
// of that directory.
func Convert(path string, text []byte) (json.RawMessage, error) {
	dir, name := filepath.Split(path)

	var o object
	if err := json.Unmarshal(text, &o); err != nil {
		return nil, err
	}
	if field, known := requiredFields[name]; !known || o[field] == nil {
		return nil, errors.New("it has no data")
	}
	delete(o, "version")

	var err error
	switch name {
	case "pods.json":
		return o["pods"], nil
	case "sysctls.json":
		return convertSysctls(dir, o["sysctls"])
	case "node-id":
		// Without the file, the node learns its generation from the ledger or its peers.
		readOptional(dir, GenerationFile).move(o, map[string]string{"generation": "generation"})
	case "namespaces.json":
		o.move(o, map[string]string{"namespaces": "inodes"})
	case "ready.json":
		o.move(o, map[string]string{"ready": "pods"})
	case "ledger":
		o.move(o, map[string]string{"departed": "removed"})
		if o["records"] != nil {
			o["records"], err = convertEach(o["records"], convertRecord)
		}
	}

	if err != nil {
		return nil, err
	}
	return json.Marshal(o)
}

// readOptional returns the fields of a file, or none if it cannot be read.
func readOptional(dir, name string) object {
	var o object
	if text, err := os.ReadFile(filepath.Join(dir, name)); err != nil || json.Unmarshal(text, &o) != nil {
		return nil
	}
	return o
}

// convertEach converts the objects of a JSON array.
func convertEach(array json.RawMessage, convert func(object) error) (json.RawMessage, error) {
	var list []object
	if err := json.Unmarshal(array, &list); err != nil {
		return nil, err
	}

	for _, o := range list {
		if o == nil {
			return nil, errors.New("a list contains null")
		}
		if err := convert(o); err != nil {
			return nil, err
		}
	}
	return json.Marshal(list)
}

// convertSysctls adds the boot in which Poplin changed a setting. Without it the daemon
// would conclude that another program enabled forwarding, and that the host is a router.
func convertSysctls(dir string, sysctls json.RawMessage) (json.RawMessage, error) {
	boot := readOptional(dir, "ready.json")["boot"]
	if boot == nil {
		boot = readOptional(dir, "namespaces.json")["bootID"]
	}

	return convertEach(sysctls, func(o object) error {
		if boot != nil && o["already"] == nil {
			o["bootID"] = boot
		}
		return nil
	})
}

// convertRecord converts what a node has published.
func convertRecord(r object) (err error) {
	r.move(r, map[string]string{"u": "underlay", "k": "publicKey", "m": "mtu", "r": "revision", "s": "digest", "h": "hostPods"})

	if r["j"] != nil {
		var rejected object
		if err := json.Unmarshal(r["j"], &rejected); err != nil {
			return err
		}
		delete(r, "j")

		rejected.move(rejected, map[string]string{"r": "revision", "e": "error"})
		if r["rejected"], err = json.Marshal(rejected); err != nil {
			return err
		}
	}

	backend := object{}
	r.move(backend, map[string]string{"d": "kind", "q": "port", "w": "vni", "f": "mac", "dr": "direct"})
	if backend["mac"] != nil {
		if backend["mac"], err = convertMAC(backend["mac"]); err != nil {
			return err
		}
	}

	r["backend"], err = json.Marshal(backend)
	return err
}

// convertMAC converts a MAC address from text to an array of numbers.
func convertMAC(value json.RawMessage) (json.RawMessage, error) {
	var text string
	if err := json.Unmarshal(value, &text); err != nil {
		return nil, err
	}

	mac, err := net.ParseMAC(text)
	if err != nil {
		return nil, err
	}
	return json.Marshal([6]byte(mac))
}

// documents is the saved copy of the documents in version 1.
type documents struct {
	manifest
	Files []document `json:"files"`
}

type manifest struct {
	Root     string `json:"root"`
	Resolved string `json:"resolved"`
	Revision string `json:"revision"`
	Branch   string `json:"branch,omitempty"`
	Digest   string `json:"digest"`
}

type document struct {
	Path    string `json:"path"`
	Content []byte `json:"content"`
}

// ConvertDocuments converts the content of DocumentsFile: a manifest, followed by the
// files below tree/. The reader of the result compares the files with the digest.
func ConvertDocuments(r io.Reader) (json.RawMessage, error) {
	archive := tar.NewReader(r)
	if _, err := archive.Next(); err != nil {
		return nil, err
	}

	var out documents
	if err := json.NewDecoder(archive).Decode(&out.manifest); err != nil {
		return nil, fmt.Errorf("manifest: %w", err)
	}

	for {
		header, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return json.Marshal(out)
		}
		if err != nil {
			return nil, err
		}

		content, err := io.ReadAll(archive)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", header.Name, err)
		}
		out.Files = append(out.Files, document{strings.TrimPrefix(header.Name, "tree/"), content})
	}
}
