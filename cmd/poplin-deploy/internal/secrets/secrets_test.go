package secrets

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	"pgregory.net/rapid"

	"github.com/poplin-net/poplin/cmd/internal/deploy"
	"github.com/poplin-net/poplin/cmd/internal/sops"
	"github.com/poplin-net/poplin/reconciler/hosttest"
)

const testKey = "testdata/age.key"

func open(t testing.TB) Key {
	key, err := OpenKey(testKey)
	if err != nil {
		t.Fatal(err)
	}
	return key
}

func fixture(t testing.TB, name string) string {
	content, err := os.ReadFile(filepath.Join("testdata", name))
	if err != nil {
		t.Fatal(err)
	}
	return string(content)
}

func goodFixtures(t testing.TB) (names []string) {
	files, _ := filepath.Glob("testdata/*.want")
	for _, file := range files {
		names = append(names, strings.TrimSuffix(filepath.Base(file), ".want"))
	}
	if len(names) == 0 {
		t.Fatal("no fixtures")
	}
	return names
}

// checkedOut converts line ends as git does on Windows, which leaves a file with a CR alone.
func checkedOut(content string) string {
	if strings.Contains(content, "\r") {
		return content
	}
	return strings.ReplaceAll(content, "\n", "\r\n")
}

func TestFixturesDecryptAsWithSOPS(t *testing.T) {
	for _, name := range goodFixtures(t) {
		for _, content := range []string{fixture(t, name), checkedOut(fixture(t, name))} {
			if got, err := open(t).Decrypt(name, []byte(content)); err != nil || string(got) != fixture(t, name+".want") {
				t.Errorf("%s: got %q, %v", name, got, err)
			}
		}
	}
}

func TestAgreesWithSOPS(t *testing.T) {
	hosttest.Need(t, "sops")
	t.Setenv("SOPS_AGE_KEY_FILE", testKey)
	key := open(t)

	run := func(input []byte, args ...string) []byte {
		c := exec.Command("sops", append(args, "--config", os.DevNull, "--filename-override", "a.env", "/dev/stdin")...)
		c.Stdin = bytes.NewReader(input)
		c.Stderr = t.Output()

		out, err := c.Output()
		if err != nil {
			t.Fatal(err)
		}
		return out
	}

	pieces := rapid.SampledFrom([]string{
		`"`, "'", "$", "${A}", "#", "=", " ", "\t", `\`, `\n`, "n", "\r", "é", "пароль", "密码", "\xff", ",", "]",
	})
	var plain []byte
	for i := range 500 {
		value := strings.Join(rapid.SliceOfN(pieces, 0, 8).Example(i), "")
		plain = fmt.Appendf(plain, "V%d=%s\n#%[2]s\n", i%400, value)
	}

	encrypted := run(plain, "--encrypt", "--age", key.Recipient())
	want := run(encrypted, "--decrypt")
	for _, content := range []string{string(encrypted), checkedOut(string(encrypted))} {
		if got, err := key.Decrypt("a.sops.env", []byte(content)); err != nil || !bytes.Equal(got, want) {
			t.Errorf("got %q, %v; want %q", got, err, want)
		}
	}
}

func TestBadFilesAreRefusedWithTheCause(t *testing.T) {
	first := fixture(t, "first.sops.env")
	line := func(content, start string) string {
		return regexp.MustCompile(`(?m)^` + start + `.*\n`).FindString(content)
	}
	replace := func(start, with string) string { return strings.Replace(first, line(first, start), with, 1) }

	for _, c := range []struct{ name, content, want string }{
		{".env", replace("MAIL", ""), "do not match its MAC"},
		{".env", replace("DB", line(fixture(t, "second.sops.env"), "DB")), "do not match its MAC"},
		{".env", replace("DB", "") + line(first, "DB"), "do not match its MAC"},
		{".env", replace("sops_lastmodified", "sops_lastmodified=2020-01-01T00:00:00Z\n"), "do not match its MAC"},
		{".env", replace("DB", line(fixture(t, "rotated.sops.env"), "DB")), "line 1 cannot be decrypted"},
		{".env", strings.Replace(first, "DB=", "OTHER=", 1), "line 1 cannot be decrypted"},
		{".env", replace("DB", "DB=hunter2\n"), `the value of "DB" in line 1 is not encrypted`},
		{".env", fixture(t, "mac.sops.env") + "NEW=hunter2\n", `the value of "NEW" in line`},
		{".env", replace("DB", line(first, "DB")[:30]+"\n"), "line 1 is incomplete"},
		{".env", "<<<<<<< hunter2\n" + first, "line 1 is not NAME=VALUE"},
		{".env", first[:strings.Index(first, "sops_mac=")+30], "MAC is incomplete"},
		{".env", strings.Replace(first, "-----BEGIN", "BEGIN", 1), "the entry of this host"},
		{".env", first + strings.Repeat("\n", sops.MaxSize), "larger than 1 MiB"},
		{".env", first + "sops_key_groups__list_1__map_age__list_0__map_recipient=a\n", "several groups"},
		{".env", fixture(t, "foreign.sops.env"), "not encrypted for this host"},
		{".env", fixture(t, "number.sops.env"), `"DB" is no text`},
		{".env", "DB=hunter2\n", "it is not encrypted"},
		{".env", "", "it is not encrypted"},
		{".env", fixture(t, "first.sops.pem"), "not in the format"},
		{".pem", first, "the format of env files"},
		{".pem", "hunter2", "it is not encrypted"},
		{".pem", fixture(t, "first.sops.pem")[:200], "no valid JSON"},
	} {
		got, err := open(t).Decrypt(".sops"+c.name, []byte(c.content))
		if e, _ := errors.AsType[deploy.Error](err); !strings.Contains(e.What, c.want) || e.Remedy == "" || got != nil {
			t.Errorf("got %v, want %q with a remedy", err, c.want)
		}
		if strings.Contains(fmt.Sprintf("%#v", err), "hunter") {
			t.Errorf("%#v has a password", err)
		}
	}
}

// A changed file gives an error, or only passwords that the fixtures have.
func FuzzDecrypt(f *testing.F) {
	var known string
	for _, name := range goodFixtures(f) {
		f.Add(sops.IsEnvFile(name), fixture(f, name))
		known += fixture(f, name+".want")
	}
	key := open(f)

	f.Fuzz(func(t *testing.T, isEnv bool, content string) {
		name := map[bool]string{true: ".sops.env", false: "a.sops"}[isEnv]
		got, err := key.Decrypt(name, []byte(content))
		if e, _ := errors.AsType[deploy.Error](err); err != nil {
			if e.Remedy == "" || strings.Contains(e.What, "hunter2") && !strings.Contains(content, "hunter2") {
				t.Fatalf("%#v", err)
			}
			return
		}

		parsed, _ := sops.Parse(name, []byte(content))
		lines := strings.Split(string(got), "\n")
		for i, e := range parsed.Entries {
			if isEnv && e.Sealed != nil && !strings.Contains(known, lines[i]+"\n") {
				t.Fatalf("decrypted %q", lines[i])
			}
		}
	})
}

func TestKeyIsMadeOnceAndIsPrivate(t *testing.T) {
	path := filepath.Join(t.TempDir(), "poplin/deploy/age.key")

	var group sync.WaitGroup
	recipients := make([]string, 8)
	for i := range recipients {
		group.Go(func() {
			if key, err := OpenKey(path); err == nil {
				recipients[i] = key.Recipient()
			}
		})
	}
	group.Wait()

	if !strings.HasPrefix(recipients[0], "age1") || strings.Join(recipients, "") != strings.Repeat(recipients[0], 8) {
		t.Errorf("got %q", recipients)
	}
	if info, err := os.Stat(path); err != nil || info.Mode() != 0o600 {
		t.Errorf("got %v, %v", info, err)
	}

	damaged := strings.Replace(fixture(t, "age.key"), "AGE-SECRET-KEY-1", "AGE-SECRET-KEY-1X", 1)
	if err := os.WriteFile(path, []byte(damaged), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := OpenKey(path); err == nil || err.Error() != path+" is damaged" {
		t.Errorf("got %v", err)
	}
}
