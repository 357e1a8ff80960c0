// Command poplin-ingress is the HTTP proxy of a Poplin cluster. It runs without privileges in the network namespace of a
// pod, and serves the routes that the node's daemon sends it. See docs/guides/ingress.md.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"regexp"
	"runtime"
	"syscall"

	"github.com/poplin-net/poplin/cmd/internal/build"
	"github.com/poplin-net/poplin/cmd/internal/ingress"
	"github.com/poplin-net/poplin/cmd/internal/journal"
)

// release is set by the build of a package: -ldflags "-X main.release=1.2.3".
var release string

// ballast is the size of an unused allocation that makes the garbage collector run less often. With the tiny heap of a proxy,
// that gives a tenth more requests a second. GOGC would also multiply the memory of thousands of connections.
const ballast = 12 << 20

// The exit codes other than 0.
const (
	exitRuntime = 1
	exitUsage   = 2
)

const usage = `poplin-ingress serves the HTTP routes of a Poplin cluster in the network namespace of a proxy Pod.
The daemon starts it as poplin-ingress@NAMESPACE_NAME.service.

Usage:
  poplin-ingress --pod NAMESPACE_NAME [flags]

Flags:
`

// options are the values of the flags.
type options struct {
	pod                         string
	runDir, stateDir, configDir string
	version                     bool
}

func main() { os.Exit(execute(os.Args[1:], os.Stdout, os.Stderr)) }

// execute runs the program, and returns its exit code.
func execute(args []string, stdout, stderr io.Writer) int {
	var o options
	flags := o.flags()

	switch err := o.parse(flags, args); {
	case errors.Is(err, flag.ErrHelp):
		printHelp(stdout, flags)
		return 0
	case err != nil:
		fmt.Fprintf(stderr, "%s: %v\nRun '%[1]s --help' for usage.\n", ingress.Program, err)
		return exitUsage
	case o.version:
		fmt.Fprintln(stdout, ingress.Program, version(), runtime.Version(), runtime.GOOS+"/"+runtime.GOARCH)
		return 0
	}

	// By default, a reader of the access log that goes away would end the program.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, os.Interrupt)
	defer stop()

	defer runtime.KeepAlive(make([]byte, ballast))

	log := slog.New(journal.NewHandler(stderr, slog.LevelInfo))
	if err := run(ctx, o, log, stdout); err != nil {
		log.Error("the proxy stops", "error", err)
		return exitRuntime
	}
	return 0
}

func (o *options) flags() *flag.FlagSet {
	flags := flag.NewFlagSet(ingress.Program, flag.ContinueOnError)
	flags.SetOutput(io.Discard)

	flags.StringVar(&o.pod, "pod", "", "the proxy Pod, as `NAMESPACE_NAME`, such as ingress_proxy-alpha")
	flags.StringVar(&o.runDir, "run-dir", "/run/poplin", "`DIR` with the daemon's socket")
	flags.StringVar(&o.stateDir, "state-dir", "/var/lib/poplin-ingress", "`DIR` for certificates, keys and the last routes")
	flags.StringVar(&o.configDir, "config-dir", "/etc/poplin/ingress", "`DIR` with the host's certificates, passwords and DNS hook")
	flags.BoolVar(&o.version, "version", false, "print the version")
	return flags
}

func (o *options) parse(flags *flag.FlagSet, args []string) error {
	if err := flags.Parse(args); err != nil {
		return err
	}

	switch {
	case flags.NArg() > 0:
		return fmt.Errorf("unexpected argument %q", flags.Arg(0))
	case o.version:
		return nil
	case o.pod == "":
		return errors.New("--pod is required")
	case !regexp.MustCompile(`^[a-z0-9-]+_[a-z0-9.-]+$`).MatchString(o.pod):
		return fmt.Errorf("--pod: %q is not of the form NAMESPACE_NAME, such as ingress_proxy", o.pod)
	case o.runDir == "" || o.stateDir == "" || o.configDir == "":
		return errors.New("--run-dir, --state-dir and --config-dir must not be empty")
	}
	return nil
}

func printHelp(w io.Writer, flags *flag.FlagSet) {
	fmt.Fprint(w, usage)
	flags.VisitAll(func(f *flag.Flag) {
		value, text := flag.UnquoteUsage(f)
		if value != "" && f.DefValue != "" {
			text += " (default " + f.DefValue + ")"
		}
		fmt.Fprintf(w, "  --%-20s %s\n", f.Name+" "+value, text)
	})
}

func version() string { return build.Version(release) }
