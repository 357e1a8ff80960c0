package docker

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strconv"

	"github.com/poplin-net/poplin/overlay/record"
	"github.com/poplin-net/poplin/reconciler/dockerapi"
	"github.com/poplin-net/poplin/schema/text"
)

// Network is a Docker network with a bridge.
type Network struct {
	Name string
	// Bridge is the name of the bridge. With "", Client does not create the network,
	// but only follows its containers. The network of docker0 is called bridge.
	Bridge   string
	Subnets  []netip.Prefix // at most one per family
	Gateways []netip.Addr   // in the order of Subnets
	MTU      int
}

// managedLabel marks networks that Client may delete.
const managedLabel = "poplin/managed"

// definition is a network in Docker's API.
type definition struct {
	Name       string
	Driver     string
	EnableIPv6 bool
	IPAM       struct {
		Driver string
		Config []subnet
	}
	Options map[string]string
	Labels  map[string]string
}

type subnet struct{ Subnet, Gateway string }

// define returns the definition of a network for a version of Docker's API.
func (n *Network) define(version int) definition {
	d := definition{
		Name: n.Name, Driver: "bridge", Labels: map[string]string{managedLabel: "1"},
		Options: map[string]string{
			"com.docker.network.bridge.name":                 n.Bridge,
			"com.docker.network.bridge.enable_ip_masquerade": "false",
			"com.docker.network.driver.mtu":                  strconv.Itoa(n.MTU),
		},
	}
	d.IPAM.Driver = "default"
	for i, s := range n.Subnets {
		d.IPAM.Config = append(d.IPAM.Config, subnet{s.String(), n.Gateways[i].String()})
		d.EnableIPv6 = d.EnableIPv6 || s.Addr().Is6()
	}
	// Docker 28 (API 1.48) drops packets from other hosts to the containers unless
	// the gateway is unprotected. Docker 27 does not accept that mode.
	if version >= 48 {
		d.Options["com.docker.network.bridge.gateway_mode_ipv4"] = "nat-unprotected"
		d.Options["com.docker.network.bridge.gateway_mode_ipv6"] = "nat-unprotected"
	}
	return d
}

// includes reports whether d has all settings of o.
func (d definition) includes(o definition) bool {
	for key, value := range o.Options {
		if d.Options[key] != value {
			return false
		}
	}
	return d.EnableIPv6 == o.EnableIPv6 &&
		!slices.ContainsFunc(o.IPAM.Config, func(s subnet) bool { return !slices.Contains(d.IPAM.Config, s) })
}

// ensure creates the network if it is missing. It creates it again if it has other
// settings and no containers. If the network cannot be as desired, ensure returns
// the problem.
func (c *Client) ensure(ctx context.Context, n *Network) (problem record.Problem, err error) {
	want, have := n.define(c.version), definition{}
	err = c.call(ctx, http.MethodGet, "/networks/"+n.Name, nil, &have)
	missing := dockerapi.IsNotFound(err)
	switch {
	case err != nil && !missing:
		return problem, err
	case n.Bridge == "":
		if subnets := want.IPAM.Config; len(subnets) > 0 && !slices.Contains(have.IPAM.Config, subnets[0]) {
			problem.What = fmt.Sprintf("Docker's network %s does not have subnet %s", n.Name, n.Subnets[0])
			problem.Remedy = fmt.Sprintf("start dockerd with --bip=%s/%d", n.Gateways[0], n.Subnets[0].Bits())
		}
		return problem, nil
	case missing:
	case have.Labels[managedLabel] == "":
		problem.What = "Docker has another network " + n.Name
		problem.Remedy = text.Command("docker network rm -- %s", n.Name)
		return problem, nil
	case have.includes(want):
		return problem, nil
	default:
		removed, err := c.removeUnused(ctx, n.Name)
		if err != nil {
			return problem, err
		}
		if !removed {
			problem.What = fmt.Sprintf("Docker's network %s has to be created again, because its subnets or MTU changed or Docker was upgraded, but it has containers", n.Name)
			problem.Remedy = text.Command("on one host at a time, disconnect the containers, stopped ones too, and connect them "+
				"when this problem is gone (docs/guides/containers.md has the commands): docker ps --all --filter network=%s", n.Name)
			return problem, nil
		}
	}
	body, err := json.Marshal(want)
	if err != nil {
		return problem, err
	}
	err = c.call(ctx, http.MethodPost, "/networks/create", bytes.NewReader(body), nil)
	if errors.As(err, new(dockerapi.Refusal)) {
		problem.What = fmt.Sprintf("Docker cannot create network %s: %v", n.Name, err)
		problem.Remedy = "docker network inspect $(docker network ls -q) shows the subnets in use"
		return problem, nil
	}
	if err == nil && missing {
		c.created = n.Name
	}
	if err == nil {
		c.log.Info("created a Docker network", "network", n.Name, "subnets", n.Subnets)
	}
	return problem, err
}

// removeUnused removes a network unless it has containers. They refer to it by ID, so that stopped
// ones would not start again.
func (c *Client) removeUnused(ctx context.Context, name string) (removed bool, err error) {
	var users []struct{}
	all := "/containers/json?all=true&filters=" + url.QueryEscape(`{"network":["`+name+`"]}`)
	if err := c.call(ctx, http.MethodGet, all, nil, &users); err != nil || len(users) > 0 {
		return false, err
	}

	err = c.call(ctx, http.MethodDelete, "/networks/"+name, nil, nil)
	return err == nil, err
}

// removeCreated takes back the network that this client has created, if it is unused and no longer desired.
func (c *Client) removeCreated(ctx context.Context, desired *Network) {
	name := c.created
	if name == "" || desired != nil && desired.Name == name {
		return
	}

	c.created = ""
	if !c.mayConnect() {
		return
	}
	if removed, err := c.removeUnused(ctx, name); removed {
		c.log.Info("removed a Docker network", "network", name)
	} else if err != nil {
		c.log.Warn("cannot remove a Docker network", "network", name, "error", err)
	}
}
