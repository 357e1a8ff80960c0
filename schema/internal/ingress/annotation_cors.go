package ingress

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/internal/diagnose"
	"github.com/poplin-net/poplin/schema/internal/suggest"
	"github.com/poplin-net/poplin/schema/text"
)

// The defaults of ingress-nginx.
const (
	defaultCORSMethods = "GET, PUT, POST, DELETE, PATCH, OPTIONS"
	defaultCORSHeaders = "DNT, Keep-Alive, User-Agent, X-Requested-With, If-Modified-Since, Cache-Control, Content-Type, Range, Authorization"
	defaultCORSMaxAge  = "1728000"
)

// maxCORSList limits each list, in bytes. The proxy gets a copy for each route.
const maxCORSList = 4096

// readCORS reads the annotations for requests from other origins. A mistake switches CORS off, and does not close the site.
func (r *optionReader) readCORS() {
	enable, _ := r.list.take("enable-cors")
	isOn := strings.EqualFold(enable.value, "true")
	if !isOn && enable.value != "" && !enable.isOff() {
		r.out.ignore(enable, `it must be "true" or "false"`)
	}

	cors := new(schema.RouteCORS)
	for _, option := range []struct {
		name, fallback string
		read           func(value string) error
	}{
		{"cors-allow-origin", "*", func(value string) (err error) { cors.Origins, err = readOrigins(value); return err }},
		{"cors-allow-methods", defaultCORSMethods, readNamesInto(&cors.Methods)},
		{"cors-allow-headers", defaultCORSHeaders, readNamesInto(&cors.Headers)},
		{"cors-expose-headers", "", readNamesInto(&cors.Expose)},
		{"cors-allow-credentials", "true", func(value string) (err error) { cors.Credentials, err = readSwitch(value); return err }},
		{"cors-max-age", defaultCORSMaxAge, func(value string) (err error) { cors.MaxAge, err = readSeconds(value); return err }},
	} {
		a, found := r.list.take(option.name)
		err := option.read(cmp.Or(a.value, option.fallback))

		// The default must not stand in for a misspelled annotation.
		isTypo := func(a annotation) bool {
			return suggest.EditDistance(diagnose.Abbreviate(a.key), nginxPrefix+option.name) <= 2
		}
		if i := slices.IndexFunc(r.list, isTypo); i >= 0 && !found {
			err = fmt.Errorf("is misspelled as %s; correct that name", r.list[i].key)
		}

		if found && enable.key == "" {
			r.out.ignore(a, `it needs enable-cors: "true"`)
		} else if err != nil && isOn {
			r.out.ignore(enable, option.name+" "+err.Error())
			isOn = false
		}
	}

	if isOn {
		r.out.extras.CORS = cors
	}
}

// limitCORS keeps foreign pages from using a restricted site through the browser of somebody who may enter.
func (o *routeOptions) limitCORS() {
	if cors := o.extras.CORS; cors != nil && len(cors.Origins) == 0 && o.restricts() {
		o.extras.CORS = nil
		o.ignore(annotation{key: nginxPrefix + "enable-cors"}, "with a login or source ranges, it needs explicit origins; "+
			"list them in cors-allow-origin, such as https://app.example.com")
	}
}

var originForm = text.Pattern(`^[a-z][a-z0-9+.-]*://((\*\.)?[\w-]+(\.[\w-]+)*|\[[0-9a-f:]+\])(:\d{1,5})?$`)

// readOrigins returns origins as browsers send them, or nil for all.
func readOrigins(value string) ([]string, error) {
	origins := listItems(strings.ToLower(value))
	if len(origins) == 0 || len(value) > maxCORSList {
		return nil, fmt.Errorf("must have 1 to %d bytes of origins", maxCORSList)
	}
	if slices.Contains(origins, "*") {
		return nil, nil
	}

	for i, origin := range origins {
		origin = strings.TrimSuffix(origin, "/")
		if !originForm().MatchString(origin) {
			return nil, fmt.Errorf("has %.60q, which is no origin; write it like https://app.example.com or https://*.example.com", origin)
		}

		if strings.HasPrefix(origin, "https:") {
			origin = strings.TrimSuffix(origin, ":443")
		} else if strings.HasPrefix(origin, "http:") {
			origin = strings.TrimSuffix(origin, ":80")
		}
		origins[i] = origin
	}
	return origins, nil
}

// readNamesInto returns a function that reads a list of methods or headers.
func readNamesInto(target *string) func(value string) error {
	return func(value string) error {
		if len(value) > maxCORSList {
			return fmt.Errorf("has more than %d bytes", maxCORSList)
		}

		names := listItems(value)
		for _, name := range names {
			if name != "*" && !headerName().MatchString(name) {
				return fmt.Errorf("has %.60q; write names, separated by commas", name)
			}
		}

		*target = strings.Join(names, ", ")
		return nil
	}
}

func readSwitch(value string) (bool, error) {
	isOn, err := strconv.ParseBool(value)
	if err != nil {
		return false, fmt.Errorf(`is %.60q; write "true" or "false"`, value)
	}
	return isOn, nil
}

func readSeconds(value string) (int, error) {
	seconds, err := strconv.ParseInt(value, 10, 32)
	if err != nil || seconds < -1 { // -1 is the usual way to forbid caching
		return 0, fmt.Errorf("is %.60q; write a number of seconds", value)
	}
	return int(seconds), nil
}
