package gitsync

import (
	"errors"
	"regexp"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/schema/text"
)

// cause is the kind of a failed fetch. It is "" if the kind is unknown.
type cause string

const (
	loginFailed    cause = "login-failed" // the SSH server does not accept the key
	accessDenied   cause = "access-denied"
	rateLimited    cause = "rate-limited"
	unknownHostKey cause = "unknown-host-key"
	missingBranch  cause = "missing-branch"
	stalled        cause = "stalled"
	unreachable    cause = "unreachable" // the network or the server is out of order
)

// causePatterns match the messages of git and ssh. The first match counts. The last pattern matches
// the words of a server, which a banner may also have.
var causePatterns = []struct {
	cause   cause
	pattern func() *regexp.Regexp
}{
	{missingBranch, text.Pattern(`(?m)^fatal: couldn't find remote ref`)},
	{unknownHostKey, text.Pattern(`Host key verification failed`)},
	{loginFailed, text.Pattern(`Permission denied \([a-z]|Too many authentication failures`)},
	{rateLimited, text.Pattern(`(returned error:|HTTP) 429`)},
	{accessDenied, text.Pattern(`(returned error:|HTTP) 40[13]` +
		`|fatal: (Authentication failed|could not read (Username|Password)|repository '.*' not found|remote error: access denied)`)},
	{stalled, text.Pattern(`timed out during banner exchange`)},
	{unreachable, text.Pattern(`(?m)^ssh: |(?i:connection (closed|reset|refused|timed out)|closed by remote host|broken pipe)` +
		`|(returned error:|HTTP) 5\d\d|(early|unexpected|:) EOF|Could not resolve|Failed to connect|(dial|read) tcp|timeout\b`)},
	{accessDenied, text.Pattern(`(?s)(` + refusalExpression + `).*fatal: Could not read from remote repository`)},
}

// causeOf returns the kind of the error of a fetch. It reads all messages of a program, not their summary.
func causeOf(err error) cause {
	if errors.Is(err, errStalled) {
		return stalled
	}
	failure, ok := errors.AsType[*commandError](err)
	if !ok {
		return registryCause(err)
	}

	output := withoutBanner(failure.output)
	for _, p := range causePatterns {
		if p.pattern().MatchString(output) {
			return p.cause
		}
	}
	return ""
}

// withoutBanner drops the free text before the first marked error, unless that error is only git's last word.
func withoutBanner(output string) string {
	offset := 0
	for line := range strings.Lines(output) {
		if text := strings.TrimSpace(line); marked().MatchString(text) && !noise().MatchString(text) {
			return output[offset:]
		}
		offset += len(line)
	}
	return output
}

var (
	// noise matches the lines that say nothing about the cause of a failure: progress, dividers and general advice.
	noise = text.Pattern(`^(remote: *)?((Enumerating|Counting|Compressing|Receiving|Unpacking) objects|Resolving deltas|Total \d)` +
		`|^(remote:)?[^\pL\pN]*$|^(hint:|Warning: Permanently added|\*\* (WARNING: connection is|This session may|The server may))` +
		`|^(fatal: Could not read from remote repository|Please make sure you have|and the repository exists)`)

	// marked matches the lines that a program has marked as errors, and the errors of ssh, which have no common mark.
	marked = text.Pattern(`^(remote: *)?(?i:fatal|error):|^(ssh|kex_exchange_identification|client_loop): ` +
		`|^(Load key|Unable to negotiate|Received disconnect|Host key |No \S+ host key|Connection (closed|reset|timed out|to \S+ ))` +
		`|Permission denied \([a-z]`)

	// sufficient matches the errors that no free text before them can explain further.
	sufficient = text.Pattern(`^fatal: couldn't find remote ref|^Host key verification failed|Permission denied \([a-z]`)

	// refusalWords matches the free text in which a server refuses a client.
	refusalWords = text.Pattern(refusalExpression)
)

const refusalExpression = `(?i)denied|not (be )?found|not authorized|unauthorized|permission to|expired|blocked`

const (
	// summaryLines is the number of lines in a summary.
	summaryLines = 3
	// summarySize leaves room in a message for the name of the program.
	summarySize = maxMessage - 50
)

// summarize returns the messages of a command that most likely name the cause of its failure, as one line.
// It never cuts a line, because a part of a password could not be redacted.
func summarize(stderr string) string {
	var lines []string
	for line := range strings.FieldsFuncSeq(stderr, func(r rune) bool { return r == '\n' || r == '\r' }) {
		if line = strings.TrimSpace(line); !noise().MatchString(line) {
			lines = append(lines, line)
		}
	}

	var chosen []int
	size := 0
	for _, i := range byRelevance(lines) {
		if size += len(lines[i]); len(chosen) == summaryLines || len(chosen) > 0 && size > summarySize {
			break
		}
		chosen = append(chosen, i)
	}
	slices.Sort(chosen)

	var summary []string
	for _, i := range chosen {
		summary = append(summary, strings.TrimRight(strings.TrimPrefix(lines[i], "fatal: "), ".:"))
	}
	return strings.Join(summary, "; ")
}

// byRelevance returns the indexes of the lines that may name a cause, the most likely first. Among marked errors
// that is the first, because the others follow from it. Among other lines it is the last, because banners come first.
func byRelevance(lines []string) []int {
	var errs, refusals, fromServer, others []int
	for i, line := range lines {
		switch {
		case sufficient().MatchString(line):
			return append([]int{i}, errs...)
		case marked().MatchString(line):
			errs = append(errs, i)
		case refusalWords().MatchString(line):
			refusals = append(refusals, i)
		case strings.HasPrefix(line, "remote:"):
			fromServer = append(fromServer, i)
		default:
			others = append(others, i)
		}
	}

	slices.Reverse(refusals)
	slices.Reverse(others)
	return slices.Concat(errs, refusals, fromServer, others)
}
