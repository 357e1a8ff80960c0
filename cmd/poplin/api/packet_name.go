package api

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/poplin-net/poplin/schema"
)

// PacketName is a destination that the daemon looks up.
type PacketName struct {
	// Name is that of a Service, a pod or a node: NAME, NAMESPACE/NAME, KIND/NAMESPACE/NAME or a DNS name.
	Name string
	// Port is a number or a name. It and Protocol are "" if the destination decides.
	Port, Protocol string
}

// String formats n for ParsePacketQuery.
func (n PacketName) String() string {
	text := n.Name
	if n.Port != "" {
		text += ":" + n.Port
	}
	if n.Protocol != "" {
		text += "/" + n.Protocol
	}
	return text
}

var (
	packetName = regexp.MustCompile(`^((?:[\w.-]+/){0,2}?[\w.-]+)(?::([a-z0-9-]+))?(?:/(tcp|udp|sctp))?$`)
	// mistypedAddress matches what could be a name, but is meant as an IPv4 address.
	mistypedAddress = regexp.MustCompile(`^\d*\.[\d.]*(/|$)`)
)

// ParsePacketQuery returns the query for a sender and a destination. That is what ParsePacketTarget
// accepts, a URL, labels of pods with a port, or else NAME[:PORT][/PROTOCOL].
func ParsePacketQuery(from, to string) (PacketQuery, error) {
	if target, err := ParsePacketTarget(to); err == nil {
		return PacketQuery{From: from, To: target}, nil
	}

	if strings.Contains(to, "://") || strings.ContainsAny(to, "={}*") {
		many, err := schema.ParseDestination(to)
		if err != nil {
			return PacketQuery{}, err
		}
		return PacketQuery{From: from, ToMany: &many}, nil
	}

	parts := packetName.FindStringSubmatch(to)
	if parts == nil || mistypedAddress.MatchString(parts[1]) {
		return PacketQuery{}, fmt.Errorf("%q is not ADDRESS:PORT or NAME:PORT with /tcp, /udp or /sctp, nor an ADDRESS to ping", to)
	}

	name := PacketName{Name: parts[1], Port: parts[2], Protocol: parts[3]}
	isNumber := name.Port != "" && strings.Trim(name.Port, "0123456789") == ""
	if n, err := strconv.ParseUint(name.Port, 10, 16); isNumber && (err != nil || n == 0) {
		return PacketQuery{}, fmt.Errorf("%q: the port must be from 1 to 65535", to)
	}
	return PacketQuery{From: from, ToName: name}, nil
}

// destination formats the destination of q for ParsePacketQuery.
func (q PacketQuery) destination() string {
	if q.ToMany != nil {
		return q.ToMany.Text
	}
	if q.ToName.Name != "" {
		return q.ToName.String()
	}
	return q.To.String()
}
