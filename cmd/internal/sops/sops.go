// Package sops reads the encrypted files of the program sops (https://getsops.io), in its formats dotenv and binary.
//
// It needs no key, because names and recipients are in clear. So `poplin validate` refuses what a host would, as far as that is
// possible without decrypting. Only poplin-deploy decrypts. The library of sops would add over a hundred modules.
//
// Faults of a file are deploy.Error values without the file's name. None quotes a value.
package sops

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/schema/text"
)

// MaxSize limits an encrypted file.
const MaxSize = 1 << 20

// File is an encrypted file.
type File struct {
	// Entries are the lines of an env file. Any other file has one, with the name "data".
	Entries []Entry
	// Keys has the file's data key, encrypted with age, by recipient; see Recipient.
	Keys map[string]string
	// OtherKeys counts the keys of PGP and of key services that can also decrypt the data key.
	OtherKeys int

	// MAC is a digest of the values, and LastModified its additional data.
	MAC          Sealed
	LastModified string
	// MACOnlyEncrypted says that the MAC leaves out plain values.
	MACOnlyEncrypted bool
}

// Entry is a variable or a comment.
type Entry struct {
	Line      int
	IsComment bool
	Name      string
	// Text is the value as the file has it. Sealed is nil if that is plain.
	Text   string
	Sealed *Sealed
}

// Sealed is a value that is encrypted with AES-256-GCM.
type Sealed struct{ Data, IV, Tag []byte }

// Recipient returns a public key without the comment of an SSH key.
func Recipient(key string) string {
	fields := strings.Fields(key)
	if len(fields) > 1 && strings.HasPrefix(fields[0], "ssh-") {
		return fields[0] + " " + fields[1]
	}
	return cmp.Or(fields...)
}

// Recipients returns the keys of Keys, sorted.
func (f *File) Recipients() []string { return slices.Sorted(maps.Keys(f.Keys)) }

// Damaged returns the error for a file that sops has not written like this.
func Damaged(format string, args ...any) error {
	return deploy.Error{
		What:   "it is damaged: " + fmt.Sprintf(format, args...),
		Remedy: "take the last good version from git, and repeat the change with `sops edit`; git cannot merge such a file",
	}
}

var errNotEncrypted = deploy.Error{
	What:   "it is not encrypted, or not in the format that belongs to its name",
	Remedy: "run `sops encrypt --in-place` for it; if it was committed in plain text, change its passwords",
}

// ReadFile returns the content for Parse. It follows only links that stay in dir, and stops after MaxSize is exceeded.
func ReadFile(dir, name string) ([]byte, error) {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil, err
	}
	defer root.Close()

	if info, err := root.Stat(name); err != nil || !info.Mode().IsRegular() {
		return nil, deploy.Error{What: "it is a link that leads to no committed file", Remedy: "correct the link"}
	}

	f, err := root.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()

	return io.ReadAll(io.LimitReader(f, MaxSize+1))
}

// Parse reads a file. Its name selects the format, as for sops.
func Parse(name string, content []byte) (*File, error) {
	switch {
	case len(content) > MaxSize:
		return nil, deploy.Error{What: "it is larger than 1 MiB", Remedy: "encrypt only passwords and keys, and put data into a volume"}
	case IsEnvFile(name):
		return parseEnv(string(WithUnixLines(content)))
	case IsEncryptedEnv(content):
		return nil, deploy.Error{
			What:   "it has the format of env files, which does not belong to its name",
			Remedy: "rename it to " + strings.TrimSuffix(path.Base(PlainName(name)), ".env") + ".sops.env",
		}
	}
	return parseBinary(content)
}

var convertedMAC = text.Pattern(`(?m)^sops_mac=.*\r$`)

// WithUnixLines undoes the conversion of an env file to CRLF, which sops cannot read. In other files, a CR is part of a value.
func WithUnixLines(content []byte) []byte {
	if !convertedMAC().Match(content) {
		return content
	}
	return bytes.ReplaceAll(content, []byte("\r\n"), []byte("\n"))
}

// IsEncryptedEnv reports whether sops has written an env file, whatever its name is.
func IsEncryptedEnv(content []byte) bool { return bytes.Contains(content, []byte("\nsops_mac=ENC[")) }

// metadata has the settings of a file, with nested names flattened as in the format dotenv.
type metadata map[string]string

func parseEnv(content string) (*File, error) {
	if !IsEncryptedEnv([]byte("\n" + content)) {
		return nil, errNotEncrypted
	}

	settings := metadata{}
	var entries []Entry
	for i, line := range strings.Split(content, "\n") {
		name, value, isVariable := strings.Cut(line, "=")
		setting, isSetting := strings.CutPrefix(name, "sops_")

		switch {
		case line == "":
		case line[0] == '#':
			entries = append(entries, Entry{Line: i + 1, IsComment: true, Text: line[1:]})
		case !isVariable:
			return nil, Damaged("line %d is not NAME=VALUE", i+1)
		case isSetting:
			settings[setting] = strings.ReplaceAll(value, `\n`, "\n")
		default:
			entries = append(entries, Entry{Line: i + 1, Name: name, Text: value})
		}
	}
	return newFile(entries, settings)
}

func parseBinary(content []byte) (*File, error) {
	var document struct {
		Data *string                    `json:"data"`
		SOPS map[string]json.RawMessage `json:"sops"`
	}

	switch err := json.Unmarshal(content, &document); {
	case err != nil && bytes.Contains(content, []byte(`"data": "ENC[`)):
		return nil, Damaged("it is no valid JSON")
	case err != nil || document.Data == nil || document.SOPS == nil:
		return nil, errNotEncrypted
	}

	settings := metadata{}
	for name, value := range document.SOPS {
		settings.add(name, value)
	}
	return newFile([]Entry{{Line: 2, Name: "data", Text: *document.Data}}, settings)
}

// add takes a setting of the format binary. Of lists, it keeps the objects whose fields are texts.
func (m metadata) add(name string, value json.RawMessage) {
	var text string
	var list []map[string]json.RawMessage

	switch {
	case json.Unmarshal(value, &text) == nil:
		m[name] = text
	case json.Unmarshal(value, &list) != nil:
		m[name] = string(value)
	}

	for i, object := range list {
		for field, value := range object {
			_ = json.Unmarshal(value, &text) // a list has no key of age
			m[fmt.Sprintf("%s__list_%d__map_%s", name, i, field)] = text
		}
	}
}

func newFile(entries []Entry, settings metadata) (*File, error) {
	f := &File{
		Entries: entries, Keys: map[string]string{},
		LastModified: settings["lastmodified"], MACOnlyEncrypted: settings["mac_only_encrypted"] == "true",
	}

	for name, value := range settings {
		switch key, isRecipient := strings.CutSuffix(name, "_recipient"); {
		case strings.HasPrefix(name, "key_groups__"):
			return nil, deploy.Error{What: "it needs keys of several groups, and a host has only one", Remedy: "give its rule one key group"}
		case isRecipient:
			f.Keys[Recipient(value)] = settings[key+"_enc"]
		case strings.HasSuffix(name, "__map_enc") && !strings.HasPrefix(name, "age__"):
			f.OtherKeys++
		}
	}

	mac := parseSealed(settings["mac"], "str")
	if mac == nil || f.LastModified == "" {
		return nil, Damaged("its MAC is incomplete")
	}
	f.MAC = *mac

	for i := range f.Entries {
		if err := f.Entries[i].parse(settings); err != nil {
			return nil, err
		}
	}
	return f, nil
}

// parse sets Sealed. It refuses a plain value unless a setting of the file may have left it so.
func (e *Entry) parse(settings metadata) error {
	if e.IsComment {
		e.Sealed = parseSealed(e.Text, "comment")
		return nil
	}

	suffix := settings["unencrypted_suffix"]
	if e.Text == "" || (suffix != "" && strings.HasSuffix(e.Name, suffix)) {
		return nil
	}

	selectors := []string{"encrypted_suffix", "encrypted_regex", "unencrypted_regex", "encrypted_comment_regex", "unencrypted_comment_regex"}
	switch e.Sealed = parseSealed(e.Text, "str"); {
	case e.Sealed != nil:
		return nil
	case sealedValue().MatchString(e.Text) && !strings.HasSuffix(e.Text, ",type:str]"):
		return deploy.Error{
			What:   fmt.Sprintf("the value of %.60q is no text, so sops may have changed it", e.Name),
			Remedy: "set it again with `sops edit`; for `sops set`, a value needs double quotes",
		}
	case strings.HasPrefix(e.Text, "ENC["):
		return Damaged("the value in line %d is incomplete", e.Line)
	case slices.ContainsFunc(selectors, func(name string) bool { return settings[name] != "" }):
		return nil
	}

	return deploy.Error{
		What:   fmt.Sprintf("the value of %.60q in line %d is not encrypted", e.Name, e.Line),
		Remedy: "undo that edit, and repeat it with `sops edit`; if it was committed, choose another password",
	}
}

var sealedValue = text.Pattern(`^ENC\[AES256_GCM,data:([^,]+),iv:([^,]+),tag:([^,]+),type:(\w+)\]$`)

// parseSealed returns nil unless a text is an encrypted value of some type.
func parseSealed(text, kind string) *Sealed {
	match := sealedValue().FindStringSubmatch(text)
	if match == nil || match[4] != kind {
		return nil
	}

	var s Sealed
	for i, part := range []*[]byte{&s.Data, &s.IV, &s.Tag} {
		decoded, err := base64.StdEncoding.DecodeString(match[i+1])
		if err != nil {
			return nil
		}
		*part = decoded
	}
	return &s
}
