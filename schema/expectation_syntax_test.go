package schema

import (
	"net/netip"
	"reflect"
	"strings"
	"testing"
)

type labelSet = map[string]string

var destinations = map[string]Destination{
	"db":                             {Name: "db"},
	"db/udp":                         {Name: "db", Protocol: UDP},
	"shop/db:5432":                   {Namespace: "shop", Name: "db", Port: PortRef{Number: 5432}},
	"service/shop/dns:53/udp":        {Kind: "service", Namespace: "shop", Name: "dns", Port: PortRef{Number: 53}, Protocol: UDP},
	"pod/shop/Shop_db-1:sql":         {Kind: "pod", Namespace: "shop", Name: "Shop_db-1", Port: PortRef{Name: "sql"}},
	"db.shop.svc:1/sctp":             {Name: "db.shop.svc", Port: PortRef{Number: 1}, Protocol: SCTP},
	"192.0.2.1:443":                  {Address: netip.MustParseAddr("192.0.2.1"), Port: PortRef{Number: 443}},
	"[2001:db8::1]:53/udp":           {Address: netip.MustParseAddr("2001:db8::1"), Port: PortRef{Number: 53}, Protocol: UDP},
	"app=db/udp":                     {Labels: labelSet{"app": "db"}, Protocol: UDP},
	"shop/app=db,a=:5432":            {Namespace: "shop", Labels: labelSet{"app": "db", "a": ""}, Port: PortRef{Number: 5432}},
	"shop/{app=db}:5432/tcp":         {Namespace: "shop", Labels: labelSet{"app": "db"}, Port: PortRef{Number: 5432}, Protocol: TCP},
	"shop/*:80":                      {Namespace: "shop", Labels: labelSet{}, Port: PortRef{Number: 80}},
	"http://shop.example":            {URL: &URL{Host: "shop.example", Path: "/"}},
	"https://Shop.example./a/b/":     {URL: &URL{TLS: true, Host: "shop.example", Path: "/a/b/"}},
	"https://shop.example/proto/tcp": {URL: &URL{TLS: true, Host: "shop.example", Path: "/proto/tcp"}},
}

func TestParseDestination(t *testing.T) {
	for text, want := range destinations {
		want.Text = text
		if got, err := ParseDestination(text); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %#v, %v", text, got, err)
		}
	}

	for text, want := range map[string]string{
		"":                        "write a name",
		"db:":                     "the port must be",
		"db:0":                    "the port must be",
		"db:65536":                "the port must be",
		"db:80-90":                "the port must be",
		"db:80/icmp":              "the protocol must be",
		"node/a/b":                "service/ or pod/",
		"a/b/c/d":                 "write a name",
		"192.0.2.1":               "with a port",
		"192.0.2.256:80":          "with a port",
		"192.0.2.0/24:80":         "with a port",
		"2001:db8::1":             "with a port",
		"app==db":                 "KEY=VALUE",
		"ftp://shop.example":      "http:// or https://",
		"https://me@shop.example": "cannot have a user",
		"https://shop.example:1/": "cannot have a port",
		"https://shop.example/?":  "cannot have a query",
		"https://*.example/":      "without a wildcard",
		"https://192.0.2.1/":      "must be a name",
		"https://shop.example/%":  "percent-encoding",
	} {
		if _, err := ParseDestination(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", text, err, want)
		}
	}
}

var clientTexts = map[string]Clients{
	"internet":                       {Group: Internet},
	"everybody":                      {Group: Everybody},
	"default/pods":                   {Namespace: "default", Name: "pods"},
	"alpha":                          {Name: "alpha"},
	"192.0.2.7":                      {Range: netip.MustParsePrefix("192.0.2.7/32")},
	"::/0":                           {Range: netip.MustParsePrefix("::/0")},
	"fd00::1":                        {Range: netip.MustParsePrefix("fd00::1/128")},
	"shop/{}":                        {Namespace: "shop", Labels: labelSet{}},
	"poplin/*":                       {Namespace: "poplin", Labels: labelSet{}},
	"poplin/node=beta":               {Labels: labelSet{"poplin/node": "beta"}},
	"poplin/{node=beta}":             {Namespace: "poplin", Labels: labelSet{"node": "beta"}},
	"poplin/poplin/node=beta":        {Namespace: "poplin", Labels: labelSet{"poplin/node": "beta"}},
	"a=b, poplin/node=beta":          {Labels: labelSet{"a": "b", "poplin/node": "beta"}},
	"{team/name=db}":                 {Labels: labelSet{"team/name": "db"}},
	"app.kubernetes.io/name=db":      {Labels: labelSet{"app.kubernetes.io/name": "db"}},
	"shop/app.kubernetes.io/name=db": {Namespace: "shop", Labels: labelSet{"app.kubernetes.io/name": "db"}},
}

func TestParseClients(t *testing.T) {
	for text, want := range clientTexts {
		want.Text = text
		if got, err := ParseClients(text); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %#v, %v", text, got, err)
		}
	}

	for text, want := range map[string]string{
		"":                    "write a name",
		"192.0.2.7/24":        "write 192.0.2.0/24 or 192.0.2.7",
		"192.0.2":             "write an address",
		"192.0.2.1:80":        "without a port",
		"192.0.2.1-192.0.2.9": "write an address",
		"api:80":              "have no port",
		"app=a,app=b":         "duplicate label",
		"app=a,web":           `"web" is not a label`,
		"app!=a":              "is not a label",
		"{app=a":              "is not a label",
		"web-*":               "is not a label",
		"Shop/app=a":          "not the name of a namespace",
		"*/app=a":             "is not a label",
	} {
		if _, err := ParseClients(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", text, err, want)
		}
	}
}

// FuzzEnds checks that an end that parses has exactly one form.
func FuzzEnds(f *testing.F) {
	for text := range destinations {
		f.Add(text)
	}
	for text := range clientTexts {
		f.Add(text)
	}

	f.Fuzz(func(t *testing.T, text string) {
		wantOne := func(forms ...bool) {
			count := 0
			for _, isSet := range forms {
				if isSet {
					count++
				}
			}
			if count != 1 {
				t.Errorf("%q has the forms %v", text, forms)
			}
		}

		if d, err := ParseDestination(text); err == nil {
			wantOne(d.URL != nil, d.Address.IsValid(), d.Name != "", d.Labels != nil)
		}
		if c, err := ParseClients(text); err == nil {
			wantOne(c.Group != "", c.Range.IsValid(), c.Name != "", c.Labels != nil)
		}
	})
}
