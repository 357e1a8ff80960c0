package ingress

import (
	"errors"
	"regexp/syntax"
	"strings"
	"unicode"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/router"
)

// readRewrite reads the annotations that change how paths are matched, and what endpoints get.
func (r *optionReader) readRewrite() {
	if a, found := r.list.take("use-regex"); found {
		r.out.usesRegex = !strings.EqualFold(a.value, "off") && r.isOn(a)
	}

	if a, found := r.list.take("upstream-vhost"); found {
		switch u, err := readURL("http://" + a.value); {
		case a.value == "" || u.isOwnHost():
		case err != nil || u.target != "" || strings.Contains(u.host, "$"):
			r.Refuse(a.at(), "the annotation %s must be a fixed name with an optional port, such as internal.example.com", a.key)
		default:
			r.out.UpstreamHost = u.host + u.port
		}
	}

	if a, found := r.list.take("x-forwarded-prefix"); found {
		var err error
		if r.out.ForwardedPrefix, err = readTemplate(a.value); err != nil {
			r.Refuse(a.at(), "the annotation %s %v", a.key, err)
		}
	}

	if a, found := r.list.take("rewrite-target"); found && a.value != "" {
		r.out.rewriteTarget = a
		if err := r.out.setRewrite(a.value); err != nil {
			r.Refuse(a.at(), "the annotation %s %v", a.key, err)
		}
	}
}

// setRewrite reads the target of a rewrite. As in nginx, a whole URL is a redirect.
func (o *routeOptions) setRewrite(value string) error {
	u, err := readURL(value)

	switch {
	case err != nil:
		return err
	case u.host != "":
		o.Location = &schema.RouteLocation{URL: withClientQuery(u.String()), Status: 302}
	case strings.ContainsAny(groupVariable().ReplaceAllString(u.target, ""), "$#"):
		return errors.New("can have only the variables $1 to $9, and no fragment; write a group in the path, such as /(.*)")
	case strings.Count(u.target, "$") > 16:
		return errors.New("has more than 16 variables")
	case strings.Contains(u.path()+"/", "/../") || strings.Contains(u.path()+"/", "/./") || strings.Contains(u.path(), "//"):
		return errors.New("has an empty segment, . or ..; remove it")
	default:
		o.Rewrite = u.target
	}
	return nil
}

// withClientQuery appends the query of the request to a template, unless that has it or ends with a question mark.
func withClientQuery(template string) string {
	switch {
	case strings.HasSuffix(template, "?") || strings.Contains(template, "request_uri}") || strings.Contains(template, "${args}"):
		return strings.TrimSuffix(template, "?")
	case strings.Contains(template, "?"):
		return template + "&${args}"
	}
	return template + "${is_args}${args}"
}

// isPattern reports whether a path of the Ingress is a regular expression.
func (o *routeOptions) isPattern(text, pathType string) bool {
	if strings.ContainsAny(text, patternCharacters) {
		return o.usesRegex || o.rewriteTarget.value != ""
	}
	return o.usesRegex && len(text) > 1 && pathType != "Exact" && !strings.Contains(text, "%")
}

// pattern sets the match and the path of a route with a regular expression.
func (c *conversion) pattern(text string, route *routeDraft, options *routeOptions) {
	standIn := cleanPath(text)
	if strings.ContainsAny(text, patternCharacters) {
		standIn = literalPrefix(text, options.restricts())
	}

	paths, err := router.Compile(&schema.Route{Match: schema.MatchPattern, Path: text})
	if syntaxErr, ok := errors.AsType[*syntax.Error](err); ok {
		err = errors.New(string(syntaxErr.Code))
	}

	switch at := route.at.Field("path"); {
	case strings.Contains(text, "(?!") || strings.Contains(text, "(?="):
		c.Refuse(at, "the path %q looks ahead, which Go's regular expressions cannot; give each exception a route of its own", text)
	case err != nil:
		c.Refuse(at, "the path %q is no usable regular expression: %v", text, err)
	case strings.ContainsFunc(text, unicode.IsControl) || strings.TrimSpace(text) != text || escapeInPattern().MatchString(text):
		c.Refuse(at, "the path %q has a control character, a final space or an escape; a pattern is compared with the decoded path", text)
	default:
		route.Match = schema.MatchPattern
		route.Path = text
		route.StandIn = standIn
		route.groups = paths.Pattern().NumSubexp()
		return
	}

	route.Path = standIn
	route.standIn = true
}

var escapeInPattern = anyOf(`%s`, `%[[:xdigit:]]{2}`)

// finishRewrite adapts the rewrite of an Ingress to one of its routes.
func (c *conversion) finishRewrite(r *routeDraft, target annotation) {
	// ingress-nginx ignores a target that equals the path, and many charts have one.
	if target.value == r.written || (target.value == "/" && r.written == "") || r.Match == schema.MatchDefault {
		r.Options.Rewrite = ""
	}

	for _, variable := range groupVariable().FindAllString(r.Options.Rewrite, -1) {
		if group := int(variable[len("${")] - '0'); group > r.groups && r.Refusal == "" {
			c.Warn(r.at, "rewrite-target uses $%d, which is always empty, because the path %q has no such group; "+
				"to remove a prefix, write the path /PREFIX(/|$)(.*) and the target /$2", group, r.written)
			return
		}
	}
}
