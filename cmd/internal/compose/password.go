package compose

import (
	"regexp"
	"strings"

	"github.com/poplin-net/poplin/schema/text"
)

var (
	wordStart = text.Pattern(`([a-z])([A-Z])`)
	separator = text.Pattern(`[^a-z]+`)

	// The next three expressions match a name in lower case, with one underscore between its words and without digits.

	// passwordEnd matches the names that end with a word for a password, as in pgpassword or secret_key_base.
	passwordEnd = text.Pattern(`(password|passwd|passphrase|secret|token|(api|secret|access|master|auth|app|private)key|` +
		`(db|admin|root|user|smtp|require)pass|(redis|rediscli|neo_j)_auth|erlang_cookie|` +
		`(^|_)(pass|pwd?|psk|keys?|salt|pepper|credentials?|secrets|tokens))(_base)?$`)
	// passwordInside matches the names that have such a word before others, as in db_password_prod.
	passwordInside = text.Pattern(`(^|_)(password|passwd|passphrase|secret|api_key)_`)
	// setting matches the names that describe a password or a key, and do not hold one.
	setting = text.Pattern(`^(old)?pwd$|(^|_)(public|pub|publishable|site|cache|routing|partition|primary|foreign|sort|gpg)_keys?$|` +
		`(^|_)proxy_pass$|^(next|expo|nuxt)_public_|_(files?|path|dir|directory|name|id|arn|url|uri|endpoint|host|type|mode|method|` +
		`algorithm|algo|scheme|hashers?|encoder|encryption|policy|length|size|ttl|timeout|lifetime|expiry|expiration|age|header|field|` +
		`attribute|prefix|provider|backend|store|driver|engine|command|cmd|regex|pattern|subject|template|enabled|required|` +
		`hostname|domain|language)$`)

	// switchValue matches the values of a switch, and the small numbers of a limit.
	switchValue = text.Pattern(`(?i)^(true|false|yes|no|on|off|y|n|none|null|~|enabled?|disabled?|-?\d{1,3})$`)
	// shellValue matches what a shell in the container replaces: $NAME, ${NAME} and $(COMMAND).
	shellValue = text.Pattern(`^\$([A-Z_]+$|[A-Z0-9]*_[A-Z0-9_]*$|\{\w+\}$|\([a-z</])`)
	// pathValue matches the path of a file. A key in base64 can also start with a slash, so an absolute path needs a known directory
	// or an extension.
	pathValue = text.Pattern(`^(\.{1,2}/|~/|file:/|/(run|etc|var|opt|srv|usr|home|root|mnt|tmp|app|data|config|` +
		`certs?|keys?|secrets?)/)\S*$|^[\w./$-]+\.(pem|key|crt|pub|json|txt|p12|pfx|jks)$`)

	// embedded matches a password inside a value. Its group is the password.
	embedded = []func() *regexp.Regexp{
		text.Pattern(`://[^\s:/@]*:([^\s/@]+)@`),                                // postgres://app:PASSWORD@db
		text.Pattern(`^[\w.$-]+:([^\s@]+)@(?:tcp|unix)\(`),                      // app:PASSWORD@tcp(db)/app
		text.Pattern(`(?i)(?:password|passwd|\bpwd|secret)=["']?([^\s;&"']+)`),  // Host=db;Password=PASSWORD
		text.Pattern(`(?i)[?&](?:\w*token|api_?key)=([^\s&]+)`),                 // https://host/?token=PASSWORD
		text.Pattern(`-----BEGIN [A-Z ]*PRIVATE KEY-----(?:\s|\\n)*([\w+/=]+)`), // a key in PEM
	}
)

// IsPassword guesses whether a variable has a password, a token or a private key: by its name, or because its value is a URL or a
// connection string with one. The value is the text before interpolation. What comes from another variable is no password, even
// with a default, as in ${DB_PASSWORD:-changeme}.
func IsPassword(name, value string) bool {
	value = strings.TrimSpace(MaskVariables(value))

	for _, form := range embedded {
		for _, match := range form().FindAllStringSubmatch(value, -1) {
			if isLiteral(match[1]) {
				return true
			}
		}
	}

	words := strings.ToLower(wordStart().ReplaceAllString(name, "${1}_$2"))
	words = strings.Trim(separator().ReplaceAllString(words, "_"), "_")

	switch {
	case setting().MatchString(words) || !isLiteral(value):
		return false
	case passwordEnd().MatchString(words):
		return true
	}
	return passwordInside().MatchString(words) && strings.Trim(value, "0123456789") != ""
}

// isLiteral reports whether a text, in which a $ stands for each variable, can be a password itself.
func isLiteral(text string) bool {
	return strings.Trim(text, "$:-_ ") != "" &&
		!switchValue().MatchString(text) && !shellValue().MatchString(text) && !pathValue().MatchString(text)
}
