package certificates

import (
	"context"
	"crypto"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"slices"
	"sync"
	"testing"
	"time"
)

const day = 24 * time.Hour

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// authority signs certificates with an intermediate, as ACME servers do.
type authority struct {
	t                  testing.TB
	root, intermediate *x509.Certificate
	key                ed25519.PrivateKey
}

func newAuthority(t testing.TB, name string) *authority {
	template := func(name string) *x509.Certificate {
		return &x509.Certificate{
			Subject: pkix.Name{CommonName: name}, IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
			NotBefore: time.Unix(0, 0), NotAfter: time.Date(9999, 1, 1, 0, 0, 0, 0, time.UTC),
		}
	}

	a := &authority{t: t, key: newKey(t)}
	rootKey := newKey(t)
	a.root = sign(t, template(name+" root"), template(name+" root"), rootKey.Public(), rootKey)
	a.intermediate = sign(t, template(name), a.root, a.key.Public(), rootKey)
	return a
}

func newKey(t testing.TB) ed25519.PrivateKey {
	_, key, err := ed25519.GenerateKey(rand.Reader)
	must(t, err)
	return key
}

func sign(t testing.TB, template, parent *x509.Certificate, public crypto.PublicKey, key crypto.Signer) *x509.Certificate {
	der, err := x509.CreateCertificate(rand.Reader, template, parent, public, key)
	must(t, err)
	c, err := x509.ParseCertificate(der)
	must(t, err)
	return c
}

func encodeChain(chain ...*x509.Certificate) string {
	var text []byte
	for _, c := range chain {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw})...)
	}
	return string(text)
}

func (a *authority) pool() *x509.CertPool {
	pool := x509.NewCertPool()
	pool.AddCert(a.root)
	return pool
}

func (a *authority) chain(public crypto.PublicKey, from, to time.Time, names ...string) string {
	leaf := sign(a.t, &x509.Certificate{DNSNames: names, NotBefore: from, NotAfter: to}, a.intermediate, public, a.key)
	return encodeChain(leaf, a.intermediate)
}

// pair returns a chain and its key in PEM. The times are relative to now.
func (a *authority) pair(from, to time.Duration, names ...string) (chain, key string) {
	private := newKey(a.t)
	der, err := x509.MarshalPKCS8PrivateKey(private)
	must(a.t, err)
	return a.chain(private.Public(), time.Now().Add(from), time.Now().Add(to), names...), string(encodeKey(der))
}

// The URLs of the fake ACME servers. Hosts trust only the certificates of the first.
const (
	production = "https://production.test/dir"
	staging    = "https://staging.test/dir"
)

// attempt is an order at the fakeIssuer.
type attempt struct {
	node, name string
	at         time.Time
}

// fakeIssuer stands for the ACME servers of a class. An order takes a second.
type fakeIssuer struct {
	servers map[string]*authority

	mu            sync.Mutex
	lifetime      time.Duration
	refuse        func(node string) outcome // nil, or a result without trouble, lets the order succeed
	attempts      []attempt
	running, peak int
}

func (f *fakeIssuer) issue(ctx context.Context, node string, r request) outcome {
	f.mu.Lock()
	f.attempts = append(f.attempts, attempt{node, r.name, time.Now()})
	f.running++
	f.peak = max(f.peak, f.running)
	f.mu.Unlock()

	select {
	case <-time.After(time.Second):
	case <-ctx.Done():
	}

	f.mu.Lock()
	defer f.mu.Unlock()
	f.running--

	if ctx.Err() != nil {
		return outcome{trouble: trouble{Failure: ctx.Err().Error(), Remedy: "wait"}}
	}
	if f.refuse != nil {
		if o := f.refuse(node); o.trouble.Failure != "" {
			return o
		}
	}
	return outcome{chain: []byte(f.servers[r.acme.Server].chain(r.csr.PublicKey, time.Now(), time.Now().Add(f.lifetime), r.name))}
}

func (f *fakeIssuer) setRefusal(refuse func(node string) outcome) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.refuse = refuse
}

func (f *fakeIssuer) log() []attempt {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.attempts)
}
