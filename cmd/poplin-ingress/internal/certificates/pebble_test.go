package certificates

import (
	"crypto/tls"
	"crypto/x509"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/poplin-net/poplin/reconciler/hosttest"
)

// pebble is Let's Encrypt's test server with its DNS mock, in the network namespace of a test.
type pebble struct {
	t   *testing.T
	dir string
	// roots has the root of pebble's TLS certificate, not that of the certificates that it issues.
	roots *x509.CertPool
	// front has the proxies that answer on port 80.
	front atomic.Pointer[[]*Manager]
	// stop ends the ACME server.
	stop   func()
	port80 net.Listener
}

// withPebble runs a test with three proxies. Each request of the server goes to a random one of p.front.
func withPebble(t *testing.T, lifetime time.Duration, names []string, test func(*class, *pebble)) {
	byName := strings.Contains(flag.Lookup("test.run").Value.String(), "Pebble")
	if !byName && os.Getenv("POPLIN_TEST_REQUIRE") != "1" && os.Getenv("POPLIN_TEST_LONG") != "1" {
		t.Skipf("slow: run it with -run %s", t.Name())
	}
	hosttest.Need(t, "pebble", "pebble-challtestsrv", "curl")
	if !hosttest.Fresh(t) {
		return
	}

	p := startPebble(t, lifetime)
	port80, err := net.Listen("tcp", "127.0.0.1:80")
	must(t, err)
	defer port80.Close()
	p.port80 = port80
	go http.Serve(port80, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if front := *p.front.Load(); !front[rand.N(len(front))].AnswerChallenge(w, r) {
			http.NotFound(w, r)
		}
	}))

	c := newClass(t, 3, names...)
	c.acme.Server, c.acme.Email = "https://127.0.0.1:14000/dir", "admin@example.com"
	c.connect = func(h *host) net.Listener {
		h.roots = p.roots.Clone()
		l, err := net.Listen("tcp", h.Address.String())
		must(t, err)
		return l
	}
	test(c, p)
}

func startPebble(t *testing.T, lifetime time.Duration) *pebble {
	p := &pebble{t: t, dir: t.TempDir(), roots: x509.NewCertPool()}
	key := newKey(t)
	template := &x509.Certificate{IPAddresses: []net.IP{{127, 0, 0, 1}}, NotAfter: time.Now().Add(day)}
	certificate := sign(t, template, template, key.Public(), key)
	p.roots.AddCert(certificate)
	pkcs8, err := x509.MarshalPKCS8PrivateKey(key)
	must(t, err)

	for name, content := range map[string]string{
		"tls.crt": encodeChain(certificate),
		"tls.key": string(encodeKey(pkcs8)),
		"pebble.json": fmt.Sprintf(`{"pebble": {"listenAddress": "127.0.0.1:14000", "managementListenAddress": "127.0.0.1:15000",
			"certificate": "tls.crt", "privateKey": "tls.key", "httpPort": 80, "tlsPort": 443, "certificateValidityPeriod": %d}}`,
			lifetime/time.Second),
	} {
		must(t, os.WriteFile(filepath.Join(p.dir, name), []byte(content), 0o600))
	}

	p.run("pebble-challtestsrv", "-dns01=127.0.0.1:8053", "-management=127.0.0.1:8055",
		"-defaultIPv6=", "-http01=", "-https01=", "-tlsalpn01=")
	p.restart()
	return p
}

// restart replaces the ACME server with one that has a new root, and knows no account.
func (p *pebble) restart() {
	if p.stop != nil {
		p.stop()
	}

	p.stop = p.run("pebble", "-config=pebble.json", "-dnsserver=127.0.0.1:8053")
	for _, port := range []string{"8053", "8055", "14000", "15000"} {
		newClass(p.t, 0).await(30*time.Second, func() error {
			conn, err := net.Dial("tcp", "127.0.0.1:"+port)
			if err == nil {
				conn.Close()
			}
			return err
		})
	}
}

func (p *pebble) run(program string, arguments ...string) (stop func()) {
	log, err := os.Create(filepath.Join(p.dir, program+".log"))
	must(p.t, err)
	defer log.Close()

	command := exec.Command(program, arguments...)
	command.Dir, command.Stdout, command.Stderr = p.dir, log, log
	command.Env = append(os.Environ(), "PEBBLE_VA_NOSLEEP=1", "PEBBLE_AUTHZREUSE=0")
	command.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	must(p.t, command.Start())

	stop = sync.OnceFunc(func() {
		command.Process.Kill()
		command.Wait()
	})
	p.t.Cleanup(stop)
	return stop
}

func (p *pebble) sendTo(hosts ...*host) {
	var front []*Manager
	for _, h := range hosts {
		front = append(front, h.Manager)
	}
	p.front.Store(&front)
}

// want checks the numbers of issued certificates and of failed validations.
func (p *pebble) want(issued, failed int) {
	p.t.Helper()
	text, err := os.ReadFile(filepath.Join(p.dir, "pebble.log"))
	must(p.t, err)

	log := string(text)
	gotIssued, gotFailed := strings.Count(log, "Issued certificate serial"), strings.Count(log, "set INVALID by completed challenge")
	if gotIssued != issued || gotFailed != failed {
		p.t.Fatalf("%d certificates and %d failed validations, want %d and %d:\n%s", gotIssued, gotFailed, issued, failed, log)
	}
}

// verify makes a handshake for each name with each host, as a client that trusts only pebble's root.
func (p *pebble) verify(c *class, hosts ...*host) {
	p.t.Helper()
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: p.roots}}}
	response, err := client.Get("https://127.0.0.1:15000/roots/0")
	must(p.t, err)
	defer response.Body.Close()
	root, err := io.ReadAll(response.Body)
	must(p.t, err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(root)

	for _, h := range hosts {
		for _, n := range c.names {
			near, far := net.Pipe()
			go tls.Server(far, &tls.Config{GetCertificate: h.GetCertificate, SessionTicketsDisabled: true}).Handshake()
			near.SetDeadline(time.Now().Add(30 * time.Second))
			must(p.t, tls.Client(near, &tls.Config{RootCAs: roots, ServerName: strings.Replace(n.Name, "*", "any", 1)}).Handshake())
			near.Close()
		}
	}
}

func TestPebbleWithThreeHosts(t *testing.T) {
	withPebble(t, time.Minute, four(), func(c *class, p *pebble) {
		c.start(c.hosts...)
		p.sendTo(c.hosts...)
		c.push(c.hosts...)
		first := c.awaitShared(30*time.Second, nil, c.hosts...)
		p.verify(c, c.hosts...)
		p.want(4, 0)

		wiped := c.hosts[0]
		c.wipe(wiped)
		c.up(wiped)
		c.push(c.hosts...)
		c.awaitShared(30*time.Second, nil, c.hosts...)
		p.verify(c, c.hosts...)
		p.want(4, 0)

		down, rest := c.hosts[2], c.hosts[:2]
		down.stop()
		down.Alive = false
		p.sendTo(rest...)
		c.push(rest...)
		c.awaitShared(time.Minute, first, rest...)
		p.verify(c, rest...)
		c.wantNoFailure(rest...)
		p.want(8, 0)

		down.Alive = true
		c.up(down)
		c.push(rest...)
		c.awaitShared(30*time.Second, first, c.hosts...)
		p.verify(c, c.hosts...)
		p.want(8, 0)
	})
}

const pebbleHook = `#!/bin/sh
case $1 in
present) exec curl -sSf --noproxy '*' -d "{\"host\": \"$2\", \"value\": \"$3\"}" http://127.0.0.1:8055/set-txt ;;
cleanup) exec curl -sSf --noproxy '*' -d "{\"host\": \"$2\"}" http://127.0.0.1:8055/clear-txt ;;
esac
`

func TestPebbleWithDNSHook(t *testing.T) {
	withPebble(t, 90*day, []string{"*.example.com", "example.com", "private.example.org"}, func(c *class, p *pebble) {
		c.put(c.hosts[1], "dns-hook", pebbleHook)
		c.acme.DNS, c.acme.Email = true, ""
		c.up(c.hosts...)
		first := c.awaitShared(time.Minute, nil, c.hosts...)
		p.verify(c, c.hosts...)
		p.want(3, 0)

		c.acme.Reissue = "1"
		c.push(c.hosts...)
		c.awaitShared(time.Minute, first, c.hosts...)
		p.want(6, 0)

		c.put(c.hosts[1], "dns-hook", "#!/bin/sh\necho the token has expired\nexit 1\n")
		c.setNames("*.example.net")
		c.push(c.hosts...)
		c.awaitFailure(time.Minute, "*.example.net", "dns-hook present: exit status 1: the token has expired", c.hosts...)
		p.want(6, 0)
	})
}

func TestPebbleForgetsTheAccounts(t *testing.T) {
	withPebble(t, 90*day, four(), func(c *class, p *pebble) {
		c.start(c.hosts...)
		p.sendTo(c.hosts...)
		c.push(c.hosts...)
		first := c.awaitShared(30*time.Second, nil, c.hosts...)

		p.restart()
		c.acme.Reissue = "1"
		c.push(c.hosts...)
		c.awaitShared(55*time.Second, first, c.hosts...)
		p.verify(c, c.hosts...)
		p.want(4, 0)
	})
}

func TestPebbleWithNameThatLeadsElsewhere(t *testing.T) {
	withPebble(t, 90*day, one(), func(c *class, p *pebble) {
		elsewhere := &host{dir: t.TempDir()}
		elsewhere.Manager = c.open(elsewhere)
		p.sendTo(elsewhere)

		c.up(c.hosts...)
		c.awaitFailure(30*time.Second, site, "lead to port 80", c.hosts...)
		p.want(0, 1)
	})
}
