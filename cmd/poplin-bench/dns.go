//go:build linux

package main

import (
	"context"
	_ "embed" // unbound's configuration
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"strconv"
	"strings"

	"github.com/poplin-net/poplin/cmd/internal/lab"
)

//go:embed unbound.conf
var unboundConf string

const unboundPort = "5301"

// dns measures how many queries per second a node's DNS server answers, for
// names of services and for cached external names. It measures unbound with the
// same names if that is installed. It needs dnsperf.
func (b *bench) dns(ctx context.Context, columns []string) error {
	if _, err := exec.LookPath("dnsperf"); err != nil {
		return errors.New("dnsperf is not installed (Debian package dnsperf)")
	}
	if len(columns) == 0 {
		columns = b.scaled([]string{"100", "10000"}, []string{"10", "300"})
	}
	for _, column := range columns {
		s, err := parseSize(column)
		if err != nil {
			return err
		}
		progress("%s services: starting", column)
		c, err := b.start(ctx, s.documents(firstNode))
		if err != nil {
			return err
		}
		c.serve(ctx, lab.ClientName, "", b.self, "agent", "names", serverAddress+":53")
		if err := c.writeNames(s); err != nil {
			return err
		}
	}
	type server struct {
		column, address, port string
		*cluster
	}
	var servers []server
	_, err := exec.LookPath("unbound")
	if err != nil {
		progress("unbound is not installed (Debian package unbound)")
	}
	for i, c := range b.clusters {
		servers = append(servers, server{columns[i] + " poplin", "10.96.0.10", "53", c})
		if err == nil {
			c.serve(ctx, "node-1", "", "unbound", "-dc", c.dir+".conf")
			servers = append(servers, server{columns[i] + " unbound", "127.0.0.1", unboundPort, c})
		}
	}
	for _, s := range servers {
		b.report.columns = append(b.report.columns, s.column)
	}
	for _, names := range []string{"services", "outside"} {
		row := map[string]string{"services": "names of services (1/s)", "outside": "cached names outside (1/s)"}[names]
		progress("%s", row)
		err := b.inTurns(len(servers), func(i int) error {
			s := servers[i]
			var rate float64
			err := waitFor(ctx, func() (err error) {
				rate, err = s.ask(ctx, s.address, s.port, s.dir+"."+names, b.while.Seconds())
				return err
			})
			b.report.add(s.column, row, rate)
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// writeNames writes the queries for dnsperf and the configuration of unbound.
func (c *cluster) writeNames(s size) error {
	var services, outside, data strings.Builder
	for i := range s.services {
		name := fmt.Sprintf("s%05d.n%03d.svc.cluster.local", i, i/250)
		fmt.Fprintf(&services, "%s A\n", name)
		fmt.Fprintf(&data, "local-data: \"%s. 5 IN A %s\"\n", name, clusterIP(i))
	}
	for i := range 1000 {
		fmt.Fprintf(&outside, "www%d.example.com A\n", i)
	}
	conf := strings.NewReplacer("THREADS", strconv.Itoa(runtime.NumCPU()), "PORT", unboundPort,
		"NAMES", c.dir+".data", "UPSTREAM", serverAddress).Replace(unboundConf)
	for suffix, text := range map[string]string{
		".services": services.String(), ".outside": outside.String(), ".data": data.String(), ".conf": conf,
	} {
		if err := os.WriteFile(c.dir+suffix, []byte(text), 0o644); err != nil {
			return err
		}
	}
	return nil
}

var dnsperfResult = regexp.MustCompile(`(?s)Queries completed: +[1-9].*Queries per second: +([0-9.]+)`)

// ask runs dnsperf on the node and returns the queries answered per second.
func (c *cluster) ask(ctx context.Context, address, port, file string, seconds float64) (float64, error) {
	text, err := c.exec(ctx, "node-1", "", "dnsperf", "-s", address, "-p", port, "-d", file,
		"-l", strconv.FormatFloat(seconds, 'f', -1, 64), "-q", "200", "-c", strconv.Itoa(8*runtime.NumCPU()), "-T", strconv.Itoa(runtime.NumCPU()))
	if err != nil {
		return 0, err
	}
	found := dnsperfResult.FindSubmatch(text)
	if found == nil {
		return 0, fmt.Errorf("dnsperf: no answers from %s port %s", address, port)
	}
	return strconv.ParseFloat(string(found[1]), 64)
}
