package certificates

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"strings"

	"github.com/mholt/acmez/v3/acme"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/schema/text"
)

// bindingFile has the external account bindings of a host (RFC 8555, section 7.3.4), as lines of SERVER KEY-ID KEY.
// A line names its server, so that a commit cannot direct the binding to another one.
const bindingFile = "external-accounts"

// bindingError says why this host has no usable binding. It has nothing of the file's content.
type bindingError struct{ error }

func bindingRemedy(path, server string) string {
	return fmt.Sprintf("on that host, put the line `%s KEY-ID KEY` into %s, readable by the user %s; "+
		"some authorities accept each key only once", server, path, ingress.Program)
}

// bindingDigest changes with the content of the file, and when it becomes readable.
func (a *accounts) bindingDigest() [sha256.Size]byte {
	text, _ := readRegular(a.bindingPath)
	return sha256.Sum256(text)
}

// readBindings returns the bindings for a server, or says why there is none.
func readBindings(path, server string) ([]acme.EAB, error) {
	content, err := readRegular(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%s does not exist", path)
	} else if err != nil {
		return nil, err
	}

	var bindings []acme.EAB
	for i, line := range strings.Split(string(text.Decode(content)), "\n") {
		line, _, _ = strings.Cut(line, " #")
		fields := strings.Fields(line)
		if len(fields) == 0 || strings.TrimSuffix(fields[0], "/") != strings.TrimSuffix(server, "/") {
			continue
		}
		if len(fields) != 3 {
			return nil, bindingError{fmt.Errorf("%s:%d: the line is not of the form SERVER KEY-ID KEY", path, i+1)}
		}

		key := strings.NewReplacer("+", "-", "/", "_").Replace(strings.TrimRight(fields[2], "="))
		if _, err := base64.RawURLEncoding.DecodeString(key); err != nil || key == "" {
			return nil, bindingError{fmt.Errorf("%s:%d: the key is not in base64", path, i+1)}
		}
		bindings = append(bindings, acme.EAB{KeyID: fields[1], MACKey: key})
	}

	if bindings == nil {
		return nil, fmt.Errorf("%s has no line for this server", path)
	}
	return bindings, nil
}

// register creates the account for the key of a session.
func (a *accounts) register(ctx context.Context, s *session, directory acme.Directory) (acme.Account, error) {
	account := acme.Account{PrivateKey: s.account.PrivateKey, Contact: s.contact(), TermsOfServiceAgreed: true}

	bindings, missing := readBindings(a.bindingPath, s.settings.Server)
	if missing == nil {
		return a.registerBound(ctx, s, account, bindings)
	}
	if errors.As(missing, new(bindingError)) {
		return account, missing
	}

	if directory.Meta == nil || !directory.Meta.ExternalAccountRequired {
		created, err := s.client.NewAccount(ctx, account)
		if !hasProblem(err, acme.ProblemTypeExternalAccountRequired) {
			return created, err
		}
	}
	return account, bindingError{fmt.Errorf("the ACME server requires an external account binding: %w", missing)}
}

// registerBound tries each binding, because other proxies may have used some up.
func (a *accounts) registerBound(ctx context.Context, s *session, account acme.Account, bindings []acme.EAB) (acme.Account, error) {
	var refusal string
	for _, binding := range bindings {
		if err := account.SetExternalAccountBinding(ctx, s.client, binding); err != nil {
			return account, err
		}

		created, err := s.client.NewAccount(ctx, account)
		if err == nil || !s.wasRefused() || refusesContact(err) {
			return created, err
		}
		refusal = strings.ReplaceAll(describe(err), binding.KeyID, "KEY-ID") // it is the key if the fields are swapped
	}

	// An earlier attempt may have used the binding up, and lost the answer.
	if existing, err := s.client.GetAccount(ctx, acme.Account{PrivateKey: account.PrivateKey}); err == nil {
		return existing, nil
	}
	return account, bindingError{fmt.Errorf("the external account binding in %s is refused: %s", a.bindingPath, refusal)}
}
