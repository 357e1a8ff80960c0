package certificates

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/poplin-net/poplin/cmd/internal/ingress"
)

const storedEmail = "Ops+TLS@shop.test"

// TestStoredAccountOpens starts a proxy on the files that release 0.3.0 wrote for pebble. Their keys were made for this test.
func TestStoredAccountOpens(t *testing.T) {
	for _, email := range []string{storedEmail, "", "new@shop.test"} {
		t.Run(email, func(t *testing.T) {
			withMock(t, 1, []string{site, "new.example.org"}, func(t *testing.T, c *class, s *mockServer) {
				h := c.hosts[0]
				must(t, os.CopyFS(filepath.Join(h.dir, "state"), os.DirFS("testdata/state-0.3.0")))
				stored := c.open(h).records[site].Certificate
				<-time.After(time.Until(stored.Obtained))

				s.contacts["https://127.0.0.1:14000/my-account/b501bb1f6411d2"] = []string{"mailto:ops+tls@shop.test"}
				c.acme = ingress.ACME{Server: stored.Server, Email: email}
				c.up(h)
				c.awaitShared(5*time.Second, nil, h)
				c.awaitContacts(fmt.Sprint([][]string{h.newSession(c.acme).contact()}))
				s.wantOrders(t, time.Minute, 1)
			})
		})
	}
}
