package clients

import (
	"cmp"
	"crypto/ecdh"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"image"
	"image/color"
	"net"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/boombuler/barcode/qr"

	"github.com/poplin-net/poplin/reconciler/compile"
	"github.com/poplin-net/poplin/schema"
	"github.com/poplin-net/poplin/schema/lists"
)

// keepalive keeps the client's router open for pods that call it, in seconds.
const keepalive = 25

// NewKey returns a pair of WireGuard keys in base64.
func NewKey() (private, public string, err error) {
	key, err := ecdh.X25519().GenerateKey(rand.Reader)
	if err != nil {
		return "", "", err
	}
	return base64.StdEncoding.EncodeToString(key.Bytes()), base64.StdEncoding.EncodeToString(key.PublicKey().Bytes()), nil
}

// Endpoint is where a client reaches its node. The documents fill in the parts that are zero. It is the value of a flag.
type Endpoint struct {
	host string
	port uint16
}

var hostName = regexp.MustCompile(`^([a-zA-Z0-9-]+\.)*[a-zA-Z][a-zA-Z0-9-]*\.?$`)

// Set parses HOST or HOST:PORT.
func (e *Endpoint) Set(text string) error {
	if strings.Contains(text, "/") {
		return errors.New("must be HOST or HOST:PORT, not a URL")
	}
	*e = Endpoint{host: strings.Trim(text, "[]")}

	if host, digits, err := net.SplitHostPort(text); err == nil {
		port, err := strconv.ParseUint(digits, 10, 16)
		if err != nil || port == 0 {
			return fmt.Errorf("%q is not a port", digits)
		}
		*e = Endpoint{host, uint16(port)}
	}

	if a, err := netip.ParseAddr(e.host); err != nil && !hostName.MatchString(e.host) || a.Zone() != "" {
		return fmt.Errorf("%q is neither an address nor a host name", e.host)
	}
	return nil
}

// Type names the form of the value.
func (*Endpoint) Type() string { return "HOST[:PORT]" }

func (e *Endpoint) String() string {
	if e.port == 0 {
		return e.host
	}
	return net.JoinHostPort(e.host, fmt.Sprint(e.port))
}

// SplitDNS names the system of a client that asks its node only for names of the cluster. If it is empty, the node gets
// all queries. No file does that everywhere: the line DNS cannot say it, and Apple's apps reject PostUp. It is the value of a flag.
type SplitDNS string

// Set checks the name of the system.
func (s *SplitDNS) Set(text string) error {
	if !slices.Contains([]string{"linux", "macos", "windows"}, text) {
		return errors.New("must be linux, macos or windows")
	}

	*s = SplitDNS(text)
	return nil
}

// Type names the form of the value.
func (*SplitDNS) Type() string { return "SYSTEM" }

func (s *SplitDNS) String() string { return string(*s) }

// lines returns the part of a file that sets DNS up.
// The parser allows only DNS names as namespace and domain, so they are safe in commands.
func (s SplitDNS) lines(servers []netip.Addr, namespace, domain string) string {
	list := join(servers)
	words := strings.ReplaceAll(list, ",", "")

	switch s {
	case "linux":
		return "PostUp = resolvectl default-route %i false\n" +
			fmt.Sprintf("PostUp = resolvectl domain %%i %s.svc.%s svc.%[2]s '~%[2]s'\n", namespace, domain) +
			fmt.Sprintf("PostUp = resolvectl dns %%i %s\n", words)
	case "macos":
		return "# For the names of the cluster, run this once in a terminal:\n" +
			fmt.Sprintf("#   sudo mkdir -p /etc/resolver && printf 'nameserver %%s\\n' %s | sudo tee /etc/resolver/%s\n", words, domain)
	case "windows":
		return "# For the names of the cluster, run this once in PowerShell as administrator:\n" +
			fmt.Sprintf("#   Add-DnsClientNrptRule -Namespace '.%s' -NameServers '%s'\n", domain, strings.ReplaceAll(words, " ", "','"))
	}
	return fmt.Sprintf("DNS = %s, %s.svc.%s, svc.%[3]s\n", list, namespace, domain)
}

// FileOptions has the settings of a client's file that are not in the documents.
type FileOptions struct {
	Endpoint Endpoint
	SplitDNS SplitDNS
}

// File returns the configuration of a client in the format of wg-quick(8). privateKey may be "".
func File(c *schema.Config, client *schema.Pod, options FileOptions, privateKey string) (string, error) {
	at := options.Endpoint
	node := c.Node(client.NodeName)
	host, port := node.Endpoint(c.Cluster)
	if at.host == "" && host == "" {
		return "", fmt.Errorf("the Node %s has no address; choose a public node, or say with --endpoint where to reach it", client.NodeName)
	}
	if at.host == "" || at.host == host { // a forwarded port exists only there
		at = Endpoint{host, cmp.Or(at.port, port)}
	}
	if at.port == 0 {
		at.port = c.Cluster.Overlay.WireGuardPort()
	}

	var out strings.Builder
	if privateKey == "" {
		fmt.Fprintf(&out, "[Interface]\n# Add the private key of %s:\nPrivateKey =\n", client.ClientKey)
	} else {
		fmt.Fprintf(&out, "[Interface]\nPrivateKey = %s\n", privateKey)
	}
	fmt.Fprintf(&out, "Address = %s\nMTU = %d\n", join(hostPrefixes(client.StaticIPs)), schema.ClientMTU)

	isUnusable := func(a netip.Addr) bool {
		return !slices.ContainsFunc(client.StaticIPs, func(own netip.Addr) bool { return own.Is4() == a.Is4() })
	}

	dns := c.Cluster.DNS
	if servers := slices.DeleteFunc(slices.Clone(dns.Addresses), isUnusable); dns.Enabled && len(servers) > 0 {
		out.WriteString(options.SplitDNS.lines(servers, client.Namespace, dns.Domain))
	}

	// A route to the endpoint must not lead into the tunnel. A name probably stands for the address of the Node.
	endpoint, err := netip.ParseAddr(at.host)
	if err != nil && at.host != node.AdvertiseName {
		endpoint = node.Advertise.Addr()
	}
	if slices.ContainsFunc(compile.ClusterRanges(c.Cluster, nil), func(p netip.Prefix) bool { return p.Contains(endpoint) }) {
		return "", fmt.Errorf("the endpoint %s is inside the cluster; use the address at which the client reaches the host", endpoint)
	}
	sites := slices.DeleteFunc(siteAddresses(c, client.NodeName), func(a netip.Addr) bool { return a == endpoint })

	allowed := schema.Outermost(append(compile.ClusterRanges(c.Cluster, nil), hostPrefixes(sites)...))
	allowed = slices.DeleteFunc(allowed, func(p netip.Prefix) bool { return isUnusable(p.Addr()) })

	fmt.Fprintf(&out, "\n[Peer]\nPublicKey = %s\nEndpoint = %s\n", node.PublicKey, &at)
	fmt.Fprintf(&out, "AllowedIPs = %s\nPersistentKeepalive = %d\n", join(allowed), keepalive)
	return out.String(), nil
}

// siteAddresses returns the private addresses that a node translates to proxies of ingress classes. The names of
// private sites lead there.
func siteAddresses(c *schema.Config, node string) []netip.Addr {
	var out []netip.Addr
	for _, proxy := range c.Pods {
		if c.Cluster.Ingress.ClassOf(proxy) == nil {
			continue
		}

		for _, port := range proxy.HostPorts {
			if proxy.NodeName == node {
				out = append(out, port.Address)
			}
		}
		for _, s := range c.Services {
			if s.Namespace == proxy.Namespace && len(s.Selector) > 0 && proxy.HasLabels(s.Selector) {
				out = slices.Concat(out, s.LoadBalancerIPs, s.ExternalIPs)
			}
		}
	}
	return slices.DeleteFunc(out, func(a netip.Addr) bool { return !a.IsPrivate() })
}

func hostPrefixes(addresses []netip.Addr) []netip.Prefix {
	return lists.Map(addresses, func(a netip.Addr) netip.Prefix { return netip.PrefixFrom(a, a.BitLen()) })
}

func join[T fmt.Stringer](values []T) string {
	return strings.Join(lists.Map(values, T.String), ", ")
}

// QRCode draws a file for a terminal, two rows in a line. It sets the colours, because not every app reads a light code on a dark ground.
func QRCode(file string) (string, error) {
	code, err := qr.Encode(file, qr.L, qr.Unicode)
	if err != nil {
		return "", fmt.Errorf("QR code: %w", err)
	}

	light := func(x, y int) int {
		if image.Pt(x, y).In(code.Bounds()) && color.GrayModel.Convert(code.At(x, y)) == (color.Gray{}) {
			return 0
		}
		return 1
	}

	const quietZone, whiteOnBlack, reset = 4, "\x1b[97;40m", "\x1b[0m"
	area, blocks := code.Bounds().Inset(-quietZone), []rune(" ▀▄█")

	var out strings.Builder
	for y := area.Min.Y; y < area.Max.Y; y += 2 {
		out.WriteString(whiteOnBlack)
		for x := area.Min.X; x < area.Max.X; x++ {
			out.WriteRune(blocks[light(x, y)+2*light(x, y+1)])
		}
		out.WriteString(reset + "\n")
	}
	return out.String(), nil
}
