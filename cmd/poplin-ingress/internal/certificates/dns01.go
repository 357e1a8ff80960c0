package certificates

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/mholt/acmez/v3/acme"
	"github.com/miekg/dns"

	"github.com/poplin-net/poplin/schema/wake"
)

const (
	presentTimeout = 5 * time.Minute
	cleanupTimeout = 30 * time.Second
	// maxHookOutput is how many of the last bytes of a hook's output are reported.
	maxHookOutput = 400

	recordPrefix        = "_acme-challenge."
	propagationVariable = "EXEC_PROPAGATION_TIMEOUT"
	propagationInterval = 2 * time.Second
)

func (m *Manager) hookPath() string { return filepath.Join(m.configDir, "dns-hook") }

func (m *Manager) findHook() bool {
	_, err := exec.LookPath(m.hookPath())
	return err == nil
}

// hook solves one challenge DNS-01 with the program of the host's owner, in the way of lego's provider "exec".
type hook struct {
	path      string
	challenge acme.Challenge
	resolver  resolver
	log       *slog.Logger
	// presented has the records for which the program was called.
	presented []string
}

func (m *Manager) newHook(c acme.Challenge) *hook {
	return &hook{path: m.hookPath(), challenge: c, resolver: resolver{exchange: m.exchange}, log: m.log}
}

// propagationTimeout returns the longest wait for a TXT record.
func propagationTimeout() time.Duration {
	if seconds, err := strconv.ParseUint(os.Getenv(propagationVariable), 10, 32); err == nil {
		return min(time.Duration(seconds)*time.Second, time.Hour)
	}
	return time.Minute
}

// isRaw reports whether the program computes the record itself.
func isRaw() bool { return os.Getenv("EXEC_MODE") == "RAW" }

// plainName matches the targets of CNAMEs that are safe as arguments of a script.
var plainName = regexp.MustCompile(`^\w[\w.-]*$`)

// present sets the TXT record, and waits for it. A record that stays invisible is no error: the ACME server may see it.
func (h *hook) present(ctx context.Context) error {
	name := recordPrefix + h.challenge.Identifier.Value + "."
	records := h.candidates(ctx, name)

	var failures []error
	for _, record := range records {
		if ctx.Err() != nil {
			return ctx.Err()
		}

		h.presented = append(h.presented, record)
		if err := h.run(ctx, "present", record, presentTimeout); err != nil {
			failures = append(failures, err)
		} else if h.awaitRecord(ctx, name) {
			return nil
		} else if record == name {
			break // the target of a DNS wildcard is only for programs that refuse the name
		}
	}

	if len(failures) == len(records) {
		return errors.Join(failures...)
	}
	h.log.Warn("cannot see the TXT record of a challenge on all name servers", "record", name)
	return nil
}

// candidates returns the records to try for the name of a challenge, in order. If the name is a CNAME, scripts for lego
// expect its target, and others the name itself.
func (h *hook) candidates(ctx context.Context, name string) []string {
	if keepsName, _ := strconv.ParseBool(os.Getenv("LEGO_DISABLE_CNAME_SUPPORT")); keepsName || isRaw() {
		return []string{name}
	}

	target, _ := h.resolver.lookUp(ctx, name, dns.TypeCNAME)
	if target == name || !plainName.MatchString(target) {
		return []string{name}
	}

	// "*.example.com CNAME example.com" delegates no challenge, and the program may overwrite the target's SPF record.
	if common, _ := h.resolver.lookUp(ctx, "*."+h.challenge.Identifier.Value+".", dns.TypeCNAME); common == target {
		return []string{name, target}
	}
	return []string{target, name}
}

// awaitRecord reports whether all name servers that answer have got the record in time. If none answers at first,
// there is nothing to wait for.
func (h *hook) awaitRecord(ctx context.Context, name string) bool {
	ctx, cancel := context.WithTimeout(ctx, propagationTimeout())
	defer cancel()

	lacksValue := func(texts []string) bool {
		return !slices.Contains(texts, strconv.Quote(h.challenge.DNS01KeyAuthorization()))
	}
	servers := 0
	for {
		target, _ := h.resolver.lookUp(ctx, name, dns.TypeCNAME)
		_, answers := h.resolver.lookUp(ctx, target, dns.TypeTXT)

		servers = max(servers, len(answers)) // a lost packet must not hide a server that lags
		if len(answers) == servers && !slices.ContainsFunc(answers, lacksValue) {
			return servers > 0
		}
		if !wake.Wait(ctx, time.After(propagationInterval)) {
			return false
		}
	}
}

// cleanUp removes the records. An error does not fail the order.
func (h *hook) cleanUp(ctx context.Context) {
	for _, record := range h.presented {
		if err := h.run(ctx, "cleanup", record, cleanupTimeout); err != nil {
			h.log.Warn("cannot remove the TXT record of a challenge", "record", record, "error", printable(err))
		}
	}
}

// hookError is a failure of the program.
type hookError struct{ error }

func (h *hook) run(ctx context.Context, action, record string, timeout time.Duration) error {
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, fmt.Errorf("no result after %v", timeout))
	defer cancel()

	arguments := []string{action, record, h.challenge.DNS01KeyAuthorization()}
	if isRaw() {
		arguments = []string{action, "--", h.challenge.Identifier.Value, h.challenge.Token, h.challenge.KeyAuthorization}
	}

	var output tail
	command := exec.CommandContext(ctx, h.path, arguments...)
	command.Stdout, command.Stderr = &output, &output
	command.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // a script's children end with it
	command.Cancel = func() error { return syscall.Kill(-command.Process.Pid, syscall.SIGKILL) }
	command.WaitDelay = time.Second

	err := command.Run()
	if err == nil || errors.Is(err, exec.ErrWaitDelay) {
		return nil
	}
	if ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	if text := strings.TrimSpace(string(output)); text != "" {
		err = fmt.Errorf("%w: %s", err, text)
	}
	return hookError{fmt.Errorf("%s %s: %w", h.path, action, err)}
}

// tail keeps the last bytes that are written to it.
type tail []byte

func (t *tail) Write(p []byte) (int, error) {
	*t = append(*t, p...)
	*t = (*t)[max(0, len(*t)-maxHookOutput):]
	return len(p), nil
}
