package scaffold

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// LetsEncrypt is the default ACME server.
const LetsEncrypt = "https://acme-v02.api.letsencrypt.org/directory"

// The documents of a site, as formats.
const (
	siteDocuments = `apiVersion: v1
kind: Service
metadata: {name: %[1]q, namespace: %[2]q}
spec:
  selector: {com.docker.compose.project: %[3]q, com.docker.compose.service: %[4]q}
  ports: [{port: %[5]d}]
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: %[1]q
  namespace: %[2]q
%[6]sspec:
  ingressClassName: %[7]q
  tls: [{hosts: [%[8]q]}]
  rules:
  - host: %[8]q
    http:
      paths:
      - {path: /, pathType: Prefix, backend: {service: {name: %[1]q, port: {number: %[5]d}}}}
`
	passwordAnnotations = `  annotations:
    nginx.ingress.kubernetes.io/auth-type: basic
    nginx.ingress.kubernetes.io/auth-secret: %q
`
	passwordDocument = `---
apiVersion: v1
kind: Secret
metadata: {name: %q, namespace: %q}
stringData:
  auth: | # a line for each user, as htpasswd -nB prints it
    %s
`
)

const proxyDocument = `# Runs the proxy for web sites on each Node with the label ingress: public.
apiVersion: v1
kind: Pod
metadata: {name: proxy, namespace: ingress, labels: {poplin/ingress-class: %s}}
spec:
  nodeSelector: {ingress: public}
  containers:
  - name: proxy
    ports:
    - {name: http, containerPort: 80, hostPort: 80}
    - {name: https, containerPort: 443, hostPort: 443}
`

// ProxyDocument returns the Pod of the proxies of an ingress class.
func ProxyDocument(class string) string { return fmt.Sprintf(proxyDocument, class) }

func projectDocument(p *schema.Project) []byte {
	metadata := fmt.Sprintf(" {name: %q}", p.Meta.Name.Name)
	if files := strings.Join(p.Secrets.HostFiles, ","); files != "" {
		metadata = fmt.Sprintf("\n  name: %q\n  annotations:\n    %s: %q # not in git; a host that lacks one refuses the project",
			p.Meta.Name.Name, schema.HostFilesAnnotation, files)
	}

	out := fmt.Appendf(nil, "apiVersion: poplin/v1alpha1\nkind: Project\nmetadata:%s\nspec:\n", metadata)
	out = fmt.Appendf(out, "  path: %q\n", p.Path)
	if len(p.Files) > 0 {
		out = fmt.Appendf(out, "  files: [%s]\n", quoteAll(p.Files))
	}
	if len(p.Profiles) > 0 {
		out = fmt.Appendf(out, "  profiles: [%s] # in place of COMPOSE_PROFILES\n", quoteAll(p.Profiles))
	}
	if p.ComposeName != "" {
		out = fmt.Appendf(out, "  composeName: %q\n", p.ComposeName)
	}
	if p.Decrypt {
		out = append(out, "  decrypt: true # .sops.env becomes .env on the host\n"...)
	}

	out = fmt.Appendf(out, "  nodeName: %s # the data stays on this host\n", quoteAll(p.Nodes))
	return fmt.Appendf(out, "  pods: [%s] # the services that join Poplin's network\n", quoteAll(p.Pods))
}

func quoteAll(values []string) string {
	return strings.Join(lists.Map(values, strconv.Quote), ", ")
}
