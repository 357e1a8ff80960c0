package secrets

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/poplin-net/poplin/cmd/internal/sops"
	"github.com/poplin-net/poplin/schema/text"
)

var tooOld = text.Pattern(`^sops 3\.\d\.`)

// errNoKey stands for a long message of sops.
var errNoKey = errors.New("sops has no key that can read it")

// FindProgram returns an error that says how to get sops, unless this machine has it.
func FindProgram() error {
	// Releases before 3.8 do not know the flag, without which sops would ask GitHub.
	version, err := exec.Command("sops", "--disable-version-check", "--version").Output()
	if err != nil || tooOld().Match(version) {
		return errors.New("this needs the program sops, 3.10 or later. Get it with `brew install sops`, as go-sops from conda-forge, " +
			"or from https://github.com/getsops/sops/releases")
	}
	return nil
}

// program runs sops on copies of encrypted files. So a failure between two steps cannot leave a file that lists the right
// recipients, and still has its former data key.
type program struct {
	rules *config
	dir   string
}

func newProgram(rules *config) (*program, error) {
	content, err := rules.content()
	if err != nil {
		return nil, err
	}

	dir, err := os.MkdirTemp("", "poplin-secrets-")
	if err != nil {
		return nil, err
	}

	p := &program{rules: rules, dir: dir}
	if err := os.WriteFile(filepath.Join(dir, sops.ConfigFile), content, 0o600); err != nil {
		p.close()
		return nil, err
	}
	return p, nil
}

func (p *program) close() { _ = os.RemoveAll(p.dir) } // it has no plain text

// pathOf returns the place of a copy at which the rules match it.
func (p *program) pathOf(name string) string { return filepath.Join(p.dir, p.rules.pathOf(name)) }

// edit returns a file as a command of sops changes it.
func (p *program) edit(ctx context.Context, name string, content []byte, command ...string) ([]byte, error) {
	file := p.pathOf(name)
	if err := cmp.Or(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, content, 0o600)); err != nil {
		return nil, err
	}

	if _, err := p.run(ctx, nil, append(command, file)...); err != nil {
		return nil, err
	}
	return os.ReadFile(file)
}

func (p *program) encrypt(ctx context.Context, name string, plain []byte) ([]byte, error) {
	if sops.IsEnvFile(name) {
		plain = bytes.ReplaceAll(text.Decode(plain), []byte("\r\n"), []byte("\n"))
		if err := checkLines(plain); err != nil {
			return nil, err
		}
	}

	content, err := p.run(ctx, plain, "encrypt", "--filename-override", p.pathOf(name), "/dev/stdin")
	if err != nil && strings.Contains(err.Error(), "invalid dotenv input line") { // the rest may be a password
		return nil, errors.New("sops takes only lines NAME=VALUE, and comments that are not indented; " +
			`write a line break as \n in double quotes, or encrypt the file as a whole, as NAME.env.sops`)
	}
	return content, err
}

// run returns the output. sops asks for the passphrase of a key on the terminal itself.
func (p *program) run(ctx context.Context, input []byte, args ...string) ([]byte, error) {
	c := exec.CommandContext(ctx, "sops", append([]string{"--config", filepath.Join(p.dir, sops.ConfigFile)}, args...)...)
	c.Stdin = bytes.NewReader(input)
	c.Env = slices.DeleteFunc(os.Environ(), func(variable string) bool {
		name, _, _ := strings.Cut(variable, "=")
		return slices.Contains(replaceRules, name)
	})

	out, err := c.Output()
	if failure, ok := errors.AsType[*exec.ExitError](err); ok {
		message := strings.ReplaceAll(string(bytes.TrimSpace(failure.Stderr)), p.dir+"/", "")
		if strings.Contains(message, "Failed to get the data key") {
			return nil, errNoKey
		}
		return nil, fmt.Errorf("`sops %s` has failed: %s", args[0], message)
	}
	return out, err
}

// replaceRules are the variables with which sops would encrypt for other recipients than those of the rule.
var replaceRules = []string{
	"SOPS_AGE_RECIPIENTS", "SOPS_PGP_FP", "SOPS_KMS_ARN", "SOPS_GCP_KMS_IDS", "SOPS_HUAWEICLOUD_KMS_IDS", "SOPS_AZURE_KEYVAULT_URLS",
	"SOPS_VAULT_URIS",
}
