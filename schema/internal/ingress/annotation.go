package ingress

import (
	"cmp"
	"fmt"
	"math"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/internal/conform"
	"github.com/poplin-net/poplin/schema/internal/diagnose"
	"github.com/poplin-net/poplin/schema/internal/formats"
	"github.com/poplin-net/poplin/schema/internal/syntax"
	"github.com/poplin-net/poplin/schema/text"
)

const annotationsAt = syntax.Pointer("/metadata/annotations")

const ownRangesAnnotation = "poplin/source-ranges"

// Limits of the source ranges of one Ingress. The proxy gets a copy for each route.
const (
	maxSourceRanges = 1000    // of one annotation
	maxRouteRanges  = 100_000 // of all routes together
)

// routeOptions is what the annotations of an Ingress ask of all its routes.
type routeOptions struct {
	schema.RouteOptions
	extras        schema.RouteExtras
	loginURL      urlTemplate
	rewriteTarget annotation
	usesRegex     bool
	appRoot       string
	redirectsWWW  bool
	openPaths     []string

	allow, deny []netip.Prefix
	maxBody     int64
	timeouts    schema.RouteTimeouts
	protocol    schema.BackendProtocol

	noRedirect, forceRedirect bool
	onlyTLS                   string // the annotation that forbids plain HTTP, or ""
	expectsHTTPS              string // an annotation that needs a certificate, or ""
	patterns                  bool   // another controller reads paths of all types as patterns
	isCanary                  bool   // the routes repeat those of another Ingress, for a part of the requests

	// lacking explains the first annotation that may restrict access, and that Poplin cannot follow.
	lacking string
	// ignored has the warnings about annotations that have no effect, and do not concern access.
	ignored []conform.Finding
}

// restricts reports whether the routes are not meant for all clients.
func (o *routeOptions) restricts() bool {
	return o.lacking != "" || len(o.allow)+len(o.deny) > 0 || o.HasLogin()
}

func (o *routeOptions) redirects(hasTLS bool) bool { return o.forceRedirect || hasTLS && !o.noRedirect }

func (o *routeOptions) ignore(a annotation, reason string) {
	o.ignored = append(o.ignored, conform.Finding{At: a.at(), Message: fmt.Sprintf("the annotation %s has no effect: %s", a.key, reason)})
}

// annotation is an annotation of an Ingress. The value is "" unless it is a scalar, or the list of a listAnnotation.
type annotation struct{ key, value string }

func (a annotation) at() syntax.Pointer { return annotationsAt.Field(a.key) }

// listAnnotation matches the annotations that restrict nothing, and that authors may write as a list of YAML.
var listAnnotation = anyOf(`^%s$`, regexp.QuoteMeta(schema.OpenPathsAnnotation)+" "+regexp.QuoteMeta(nginxPrefix)+`cors-[a-z-]+`)

// annotationOf returns an entry of metadata.annotations.
func annotationOf(annotations *syntax.Node, key string) annotation {
	value := annotations.String(key)
	if n := annotations.Get(key); n != nil && n.Kind == syntax.Sequence && listAnnotation().MatchString(key) {
		for _, item := range n.Items {
			value += item.Text + ","
		}
	}
	return annotation{key, strings.TrimSpace(value)}
}

// isOff reports whether the value switches a feature off.
func (a annotation) isOff() bool {
	return strings.EqualFold(a.value, "false") || strings.EqualFold(a.value, "off")
}

const nginxPrefix = "nginx.ingress.kubernetes.io/"

// nginxAnnotations has the annotations that no option has taken yet. Options take only those of ingress-nginx, because other
// controllers give the same names another meaning.
type nginxAnnotations []annotation

// take removes the annotation with a name from the list, and returns it.
func (list *nginxAnnotations) take(name string) (_ annotation, found bool) {
	return list.takeFirst(func(a annotation) bool { return a.key == nginxPrefix+name })
}

// takeCompatible is take for a name that means the same with all compatiblePrefixes.
func (list *nginxAnnotations) takeCompatible(name string) (_ annotation, found bool) {
	if a, found := list.take(name); found {
		return a, true
	}

	return list.takeFirst(func(a annotation) bool {
		prefix, rest, _ := strings.Cut(a.key, "/")
		return rest == name && slices.Contains(compatiblePrefixes, prefix)
	})
}

func (list *nginxAnnotations) takeFirst(matches func(annotation) bool) (_ annotation, found bool) {
	i := slices.IndexFunc(*list, matches)
	if i < 0 {
		return annotation{}, false
	}

	a := (*list)[i]
	*list = slices.Delete(*list, i, i+1)
	return a, true
}

// routeOptions reads the annotations of an Ingress.
func (c *conversion) routeOptions() routeOptions {
	var list nginxAnnotations
	if n := c.root.Get("metadata").Get("annotations"); n != nil {
		for _, key := range n.Keys {
			list = append(list, annotationOf(n, key.Text))
		}
	}
	slices.SortFunc(list, func(a, b annotation) int { return cmp.Compare(a.key, b.key) })

	return readOptions(list, c.meta.Namespace, &c.Findings)
}

// optionReader turns the annotations of one Ingress into the options of its routes.
type optionReader struct {
	*diagnose.Findings
	namespace string // of the Ingress
	list      nginxAnnotations
	out       routeOptions
}

// readOptions returns what some annotations of an Ingress in a namespace ask for, and adds their mistakes to found.
func readOptions(list nginxAnnotations, namespace string, found *diagnose.Findings) routeOptions {
	r := &optionReader{Findings: found, namespace: namespace, list: list}
	r.readRateLimit()
	r.readPassword()
	r.readLogin()
	r.readRewrite()
	r.readRedirects()
	r.readProxyRedirect()
	r.readCORS()
	r.out.readAffinity(&r.list)

	for _, a := range r.list {
		if a.expectsHTTPS() {
			r.out.expectsHTTPS = a.key
		}
		if !r.useAnnotation(a) {
			r.judgeAnnotation(a)
		}
	}

	r.out.deny = schema.Outermost(r.out.deny)
	r.out.limitCORS()

	return r.out
}

// compatiblePrefixes are those of the controllers whose annotations of one name mean the same.
var compatiblePrefixes = []string{
	"nginx.ingress.kubernetes.io", "ingress.kubernetes.io", "traefik.ingress.kubernetes.io",
	"haproxy.org", "haproxy.com", "haproxy-ingress.github.io", "nginx.org",
}

// useAnnotation follows an annotation, and reports whether Poplin has what it asks for.
func (r *optionReader) useAnnotation(a annotation) bool {
	name := a.key
	if prefix, rest, _ := strings.Cut(a.key, "/"); slices.Contains(compatiblePrefixes, prefix) {
		name = "*/" + rest
	}

	switch name {
	case classAnnotation:
	case schema.OpenPathsAnnotation:
		r.out.readOpenPaths(a)
	case userHeaderAnnotation:
		r.readUserHeader(a)
	case ownRangesAnnotation, "*/whitelist-source-range", "*/allowlist-source-range", "*/whitelist", "*/allow-list":
		ranges := r.clientRanges(a, r.AdmittedPrefix)
		if r.out.allow != nil && ranges != nil && !slices.Equal(r.out.allow, ranges) {
			r.lack(a, "differs from another list of allowed clients; keep one of them")
		}
		r.out.allow = ranges
	case "*/denylist-source-range", "*/blacklist", "*/deny-list":
		r.out.deny = append(r.out.deny, r.clientRanges(a, r.MaskedPrefix)...)
	case "*/proxy-body-size", "*/client-max-body-size":
		r.out.maxBody = r.bodySize(a)
	case "*/proxy-connect-timeout":
		r.out.timeouts.Connect = r.out.timeout(a)
	case "*/proxy-send-timeout":
		r.out.timeouts.Send = r.out.timeout(a)
	case "*/proxy-read-timeout":
		r.out.timeouts.Read = r.out.timeout(a)
	case "*/backend-protocol":
		r.out.protocol = r.backendProtocol(a)
	case "*/ssl-redirect":
		r.out.noRedirect = r.out.noRedirect || !r.isOn(a)
	case "*/force-ssl-redirect":
		r.out.forceRedirect = r.isOn(a) || r.out.forceRedirect
	case "kubernetes.io/ingress.allow-http":
		if !r.isOn(a) {
			r.out.onlyTLS = a.key
		}
	case "*/satisfy":
		return a.value == "all"
	case "*/router.tls":
		if r.isOn(a) {
			r.out.onlyTLS = a.key
		}
	default:
		return false
	}

	return true
}

// useEntryPoints reports whether Traefik's entry points are its usual ones, for the ports 80 and 443. Any other may be private.
func (o *routeOptions) useEntryPoints(a annotation) bool {
	names := listItems(a.value)
	isPlain := func(name string) bool { return name == "web" || name == "http" }
	isOther := func(name string) bool {
		return !isPlain(name) && name != "websecure" && name != "web-secure" && name != "https"
	}
	if len(names) == 0 || slices.ContainsFunc(names, isOther) {
		return false
	}

	if !slices.ContainsFunc(names, isPlain) {
		o.expectsHTTPS = a.key
	}
	return true
}

// lack refuses an Ingress because of an annotation that may restrict access. The reason continues its name.
func (r *optionReader) lack(a annotation, reason string) {
	message := fmt.Sprintf("the annotation %s %s", a.key, reason)
	r.out.lacking = cmp.Or(r.out.lacking, message)

	// The schema has already reported an unknown annotation of Poplin.
	if !strings.HasPrefix(a.key, schema.AnnotationPrefix) || a.key == ownRangesAnnotation || a.key == userHeaderAnnotation {
		r.Errors = append(r.Errors, conform.Finding{At: a.at(), OnKey: true, Message: message})
	}
}

// clientRanges reads a list of ranges and addresses. The result is nil if one of them is invalid.
func (r *optionReader) clientRanges(a annotation, parse func(string, syntax.Pointer) netip.Prefix) []netip.Prefix {
	const form = "write ranges such as 192.0.2.0/24, separated by commas"

	var ranges []netip.Prefix
	for text := range strings.SplitSeq(a.value, ",") {
		switch text = strings.TrimSpace(text); {
		case text == "":
		case len(ranges) == maxSourceRanges:
			r.lack(a, fmt.Sprintf("has more than %d ranges; combine them", maxSourceRanges))
			return nil
		case formats.IsBlock(text):
			ranges = append(ranges, parse(text, a.at()))
		case formats.IsIP(text):
			address := netip.MustParseAddr(text)
			ranges = append(ranges, netip.PrefixFrom(address, address.BitLen()))
		default:
			r.lack(a, fmt.Sprintf("has %.60q, which is not a range; %s", text, form))
			return nil
		}
	}

	if len(ranges) == 0 {
		r.lack(a, "has no range; "+form+", or remove it")
		return nil
	}

	return schema.Outermost(ranges)
}

var sizeWithUnit = text.Pattern(`^([0-9]{1,18})(?:([kmg])i?b?)?$`)

// bodySize reads a size in the form of nginx. It takes 8Mi and 8MB for 8m.
func (r *optionReader) bodySize(a annotation) int64 {
	match := sizeWithUnit().FindStringSubmatch(strings.ToLower(a.value))
	if match == nil {
		r.Refuse(a.at(), "the body size %q must be a number with an optional k, m or g, such as 8m; 0 is no limit", a.value)
		return 0
	}

	size, _ := strconv.ParseInt(match[1], 10, 64) // 18 digits fit
	shift := map[string]int{"k": 10, "m": 20, "g": 30}[match[2]]

	return min(size, math.MaxInt64>>shift) << shift
}

// timeout reads a number of seconds, or a duration with units. A mistake does not stop the routes.
func (o *routeOptions) timeout(a annotation) time.Duration {
	text := a.value
	if formats.WholeNumber().MatchString(text) {
		text += "s"
	}

	timeout, err := time.ParseDuration(text)
	if err != nil || timeout < 0 {
		o.ignore(a, fmt.Sprintf(`%.60q is not a number of seconds, such as "60"`, a.value))
		return 0
	}
	return timeout
}

func (r *optionReader) backendProtocol(a annotation) schema.BackendProtocol {
	switch strings.ToUpper(a.value) {
	case "HTTP", "AUTO_HTTP", "H1":
		return schema.BackendHTTP
	case "GRPC", "H2":
		return schema.BackendH2C
	case "HTTPS", "GRPCS", "H1-SSL", "H2-SSL":
		return schema.BackendHTTPS
	}

	r.Refuse(a.at(), "the backend protocol must be HTTP, HTTPS, GRPC or GRPCS, but is %q", a.value)
	return ""
}

// isOn reads an annotation that is true or false.
func (r *optionReader) isOn(a annotation) bool {
	value := strings.ToLower(a.value)
	if value != "true" && value != "false" {
		r.Refuse(a.at(), `the annotation %s must be "true" or "false", but is %q`, a.key, a.value)
	}

	return value != "false"
}

// listItems splits the value of an annotation at its commas. It drops spaces around the items, and empty items.
func listItems(value string) (items []string) {
	for item := range strings.SplitSeq(value, ",") {
		if item = strings.TrimSpace(item); item != "" {
			items = append(items, item)
		}
	}
	return items
}
