//gate:norace The package has no goroutines.

package state

import (
	"crypto/sha256"
	"fmt"
	"testing"
)

// Release 0.5.0 has stored digests of these encodings. Another one would replace a container, or report a change that nobody made.
func TestDigestOfTextThatIsNotUTF8(t *testing.T) {
	for content, encoded := range map[string]string{
		"\x30\x82\x01\xff":     `"0\ufffd\u0001\ufffd"`,
		"# f\xfcr\nA=1\n":      `"# f\ufffdr\nA=1\n"`,
		"caf\xe9":              `"caf\ufffd"`,
		"\ufffd":               "\"\ufffd\"",
		"<\xe2\x82\ufffd\xffé": `"\u003c\ufffd\ufffd` + "\ufffd" + `\ufffdé"`,
	} {
		if got, want := Digest(content), fmt.Sprintf("%.16x", sha256.Sum256([]byte(encoded))); got != want {
			t.Errorf("%q has the digest %s, want %s", content, got, want)
		}
	}
}
