package cli

import (
	"crypto/ecdh"
	"encoding/base64"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/poplin-net/poplin/cmd/poplin/internal/cli/exit"
	"github.com/poplin-net/poplin/reconciler/hosttest"
)

const (
	keyOfNode   = "uB3Jz8tFXxUn/G2UnUPRIiiZiNFsA4Iwuw62SidyCBE="
	keyOfClient = "izS9kWupCF5JzirAykfmqQ3LvoGB8t1BwgQMUouVjhE="
)

// clientTree returns a directory in which the node vps can have clients, and nas cannot.
func clientTree(t *testing.T, subnet string) string {
	dir := t.TempDir()
	must(t, os.WriteFile(filepath.Join(dir, "all.yaml"), []byte(`
--- {apiVersion: poplin/v1alpha1, kind: Cluster, metadata: {name: c},
  spec: {networkPolicy: enforce, podCIDRs: [10.244.0.0/16], serviceCIDRs: [10.96.0.0/16]}}
--- {apiVersion: poplin/v1alpha1, kind: Node, metadata: {name: vps}, spec: {addresses: [203.0.113.10], publicKey: `+keyOfNode+`}}
--- {apiVersion: poplin/v1alpha1, kind: Node, metadata: {name: nas}, spec: {addresses: [203.0.113.11]}}
--- {apiVersion: poplin/v1alpha1, kind: Subnet, metadata: {name: vps}, spec: {node: vps, cidrs: [`+subnet+`]}}
--- {apiVersion: v1, kind: Pod, metadata: {name: web}, spec: {nodeName: nas}}
`), 0o644))
	return dir
}

func addClient(t *testing.T, dir string, args ...string) string {
	t.Helper()
	code, out, errs := command(t, append(append([]string{"client", "add", "--node", "vps"}, args...), dir)...)
	if code != exit.Done {
		t.Fatalf("code %d: %s", code, errs)
	}
	return out
}

// wantKeyPair checks that a document has the public key of a client's file, and not the private one.
func wantKeyPair(t *testing.T, file, path string) {
	t.Helper()
	private := regexp.MustCompile(`PrivateKey = (.*)`).FindStringSubmatch(file)[1]
	raw, _ := base64.StdEncoding.DecodeString(private)
	key, err := ecdh.X25519().NewPrivateKey(raw)
	must(t, err)

	content, err := os.ReadFile(path)
	must(t, err)
	if text := string(content); strings.Contains(text, private) ||
		!strings.Contains(text, base64.StdEncoding.EncodeToString(key.PublicKey().Bytes())) {
		t.Errorf("%s\n%s", file, text)
	}
}

func TestClientFileIsNeverOverwritten(t *testing.T) {
	dir, path := clientTree(t, "10.244.1.0/24"), filepath.Join(t.TempDir(), "ada.conf")
	if out := addClient(t, dir, "ada", "--file", path); out != "" {
		t.Errorf("printed %q", out)
	}

	for _, args := range [][]string{{"ada", path}, {"bob", path}, {"bob", filepath.Join(dir, "bob.conf")}, {"bob", ""}} {
		if code, _, _ := command(t, "client", "add", "--node", "vps", args[0], "--file", args[1], dir); code == exit.Done {
			t.Errorf("%q succeeds", args)
		}
	}
	if _, err := os.Stat(filepath.Join(dir, "clients/bob.yaml")); err == nil {
		t.Error("a client without a file has a document")
	}

	file, err := os.ReadFile(path)
	must(t, err)
	wantKeyPair(t, string(file), filepath.Join(dir, "clients/ada.yaml"))
	if info, _ := os.Stat(path); info.Mode() != 0o600 {
		t.Errorf("mode %v", info.Mode())
	}
}

func TestClientAdd(t *testing.T) {
	dir := clientTree(t, "10.244.1.0/24")
	wantKeyPair(t, addClient(t, dir, "ada"), filepath.Join(dir, "clients/ada.yaml"))

	want := `[Interface]
# Add the private key of ` + keyOfClient + `:
PrivateKey =
Address = 10.244.1.125/32
MTU = 1280
DNS = 10.96.0.10, shop.svc.cluster.local, svc.cluster.local

[Peer]
PublicKey = ` + keyOfNode + `
Endpoint = [2001:db8::1]:51820
AllowedIPs = 10.96.0.0/16, 10.244.0.0/16
PersistentKeepalive = 25
`
	if got := addClient(t, dir, "shop/ada", "--public-key", keyOfClient, "--endpoint", "2001:db8::1"); got != want {
		t.Errorf("add:\n%s", got)
	}
	if _, got, errs := command(t, "client", "show", "shop/ada", dir, "--endpoint", "[2001:db8::1]:51820"); got != want {
		t.Errorf("show:\n%s%s", got, errs)
	}
}

func TestClientSplitDNS(t *testing.T) {
	for system, want := range map[string]string{
		"linux": `PostUp = resolvectl default-route %i false
PostUp = resolvectl domain %i shop.svc.cluster.local svc.cluster.local '~cluster.local'
PostUp = resolvectl dns %i 10.96.0.10`,
		"macos":   `#   sudo mkdir -p /etc/resolver && printf 'nameserver %s\n' 10.96.0.10 | sudo tee /etc/resolver/cluster.local`,
		"windows": `#   Add-DnsClientNrptRule -Namespace '.cluster.local' -NameServers '10.96.0.10'`,
	} {
		dir := clientTree(t, "10.244.1.0/24")

		file := addClient(t, dir, "shop/ada", "--public-key", keyOfClient, "--split-dns", system)
		if !strings.Contains(file, "\n"+want+"\n\n[Peer]") || strings.Contains(file, "DNS =") {
			t.Errorf("add for %s:\n%s", system, file)
		}

		if _, got, errs := command(t, "client", "show", "shop/ada", dir, "--split-dns", system); got != file {
			t.Errorf("show for %s:\n%s%s", system, got, errs)
		}
	}
}

func TestClientDNSMessages(t *testing.T) {
	for _, c := range []struct {
		dns, flag, message string
		isPrinted          bool
	}{
		{"{}", "--qr", "mDNS", true},
		{"{domain: cluster.internal}", "--qr", "mDNS", false},
		{"{}", "--split-dns=macos", "run the command", true},
		{"{enabled: false}", "--split-dns=macos", "run the command", false},
		// The domain becomes part of a command that root runs.
		{`{domain: "a;b"}`, "--split-dns=linux", "Created", false},
		{`{domain: "a\n"}`, "--split-dns=linux", "Created", false},
	} {
		dir := clientTree(t, "10.244.1.0/24")
		path := filepath.Join(dir, "all.yaml")
		documents, err := os.ReadFile(path)
		must(t, err)
		must(t, os.WriteFile(path, []byte(strings.Replace(string(documents), "networkPolicy: enforce", "dns: "+c.dns, 1)), 0o644))

		_, _, errs := command(t, "client", "add", "ada", "--node", "vps", c.flag, dir)
		if strings.Contains(errs, c.message) != c.isPrinted {
			t.Errorf("%s, %s:\n%s", c.dns, c.flag, errs)
		}
	}
}

func TestClientsFillTheirSubnet(t *testing.T) {
	dir := clientTree(t, "10.244.1.0/28")
	for i := range 13 {
		addClient(t, dir, fmt.Sprint(i))
	}

	if _, _, errs := command(t, "client", "add", "more", "--node", "vps", dir); !strings.Contains(errs, "are full") {
		t.Error(errs)
	}
}

func TestClientAddWritesNothingInvalid(t *testing.T) {
	for args, want := range map[string]string{
		"ada":                                  "--node is required",
		"ada --node nas":                       "run `poplin enroll` on nas",
		"ada --node vps --split-dns ios":       "must be linux, macos or windows",
		"a --node vps --split-dns linux --qr":  "is for laptops",
		"a;b/a --node vps --split-dns linux":   "nothing was written",
		"ada --node vpss":                      "no Node vpss",
		"web --node vps":                       "already exists at all.yaml",
		"../ada --node vps":                    "nothing was written",
		"ada --node vps -l a=?":                "nothing was written",
		"ada --node vps --public-key x":        "32 bytes in base64",
		"ada --node vps --public-key=":         "is empty",
		"ada --node vps --endpoint a:70000":    "not a port",
		"ada --node vps --endpoint 1.2.3":      "neither an address",
		"ada --node vps --endpoint 10.244.1.1": "inside the cluster",
		"hidden --node vps":                    ".poplinignore",

		"ada --node vps --public-key " + keyOfNode:        "already used by Node vps",
		"ada --node vps --qr --public-key " + keyOfClient: "needs the private key",
	} {
		dir := clientTree(t, "10.244.1.0/24")
		must(t, os.WriteFile(filepath.Join(dir, ".poplinignore"), []byte("hidden.yaml\n"), 0o644))

		code, out, errs := command(t, append(strings.Fields("client add "+args), dir)...)
		written, _ := filepath.Glob(dir + "/*/*")
		if code == exit.Done || out != "" || len(written) > 0 || !strings.Contains(errs, want) {
			t.Errorf("%s: code %d, %v: %s%s", args, code, written, out, errs)
		}
	}
}

func TestPlanNamesClients(t *testing.T) {
	empty, with, moved := clientTree(t, "10.244.1.0/24"), clientTree(t, "10.244.1.0/24"), clientTree(t, "10.244.2.0/24")
	addClient(t, with, "ada", "--public-key", keyOfClient)
	addClient(t, moved, "ada", "--public-key", keyOfClient)

	for want, trees := range map[string][2]string{
		"client default/ada may connect to UDP port 51820 of vps": {empty, with},
		"the key of client default/ada is revoked":                {with, empty},
		"the file of client default/ada needs another Address;":   {with, moved},
	} {
		if _, out, errs := command(t, "plan", "--base", trees[0], trees[1]); !strings.Contains(out, want) {
			t.Errorf("want %q:\n%s%s", want, out, errs)
		}
	}
}

func TestPlanKnowsThatClientsReachOnlyPods(t *testing.T) {
	before, after := clientTree(t, "10.244.1.0/24"), clientTree(t, "10.244.1.0/24")
	addClient(t, before, "ada", "--public-key", keyOfClient)
	addClient(t, after, "ada", "--public-key", keyOfClient)
	must(t, os.WriteFile(filepath.Join(after, "policy.yaml"), []byte(`{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy,
  metadata: {name: ada}, spec: {podSelector: {matchLabels: {client: ada}}, policyTypes: [Egress]}}`), 0o644))

	_, out, errs := command(t, "plan", "--base", before, after)
	if !strings.Contains(out, "default/ada can no longer reach") || strings.Contains(out, "outside") {
		t.Error(out, errs)
	}
}

func TestAddAndPlanNameThePoliciesOfAClient(t *testing.T) {
	for _, test := range []struct{ mode, args, want string }{
		{"enforce", "ada -l team=dev", "limited by NetworkPolicy default/developers"},
		{"enforce", "ada -l team=dve", "no egress policy in the namespace default selects it"},
		{"enforce", "shop/ada -l team=dev", "no egress policy in the namespace shop selects it"},
		{"audit", "ada -l team=dev", "the Cluster does not enforce policies"},
	} {
		before, after := clientTree(t, "10.244.1.0/24"), t.TempDir()
		content, err := os.ReadFile(filepath.Join(before, "all.yaml"))
		must(t, err)

		text := strings.Replace(string(content), "enforce", test.mode, 1) + `--- {apiVersion: networking.k8s.io/v1, kind: NetworkPolicy,
  metadata: {name: developers}, spec: {podSelector: {matchLabels: {team: dev}}, policyTypes: [Egress]}}`
		must(t, os.WriteFile(filepath.Join(after, "all.yaml"), []byte(text), 0o644))

		if _, _, errs := command(t, append(strings.Fields("client add --node vps "+test.args), after)...); !strings.Contains(errs, test.want) {
			t.Errorf("add %v: %s", test, errs)
		}
		if _, out, errs := command(t, "plan", "--base", before, after); !strings.Contains(out, test.want) {
			t.Errorf("plan %v: %s%s", test, out, errs)
		}
	}
}

func TestClientAddStaysInTheClone(t *testing.T) {
	beside := t.TempDir()
	clone := filepath.Join(beside, "network")
	must(t, os.Rename(clientTree(t, "10.244.1.0/24"), clone))
	must(t, os.Mkdir(filepath.Join(clone, ".git"), 0o755))

	code, out, errs := command(t, "client", "add", "ada", "--node", "vps", beside)
	if _, err := os.Stat(filepath.Join(beside, "clients")); err == nil || code == exit.Done || out != "" || !strings.Contains(errs, clone) {
		t.Errorf("code %d: %s%s", code, out, errs)
	}
	addClient(t, clone, "ada")
}

func TestUnknownClientCommandFails(t *testing.T) {
	if code, _, errs := command(t, "client", "remove", "ada"); code == exit.Done || !strings.Contains(errs, "unknown command") {
		t.Errorf("code %d: %s", code, errs)
	}
}

func TestClientQRCode(t *testing.T) {
	hosttest.Need(t, "zbarimg")
	dir := clientTree(t, "10.244.1.0/24")
	drawn := regexp.MustCompile("\x1b[^m]*m").ReplaceAllString(addClient(t, dir, "phone", "--qr"), "")

	// The picture is a portable bitmap with four pixels for each module.
	lines := strings.Split(strings.TrimSuffix(drawn, "\n"), "\n")
	picture := fmt.Sprintf("P1 %d %d\n", 4*len([]rune(lines[0])), 8*len(lines))
	const dark, light = "1 1 1 1 ", "0 0 0 0 "
	for _, line := range lines {
		picture += strings.Repeat(strings.NewReplacer(" ", dark, "▄", dark, "▀", light, "█", light).Replace(line)+"\n", 4)
		picture += strings.Repeat(strings.NewReplacer(" ", dark, "▀", dark, "▄", light, "█", light).Replace(line)+"\n", 4)
	}

	path := filepath.Join(t.TempDir(), "code.pbm")
	must(t, os.WriteFile(path, []byte(picture), 0o600))
	file, err := exec.Command("zbarimg", "--nodbus", "--raw", path).Output()
	must(t, err)
	wantKeyPair(t, string(file), filepath.Join(dir, "clients/phone.yaml"))
}
