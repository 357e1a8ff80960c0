package setup

import (
	"fmt"
	"io"

	"github.com/poplin-net/poplin/cmd/poplin/internal/display"
	"github.com/poplin-net/poplin/schema"
)

// What --ingress adds to the first documents.
const (
	initIngress = `  ingress:
    classes: [{name: poplin, default: true}]
    acme: {server: %q}
`
	initIngressLabel = ", labels: {ingress: public}"
)

// optionalSettings returns the lines of the Cluster that flags add.
func (f *initFlags) optionalSettings() (string, error) {
	if !f.ingress {
		return runtimePodsLine(f.engines)
	}

	engines := f.engines
	if len(engines) == 0 {
		engines = []string{"docker"}
	}

	line, err := runtimePodsLine(engines)
	return line + fmt.Sprintf(initIngress, f.acmeServer), err
}

// writeChoices says what the first documents mean beyond the cluster.
func writeChoices(out io.Writer, config *schema.Config) {
	if server := config.Cluster.Ingress.ACMEServer; server != "" {
		display.Printf(out, "Web sites get the ports 80 and 443, and certificates from %s.\n", server)
		display.Printf(out, "By using these documents, you accept the terms of service of that authority.\n")
	}
	for _, relay := range config.Relays() {
		display.Printf(out, "Further hosts join through WireGuard, at UDP port %d of %s.\n", config.Cluster.Overlay.WireGuardPort(), relay)
	}
}
