package targets

import (
	"encoding/base64"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/poplin-net/poplin/schema/text"
)

// Limits of a message, in bytes. ntfy turns a text of more than 4,096 bytes
// into an attachment.
const (
	maxTitle = 250
	maxText  = 3900
)

// plainTitle returns s as one line of limited length.
func plainTitle(s string) string {
	return Shorten(strings.Join(strings.Fields(plainText(s)), " "), maxTitle)
}

// plainText returns s as valid UTF-8 of limited length. It replaces control
// characters other than line feeds and tabs, and those that reorder text.
func plainText(s string) string {
	s = strings.Map(func(r rune) rune {
		switch {
		case r == '\n' || r == '\t':
			return r
		case r == '\r' || r == '\u2028' || r == '\u2029':
			return ' '
		case unicode.IsControl(r) || unicode.Is(unicode.Bidi_Control, r):
			return utf8.RuneError
		}
		return r
	}, strings.ReplaceAll(s, "\r\n", "\n"))
	return Shorten(s, maxText)
}

// Shorten returns s, or its start and an ellipsis if s has more than limit bytes.
// It cuts between words, unless that would lose more than two thirds.
func Shorten(s string, limit int) string {
	if len(s) <= limit {
		return s
	}

	start := text.Truncate(s, limit-len("…"))
	if end := strings.LastIndexAny(s[:len(start)+1], " \n"); end >= len(start)/3 {
		start = start[:end]
	}
	return start + "…"
}

// encodeHeader returns a title as the value of a header for a receiver that
// decodes RFC 2047. It puts separator between encoded words.
//
// Package mime leaves all ASCII unchanged. A title that looks like an encoded
// word would then be decoded, and could produce any character.
func encodeHeader(title, separator string) string {
	if !strings.Contains(title, "=?") && !strings.ContainsFunc(title, func(r rune) bool { return r > unicode.MaxASCII }) {
		return title
	}

	var words []string
	for title = strings.ToValidUTF8(title, ""); title != ""; {
		part := text.Truncate(title, 39) // keeps "Subject: " and one word within 76 columns
		words = append(words, "=?UTF-8?B?"+base64.StdEncoding.EncodeToString([]byte(part))+"?=")
		title = title[len(part):]
	}
	return strings.Join(words, separator)
}
