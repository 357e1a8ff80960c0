package certificates

import (
	"slices"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
)

// The versions of the format of records.
const (
	// recordVersion is the format that peers exchange. Older files have it too.
	recordVersion = 1
	// historyVersion adds record.Spares and issued.Satisfies. All files are written with it.
	historyVersion = 2
)

// record is all that a proxy remembers about a name. It is saved as one file. What it points to is never changed.
type record struct {
	Version     int     `json:"version"`
	Name        string  `json:"name"`
	Certificate *issued `json:"certificate,omitempty"`
	// Spares has the last certificate of each other ACME server.
	Spares  []*issued `json:"spares,omitempty"`
	Failure *failure  `json:"failure,omitempty"`
}

func (r *record) Versions() (saved, newest int) { return r.Version, historyVersion }

// forPeers returns the part of the record that recordVersion has.
func (r record) forPeers() record {
	r.Spares = nil
	if r.Certificate != nil {
		r.Certificate = new(*r.Certificate)
		r.Certificate.Satisfies = nil
	}
	return r
}

// all returns a new list of the certificate and the spares.
func (r record) all() []*issued {
	if r.Certificate == nil {
		return slices.Clone(r.Spares)
	}
	return append([]*issued{r.Certificate}, r.Spares...)
}

// with returns the record with a new certificate, which satisfies all values of reissue that the older ones do.
func (r record) with(c *issued) record {
	next := *c
	for _, old := range r.all() {
		if !old.Obtained.After(c.Obtained) {
			next.satisfy(old)
		}
	}
	return r.serving(&next)
}

// serving returns the record with c as its certificate. It keeps those of other servers as spares.
func (r record) serving(c *issued) record {
	r.Spares = slices.DeleteFunc(r.all(), func(old *issued) bool { return old.Server == c.Server })
	r.Certificate = c
	return r
}

// under returns the record with the certificate that fits the settings best. Without a server, that is a trusted one.
func (r record) under(acme ingress.ACME, now time.Time) record {
	needsTrusted := acme.Server == "" && r.Certificate != nil && !r.Certificate.Trusted
	fits := func(c *issued) bool {
		return now.Before(c.end()) && (c.Server == acme.Server || (needsTrusted && c.Trusted))
	}
	if i := slices.IndexFunc(r.Spares, fits); i >= 0 {
		r = r.serving(r.Spares[i])
	}

	if r.Certificate != nil && slices.Contains(r.Certificate.Satisfies, acme.Reissue) {
		r.Certificate = r.Certificate.forReissue(acme.Reissue)
	}
	return r
}

// forReissue returns the certificate for a value of reissue that it is known to satisfy.
func (c *issued) forReissue(value string) *issued {
	if c.Reissue == value {
		return c
	}

	next := *c
	next.Reissue = value
	next.satisfy(c)
	return &next
}

// satisfy adds the values of reissue that another certificate satisfies.
func (c *issued) satisfy(other *issued) {
	values := slices.Concat(c.Satisfies, other.Satisfies, []string{other.Reissue})
	slices.Sort(values)
	c.Satisfies = slices.DeleteFunc(slices.Compact(values), func(value string) bool { return value == c.Reissue })
}
