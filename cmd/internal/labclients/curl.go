//go:build linux

package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httputil"
	"os"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"time"
)

// Exit codes of curl that scripts distinguish.
const (
	curlCannotConnect = 7
	curlHTTPError     = 22
	curlTimeout       = 28
	curlNoAnswer      = 52
)

// curl is a program for scripts, with the options of curl(1) that they use.
func curl() {
	runtime.GOMAXPROCS(1) // requests are sequential, and waking other threads costs more than they do

	flags := flag.NewFlagSet("curl", flag.ExitOnError)
	flags.Bool("s", true, "silent; always on")
	showErrors := flags.Bool("S", false, "print errors")
	fail := flags.Bool("f", false, "fail on HTTP errors")
	include := flags.Bool("i", false, "print the headers, too")
	timeout := flags.Float64("m", 0, "time limit in `seconds`")
	output := flags.String("o", "", "write the body to this `file`")
	write := flags.String("w", "", "print this `format` at the end")
	header := flags.String("H", "", "a header `line` to send")
	source := flags.String("interface", "", "source `address`")
	socket := flags.String("unix-socket", "", "connect to this `path`")
	method := flags.String("X", http.MethodGet, "`method` of the request")
	data := flags.String("d", "", "`body` of the request")
	_ = flags.Parse(shortFlags(os.Args[1:], "mowHXd")) // exits on errors

	c := &curlClient{include: *include, fail: *fail, write: *write, header: *header, method: *method, data: *data, body: os.Stdout}
	c.http.Timeout = time.Duration(*timeout * float64(time.Second))
	c.http.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	if *output != "" {
		file, err := os.Create(*output)
		if err != nil {
			fmt.Fprintln(os.Stderr, "curl:", err)
			os.Exit(2)
		}
		c.body = file
	}
	dialer := &net.Dialer{}
	if *source != "" {
		dialer.LocalAddr = &net.TCPAddr{IP: net.ParseIP(*source)}
	}
	c.http.Transport = &http.Transport{DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
		c.connects++
		if *socket != "" {
			network, address = "unix", *socket
		}
		return dialer.DialContext(ctx, network, address)
	}}
	for _, url := range curlURLs(flags.Args()) {
		if code, err := c.get(url); err != nil {
			if *showErrors {
				fmt.Fprintf(os.Stderr, "curl: (%d) %v\n", code, err)
			}
			os.Exit(code)
		}
	}
}

// shortFlags splits combined short options: -sSm5 becomes -s -S -m 5. Options
// in withValue take a value.
func shortFlags(args []string, withValue string) []string {
	var out []string
	for i, a := range args {
		if a == "--" {
			return append(out, args[i:]...)
		}
		if len(a) < 3 || a[0] != '-' || a[1] == '-' {
			out = append(out, a)
			continue
		}
		for j := 1; j < len(a); j++ {
			out = append(out, "-"+a[j:j+1])
			if strings.IndexByte(withValue, a[j]) >= 0 {
				if j+1 < len(a) {
					out = append(out, a[j+1:])
				}
				break
			}
		}
	}
	return out
}

var curlRange = regexp.MustCompile(`^(.*/)\[1-(\d+)\]$`)

// curlURLs expands URLs like http://10.96.0.20/[1-100].
func curlURLs(args []string) []string {
	var out []string
	for _, url := range args {
		parts := curlRange.FindStringSubmatch(url)
		if parts == nil {
			out = append(out, url)
			continue
		}
		n, _ := strconv.Atoi(parts[2]) // digits
		for i := range n {
			out = append(out, fmt.Sprint(parts[1], i+1))
		}
	}
	return out
}

type curlClient struct {
	http          http.Client
	include, fail bool
	write, header string
	method, data  string
	body          io.Writer
	connects      int // for the current request
}

var curlVariable = regexp.MustCompile(`%(?:header)?\{([^}]+)\}`)

// get prints the response for a URL, or returns curl's exit code and an error.
func (c *curlClient) get(url string) (int, error) {
	request, err := http.NewRequest(c.method, url, strings.NewReader(c.data))
	if err != nil {
		return 3, err
	}
	if name, value, ok := strings.Cut(c.header, ": "); ok {
		request.Header.Set(name, value)
		request.Host = cmp.Or(request.Header.Get("Host"), request.Host)
		request.Close = strings.EqualFold(c.header, "Connection: close")
	}
	c.connects = 0
	response, err := c.http.Do(request)
	if err != nil {
		return curlCode(err), err
	}
	defer response.Body.Close()
	if c.fail && response.StatusCode >= 400 {
		return curlHTTPError, errors.New(response.Status)
	}
	if c.include {
		head, err := httputil.DumpResponse(response, false)
		if err != nil {
			return curlNoAnswer, err
		}
		fmt.Printf("%s", head)
	}
	if _, err := io.Copy(c.body, response.Body); err != nil {
		return curlCode(err), err
	}
	fmt.Print(curlVariable.ReplaceAllStringFunc(strings.ReplaceAll(c.write, `\n`, "\n"), func(v string) string {
		name := curlVariable.FindStringSubmatch(v)[1]
		switch {
		case strings.HasPrefix(v, "%header"):
			return response.Header.Get(name)
		case name == "http_code":
			return strconv.Itoa(response.StatusCode)
		case name == "num_connects":
			return strconv.Itoa(c.connects)
		}
		return ""
	}))
	return 0, nil
}

func curlCode(err error) int {
	var op *net.OpError
	switch {
	case os.IsTimeout(err):
		return curlTimeout
	case errors.As(err, &op) && op.Op == "dial":
		return curlCannotConnect
	}
	return curlNoAnswer
}
