package ingress

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/internal/diagnose"
	"github.com/poplin-net/poplin/schema/internal/formats"
	"github.com/poplin-net/poplin/schema/internal/suggest"
	"github.com/poplin-net/poplin/schema/internal/syntax"
	"github.com/poplin-net/poplin/schema/internal/thirdparty"
)

// anyOf returns an expression for alternatives, which are separated by spaces. format has the verb %s for their group.
// It is compiled at its first use, because most commands need none, and would start slower.
func anyOf(format, alternatives string) func() *regexp.Regexp {
	return sync.OnceValue(func() *regexp.Regexp {
		return regexp.MustCompile(strings.Replace(format, "%s", "(?:"+strings.Join(strings.Fields(alternatives), "|")+")", 1))
	})
}

// controllerPrefix matches the prefix of an annotation for an ingress controller.
var controllerPrefix = anyOf(`%s`, `ingres nginx traefik haproxy konghq contour apisix ambassador skipper zalando\.org tailscale ngrok
	pomerium higress istio cilium envoy caddy citrix f5\.com voyager appscode gloo solo\.io bunkerweb cloudflare openshift
	gke\.io cloud\.google\.com azure aws oraclecloud alibabacloud`)

// These match the name of an annotation after its prefix.
var (
	// tuningName is for settings that users hardly notice.
	tuningName = anyOf(`^%s$`, `(proxy-|client-body-|client-header-|large-client-header-)?(busy-)?buffer(s|ing|-size|s-size|s-number)?
		proxy-request-buffering proxy-max-temp-file-size proxy-http-version proxy-next-upstream(-tries|-timeout)? service-upstream
		http2-push-preload websocket-(services|routes) server-tokens keepalive service\.passhostheader service\.nativelb
		enable-(access-log|rewrite-log|opentracing|opentelemetry) preserve-trailing-slash use-port-in-redirects
		relative-redirects disable-proxy-intercept-errors connection-proxy-header (opentelemetry|opentracing)-[a-z-]+ priority
		modsecurity-transaction-id router\.observability\.[a-z]+ preserve-host pass-host-header check(-http|-interval)?
		disable-access-log forwarded-for target-type success-codes group\.(name|order) target-group-attributes
		backends forwarding-rule target-proxy url-map https-forwarding-rule https-target-proxy`)
	timeoutName = anyOf(`^%s$`, `(proxy-)?(connect|read|send|response|request|idle|keepalive|client-body|client-header)-timeout
		timeout(-[a-z-]+)?`)
	// comfortName is for features whose absence users notice, but that let no further request through.
	comfortName = anyOf(`^%s$`, `affinity(-mode|-canary-behavior)? session-cookie-[a-z-]+ service\.sticky\.[a-z.]+ cookie-persistence
		load-balance lb-method balance-algorithm upstream-hash-by[a-z-]* enable-cors cors-[a-z-]+ hsts[a-z-]* server-alias
		custom-http-errors default-backend proxy-cookie-(domain|path) proxy-redirect-(from|to)
		proxy-ssl-(server-name|name|protocols|ciphers) ssl-protocols secure-backends enable-real-ip proxy-(pass|hide)-headers
		redirect-(to-https|entry-point|permanent) listen-ports certificate-arn ssl-policy
		custom-headers ssl-ciphers ssl-prefer-server-ciphers mirror-[a-z-]+ managed-certificates ingress\.global-static-ip-name
		router\.priority router\.tls\.certresolver router\.tls\.domains\.[a-z0-9.]+ ssl-redirect-code healthcheck-[a-z-]+`)
	// nginxOnlyName is for the features among those that Poplin has with the prefix of ingress-nginx.
	nginxOnlyName = anyOf(`^%s$`, `app-root from-to-www-redirect proxy-redirect-(from|to)
		enable-cors cors-(allow-(origin|methods|headers|credentials)|expose-headers|max-age)`)
	// limitName is for limits that the value 0 turns off.
	limitName = anyOf(`^%s$`, `limit-(connections|rate|rate-after)`)
	// switchName is for features that the value false or off turns off.
	switchName = anyOf(`^%s$`, `use-regex canary ssl-passthrough enable-cors enable-modsecurity enable-owasp-core-rules
		auth-tls-verify-client proxy-ssl-verify from-to-www-redirect hsts enable-global-auth
		auth-tls-pass-certificate-to-upstream strip-path`)

	// optionName is for the annotations that Poplin follows only with the prefix of ingress-nginx.
	optionName = anyOf(`^%s$`, `auth-(url|signin|response-headers|type|secret|realm) limit-rp[sm] rewrite-target use-regex upstream-vhost
		(permanent|temporal|from-to-www)-redirect app-root x-forwarded-prefix`)

	loginName = anyOf(`(^|[^a-z])%s([^a-z]|$)`, `(basic|forward|o)?auth[nz2]? authentication authorization authelia authentik
		oidc jwt sso saml ldap login password htpasswd`)
	certificateName = anyOf(`%s`, `auth-tls client-ca client-cert mtls mutual verify-client tls\.options`)
	rangeName       = anyOf(`%s`, `source-?range white-?list allow-?list black-?list deny-?list cidr ip-?(allow|filter|restrict)`)
	programName     = anyOf(`%s`, `snippet middleware plugin`)
	guardName       = anyOf(`(^|[^a-z])%s`, `waf modsecurity owasp rate-?limit limit-(rps|rpm|connections|rate|burst)`)
	networkName     = anyOf(`%s`, `entry-?points ^scheme$ internal private`)
	entryPointName  = anyOf(`^%s$`, `router\.entrypoints frontend-entry-points`)
	rewriteName     = anyOf(`%s`, `rewrite strip-?path strip-?prefix path-prefix regex pathmatcher`)
)

// judgeAnnotation handles an annotation of an Ingress that Poplin does not follow. Controllers restrict access in too many
// ways to list them, so each of their annotations refuses the Ingress unless it is known to be harmless. Only the list of
// ingress-nginx is complete.
func (r *optionReader) judgeAnnotation(a annotation) {
	key, value := strings.ToLower(a.key), strings.ToLower(a.value)
	prefix, name, _ := strings.Cut(key, "/")
	name = cmp.Or(name, key)

	isOfController := controllerPrefix().MatchString(prefix) || strings.HasPrefix(key, "kubernetes.io/ingress") ||
		prefix == schema.Group || suggest.Nearest(prefix, []string{schema.Group}) != ""
	restriction := explainRestriction(name)

	switch {
	case thirdparty.IsToolPrefix(prefix) || key == "kubernetes.io/tls-acme":
	case (switchName().MatchString(name) && a.isOff()) || (limitName().MatchString(name) && value == "0"):
	case entryPointName().MatchString(name) && r.out.useEntryPoints(a):
	case tuningName().MatchString(name) || slices.Contains([]string{"scheme=internet-facing", "termination=edge",
		"router.pathmatcher=pathprefix"}, name+"="+value):
	case programName().MatchString(name) && value == "" && isOfController:
		r.out.ignore(a, "it is empty")
	case optionName().MatchString(key) && restriction != "":
		r.lack(a, "lacks its prefix; write "+nginxPrefix+key)
	case optionName().MatchString(key):
		r.out.ignore(a, "write "+nginxPrefix+key)
	case !isOfController && restriction == "" && !thirdparty.RestrictsAccess(key, value):
		if suggest.EditDistance(diagnose.Abbreviate(key), classAnnotation) <= 2 {
			r.Warn(a.at(), "the annotation %s has no effect; did you mean %q?", a.key, classAnnotation)
		} else if strings.HasSuffix(prefix, "."+schema.Group) || name == "open-paths" {
			r.out.ignore(a, "did you mean "+schema.OpenPathsAnnotation+"?")
		}
	case timeoutName().MatchString(name):
		r.out.ignore(a, "write nginx.ingress.kubernetes.io/proxy-read-timeout, proxy-send-timeout or proxy-connect-timeout")
	case nginxOnlyName().MatchString(name) && prefix+"/" != nginxPrefix:
		r.out.ignore(a, "write "+nginxPrefix+name)
	case comfortName().MatchString(name):
		r.out.ignore(a, "Poplin's proxy lacks this feature, and serves the routes without it")
	case restriction != "":
		r.lack(a, restriction)
	case rewriteName().MatchString(name):
		r.out.patterns = true
		r.Refuse(a.at(), "the annotation %s rewrites paths or makes them patterns in a way that Poplin does not know; "+
			"write %srewrite-target or use-regex (docs/guides/rewrites.md)", a.key, nginxPrefix)
	case name == "satisfy":
		r.lack(a, "lets clients pass with one of several restrictions, but Poplin demands all; "+
			"remove it, and give the clients of the source ranges a host name of their own")
	case strings.HasPrefix(name, "canary"):
		r.out.isCanary = true
		r.Refuse(a.at(), "the annotation %s splits requests between Ingresses, which Poplin does not do; "+
			"put the pods into one Service, and give them a poplin/weight", a.key)
	case prefix+"/" == nginxPrefix && !mayRestrictInNginx(name, value):
		r.out.ignore(a, "Poplin does not know it, and serves the routes without it")
	default:
		r.lack(a, "is unknown, and may restrict access; remove it if the routes are safe without it")
	}
}

// suspiciousName is for the remaining annotations of ingress-nginx and its forks that may keep clients out, or verify a backend.
var suspiciousName = anyOf(`%s`, `allow deny block ban forbid permit restrict reject access acl rule policy filter limit only protect
	secur secret token key cert verif ssl tls passthrough geo countr client source range ips?(-|$) user pass match guard captcha
	fastcgi maintenance disable auth list trust network sign credential require basic group role session`)

// mayRestrictInNginx judges a name with the prefix of ingress-nginx that no other rule knows. Unlike with other controllers, all
// its restrictions are known, so most such names restrict nothing. But a misspelled restriction must not open a site.
func mayRestrictInNginx(name, value string) bool {
	restrictions := []string{
		"auth-url", "auth-type", "auth-secret", "auth-signin", "auth-realm", "auth-snippet", "auth-tls-secret", "auth-response-headers",
		"limit-rps", "limit-rpm", "server-snippet", "configuration-snippet", "satisfy", "use-regex", "rewrite-target", "canary",
		"permanent-redirect", "temporal-redirect", "upstream-vhost", "backend-protocol", "proxy-body-size", "whitelist", "blacklist",
	}
	isAddress := func(item string) bool { return formats.IsBlock(item) || formats.IsIP(item) }

	return slices.ContainsFunc(listItems(value), isAddress) ||
		suspiciousName().MatchString(name) || suggest.Nearest(diagnose.Abbreviate(name), restrictions) != ""
}

// backendPrefix is for the controllers that also read annotations of the Services behind an Ingress.
var backendPrefix = anyOf(`%s`, `ingress haproxy konghq`)

// RouteRestriction returns the first annotation of a Service with which a controller restricts the routes to it, or "".
func RouteRestriction(service *syntax.Node) string {
	annotations := service.Get("metadata").Strings("annotations")

	for _, key := range slices.Sorted(maps.Keys(annotations)) {
		prefix, name, _ := strings.Cut(strings.ToLower(key), "/")
		if backendPrefix().MatchString(prefix) && explainRestriction(name) != "" && !networkName().MatchString(name) {
			return key
		}
	}

	return ""
}

// explainRestriction says what the name of an annotation asks for and what to do instead, or returns "".
func explainRestriction(name string) string {
	const ranges = ownRangesAnnotation

	switch {
	case certificateName().MatchString(name):
		return "asks for client certificates or TLS options, which Poplin lacks; give the backend a Service of its own, or use " + ranges
	case loginName().MatchString(name):
		return "asks for a login, but Poplin cannot follow it; write " + nginxPrefix + "auth-url for a login server, " +
			"or auth-type and auth-secret for a password (docs/guides/logins.md)"
	case rangeName().MatchString(name):
		return "seems to restrict the clients, but Poplin does not know it; write the allowed ranges in " + ranges
	case programName().MatchString(name):
		return "adds configuration of another proxy, which may restrict access; replace it with annotations of ingress-nginx: " +
			"auth-url, auth-response-headers, auth-type, permanent-redirect, rewrite-target or limit-rps (docs/reference/traefik.md)"
	case guardName().MatchString(name):
		return "asks for a firewall or a rate limit that Poplin lacks; remove it. A rate needs only " + nginxPrefix + "limit-rps"
	case networkName().MatchString(name):
		return "selects the network of the routes; remove it, and use a class whose proxies are on that network"
	}

	return ""
}
