package secrets

import (
	"fmt"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/internal/compose"
	"github.com/poplin-net/poplin/cmd/internal/sops"
	"github.com/poplin-net/poplin/schema/text"
)

// sops reads each line of an env file as NAME=VALUE, and leaves the name readable. If a value has a second line with an equals sign,
// as base64 does at its end, the start of that line becomes a name.

var (
	validName  = text.Pattern(`^[\x{feff}\s]*(export\s+)?[\pL\pN_.\[\]-]+\s*$`)
	base64Text = text.Pattern(`^[A-Za-z0-9+/]+$`)
)

// wrapWidths are the lengths of the lines that openssl and base64 write.
var wrapWidths = []int{64, 76}

// checkLines returns an error if sops would leave a part of a value in a plain env file readable.
func checkLines(plain []byte) error {
	all := compose.Assignments(plain)
	for i, a := range all {
		if a.EndLine > a.Line || (i+1 < len(all) && len(a.Value) >= wrapWidths[0] && isEndOfBase64(all[i+1])) {
			return fmt.Errorf("the value of %.60s has several lines, and sops takes only lines NAME=VALUE; "+
				`join them, write a line break as \n in double quotes, or encrypt the file as a whole, as NAME.env.sops`, a.Name)
		}
	}

	for i, line := range strings.Split(string(plain), "\n") {
		name, _, isVariable := strings.Cut(strings.TrimSpace(line), "=")
		if isVariable && !strings.HasPrefix(name, "#") && !validName().MatchString(name) {
			return fmt.Errorf("line %d starts with no name, which sops would leave readable; write each value in one line", i+1)
		}
	}
	return nil
}

// isEndOfBase64 reports whether a line that reads as NAME= or NAME== is base64 with its padding.
func isEndOfBase64(a compose.Assignment) bool {
	isPadded := strings.Trim(a.Value, "=") == "" && (len(a.Name)+1+len(a.Value))%4 == 0
	return isPadded && base64Text().MatchString(a.Name) && a.Name != strings.ToUpper(a.Name)
}

// isRestOfValue guesses whether the name of an encrypted variable belongs to the value before it. It needs no key, because an
// encrypted value is as long as the plain one.
func isRestOfValue(entries []sops.Entry, i int) bool {
	e := entries[i]
	if e.IsComment || i == 0 || entries[i-1].Sealed == nil {
		return false
	}
	if !validName().MatchString(e.Name) {
		return true
	}

	// After the first equals sign, base64 leaves at most another one, and a closing quote.
	padding := 4 - len(e.Name)%4
	rest := len(e.Text)
	if e.Sealed != nil {
		rest = len(e.Sealed.Data)
	}
	if !base64Text().MatchString(e.Name) || padding > 2 || rest < padding-1 || rest > padding+1 {
		return false
	}

	// A name in capitals, as in WORKERS=4, counts only after an opening quote and exactly one line of base64.
	above := len(entries[i-1].Sealed.Data)
	if e.Name == strings.ToUpper(e.Name) {
		return rest == padding && slices.Contains(wrapWidths, above-1)
	}

	looksRandom := len(e.Name) >= 12 && e.Name != strings.ToLower(e.Name) && strings.ContainsAny(e.Name, "0123456789")
	return looksRandom || (above >= wrapWidths[0] && above <= wrapWidths[1]+len(`"base64:`)+1)
}
