package certificates

import (
	"cmp"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
)

const (
	// clockSkew is how far the clock of a peer or of the ACME server may be ahead.
	clockSkew = 5 * time.Minute
	// untrustedLifetime is the longest time for which an untrusted certificate counts as valid.
	untrustedLifetime = 90 * 24 * time.Hour
)

// issued is a certificate from an ACME server, with its key.
type issued struct {
	Chain string `json:"chain"` // PEM
	Key   string `json:"key"`   // PEM
	// Server and Reissue are the settings that it serves, and Obtained is the time of its order.
	Server   string    `json:"server"`
	Reissue  string    `json:"reissue,omitempty"`
	Obtained time.Time `json:"obtained"`

	// Origin, Trusted and Satisfies are the findings of this proxy. Those of a peer are not believed.
	Origin  ingress.Origin `json:"origin"`
	Trusted bool           `json:"trusted,omitempty"`
	// Satisfies has other values of Reissue that were in use before the key was made. A return to one needs no order.
	Satisfies []string `json:"satisfies,omitempty"`

	parsed time.Time // with the monotonic clock
	pair   tls.Certificate
	digest string
}

// parse sets parsed, pair and digest. It checks that the key matches, and that the certificate is for exactly the name.
func (c *issued) parse(name string) error {
	var err error
	if c.pair, err = tls.X509KeyPair([]byte(c.Chain), []byte(c.Key)); err != nil {
		return err
	}

	leaf := c.pair.Leaf
	if len(leaf.DNSNames) != 1 || !strings.EqualFold(leaf.DNSNames[0], name) || len(leaf.IPAddresses) > 0 {
		return fmt.Errorf("the certificate is not for exactly %s", name)
	}

	sum := sha256.Sum256(leaf.Raw)
	c.digest = base64.RawStdEncoding.EncodeToString(sum[:12])
	c.parsed = time.Now()
	return nil
}

// check parses a new certificate, checks its dates and its chain, and sets Trusted. Nil roots are those of the system.
func (c *issued) check(name string, roots *x509.CertPool, now time.Time) error {
	if err := c.parse(name); err != nil {
		return err
	}

	leaf := c.pair.Leaf
	if leaf.NotBefore.After(now.Add(clockSkew)) || now.After(leaf.NotAfter) {
		return fmt.Errorf("the certificate is only valid %s", validity(leaf))
	}
	c.Obtained = earliest(now, c.Obtained)

	options := x509.VerifyOptions{Roots: roots, Intermediates: x509.NewCertPool(), CurrentTime: latest(now, leaf.NotBefore)}
	var top *x509.Certificate
	for _, der := range c.pair.Certificate[1:] {
		var err error
		if top, err = x509.ParseCertificate(der); err != nil {
			return err
		}
		options.Intermediates.AddCert(top)
	}

	_, err := leaf.Verify(options)
	c.Trusted = err == nil
	if c.Trusted || c.Origin == ingress.Ordered { // the server's TLS certificate vouches for an order
		return nil
	}
	if top == nil {
		return err
	}

	options.Roots = x509.NewCertPool()
	options.Roots.AddCert(top)
	_, err = leaf.Verify(options)
	return err
}

// end returns the time until which the certificate counts as valid.
func (c *issued) end() time.Time {
	if limit := c.Obtained.Add(untrustedLifetime); !c.Trusted && limit.Before(c.pair.Leaf.NotAfter) {
		return limit
	}
	return c.pair.Leaf.NotAfter
}

// renewal returns the time at which two thirds of the lifetime are over. A certificate that the server has dated far
// back is still used for half of its remaining time; otherwise it would be ordered again and again.
func (c *issued) renewal() time.Time {
	start, end := c.pair.Leaf.NotBefore, c.end()
	return latest(start.Add(end.Sub(start)/3*2), c.Obtained.Add(end.Sub(c.Obtained)/2))
}

// trust is what the certificates of a proxy show about the ACME server of its table.
type trust struct {
	acme ingress.ACME
	// trusted says that some certificate from the server is trusted, and untrusted that an own order was not.
	trusted, untrusted bool
}

// trust needs m.mu.
func (m *Manager) trust() trust {
	t := trust{acme: m.table.ACME}
	for _, r := range m.records {
		if c := r.Certificate; c != nil && c.Server == t.acme.Server {
			t.trusted = t.trusted || c.Trusted
			t.untrusted = t.untrusted || !c.Trusted && c.Origin == ingress.Ordered
		}
	}
	return t
}

// current reports whether a certificate is what the table asks for. Any other is served only until it is replaced.
func (t trust) current(c *issued) bool {
	return c != nil && c.Server == t.acme.Server && c.Reissue == t.acme.Reissue && !t.suspect(c)
}

func (t trust) suspect(c *issued) bool {
	return t.trusted && !c.Trusted && c.Origin == ingress.Copied
}

// prefers reports whether a checked copy replaces the proxy's own certificate, which may be nil.
// The error says why a copy is suspicious.
func (t trust) prefers(offer, own *issued, now time.Time) (bool, error) {
	usable := own != nil && now.Before(own.end())

	switch {
	case offer.Reissue != t.acme.Reissue:
		return false, nil
	case offer.Server != t.acme.Server:
		return !usable && !t.suspect(offer), nil // better than nothing until the new server has issued one
	case t.suspect(offer):
		return false, errors.New("it is not trusted, but other certificates of the ACME server are")
	case usable && own.Trusted && !offer.Trusted && !t.untrusted:
		return false, errors.New("it is not trusted, and would replace a trusted certificate")
	case !usable || !t.current(own):
		return true, nil
	case offer.Trusted != own.Trusted:
		return offer.Trusted, nil
	}

	// Some servers date all certificates of a day alike, and a revoked one must not win against its successor.
	// The digest breaks ties, so that all proxies end up with the same certificate.
	order := cmp.Or(offer.pair.Leaf.NotBefore.Compare(own.pair.Leaf.NotBefore), offer.Obtained.Compare(own.Obtained))
	return order > 0 || order == 0 && offer.digest > own.digest, nil
}

func latest(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

func earliest(a, b time.Time) time.Time {
	if a.Before(b) {
		return a
	}
	return b
}

func validAt(c *x509.Certificate, now time.Time) bool {
	return !now.Before(c.NotBefore) && !now.After(c.NotAfter)
}

func validity(c *x509.Certificate) string {
	return fmt.Sprintf("from %s to %s", c.NotBefore.Format(time.RFC3339), c.NotAfter.Format(time.RFC3339))
}
