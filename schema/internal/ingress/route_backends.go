package ingress

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/internal/conform"
	"github.com/poplin-net/poplin/schema/internal/diagnose"
)

// checkBackend completes the backend of a route, or refuses the route if its Service cannot take requests.
func (c *resolver) checkBackend(x candidate) {
	backend, port, err := c.backends.resolve(x.route.Backend)
	if backend.Service.Name != "" {
		x.route.Application = backend.Service.String() + ":" + strconv.Itoa(int(cmp.Or(backend.Port.Number, port.Port)))
	}

	if x.route.Options.Location != nil {
		x.route.Backend = schema.RouteBackend{}
		return
	}
	if x.route.Refusal != "" {
		return
	}

	for _, name := range []schema.Name{backend.Service, x.route.Backend.Service} {
		if _, restriction := c.backends.services(name); restriction != "" {
			x.route.Guarded = true
			err = fmt.Errorf("the annotation %s of Service %s may restrict access, but Poplin does not follow it; remove it if "+
				"the route is safe without it, or with %s in the Ingress", restriction, name, ownRangesAnnotation)
		}
	}

	if err == nil {
		x.route.Backend = backend
		c.checkBackendScheme(x.doc, x.draft, port)
		return
	}

	field := "name"
	if _, isPort := errors.AsType[portError](err); isPort {
		field = "port"
	}
	x.route.Refusal = diagnose.Abbreviate(err.Error())
	c.warn(x.doc, x.draft.backendAt.Field("service", field), "%s%s", notServed(x.draft.at), x.route.Refusal)
}

// Services returns the Service with a name as its document has it, and its RouteRestriction. The Service is nil if there is none.
type Services func(name schema.Name) (service *schema.Service, restriction string)

// backendFinder finds the Services and ports that routes and logins lead to.
type backendFinder struct {
	services Services
	domain   string               // of the cluster's DNS
	needed   map[schema.Name]bool // for Result.Backends
}

// maxAliases is how many ExternalName Services may lead to one another.
const maxAliases = 4

// resolve finds the port of a backend. It follows an ExternalName that names a Service of the cluster.
func (f *backendFinder) resolve(b schema.RouteBackend) (schema.RouteBackend, schema.ServicePort, error) {
	for range maxAliases + 1 {
		f.needed[b.Service] = true
		service, _ := f.services(b.Service)
		if service == nil {
			return b, schema.ServicePort{}, fmt.Errorf("there is no Service %s; add it, or correct the name", b.Service)
		}

		port, err := findPort(service, b)
		if service.Type != schema.ExternalName {
			return b, port, err
		}

		// Such a Service need not list its ports.
		if err == nil {
			b.Port = schema.PortRef{Number: cmp.Or(port.Target.Number, port.Port)}
		}

		next, isInside := f.serviceAt(service.ExternalName)
		switch {
		case isInside:
			b.Service = next
		case b.Port.Number == 0:
			return b, port, err
		default:
			b.ExternalName = service.ExternalName
			port.Port = cmp.Or(port.Port, b.Port.Number)
			return b, port, nil
		}
	}

	return b, schema.ServicePort{}, fmt.Errorf("the externalName of Service %s leads in a circle; write the name of the server", b.Service)
}

// serviceAt returns the Service that has a DNS name. One of the form NAME.NAMESPACE counts only if it exists.
func (f *backendFinder) serviceAt(host string) (_ schema.Name, found bool) {
	labels := append(strings.SplitN(strings.TrimSuffix(host, "."), ".", 3), "", "")
	name := schema.Name{Namespace: labels[1], Name: labels[0]}

	if labels[2] == "" {
		f.needed[name] = true
		service, _ := f.services(name)
		return name, service != nil
	}
	return name, slices.Contains([]string{"svc", "svc." + f.domain}, labels[2])
}

// portError says that a Service lacks the port of a backend.
type portError string

func (e portError) Error() string { return string(e) }

const maxSuggestedPorts = 5

func findPort(service *schema.Service, b schema.RouteBackend) (schema.ServicePort, error) {
	var usable []string
	lack := "no port"

	for _, port := range service.Ports {
		matches := b.Port.Number == port.Port || (b.Port.Name != "" && b.Port.Name == port.Name)

		switch {
		case matches && port.Protocol == schema.TCP:
			return port, nil
		case matches:
			lack = "no TCP port"
		case len(usable) == maxSuggestedPorts:
		case port.Protocol == schema.TCP && port.Name != "":
			usable = append(usable, fmt.Sprintf("%d (%s)", port.Port, port.Name))
		case port.Protocol == schema.TCP:
			usable = append(usable, strconv.Itoa(int(port.Port)))
		}
	}

	remedy := "add it"
	if len(usable) > 0 {
		remedy = "write " + conform.JoinOr(usable)
	}

	wanted := cmp.Or(b.Port.Name, strconv.Itoa(int(b.Port.Number)))
	return schema.ServicePort{}, portError(fmt.Sprintf("Service %s has %s %s; %s", b.Service, lack, wanted, remedy))
}
