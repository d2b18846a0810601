// Command urbd-exporter serves urbd's metrics to Prometheus. It is a program of its own, so that the daemon opens no
// HTTP port, and a node without monitoring runs nothing for it.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/common/expfmt"

	"github.com/urbd/urbd/internal/cli/build"
)

const usage = `Usage: urbd-exporter [options]

Metrics of urbd for Prometheus, at /metrics. Those that drbd-reactor has too
have its names. A dashboard for Grafana is in share/doc/urbd/grafana.json.

Example:
  urbd-exporter --print
  urbd-exporter --listen 10.0.0.1:9943

Options:
`

// version is what "urbd-exporter --version" prints; the build sets it.
var version = "devel"

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	defer stop()
	err := run(ctx, os.Args[1:], os.Stdout, os.Stderr)
	switch {
	case err == nil, errors.Is(err, flag.ErrHelp):
	default:
		fmt.Fprintln(os.Stderr, "urbd-exporter:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string, out, errs io.Writer) error {
	f := flag.NewFlagSet("urbd-exporter", flag.ContinueOnError)
	f.SetOutput(errs)
	f.Usage = func() {
		fmt.Fprint(errs, usage)
		f.PrintDefaults()
	}
	address := f.String("listen", "127.0.0.1:9943", "Listen on this `address` and port, or on the Unix socket with this path.")
	once := f.Bool("print", false, "Print the metrics once, for instance for node_exporter's textfile collector.")
	tell := f.Bool("version", false, "Print the version and exit.")
	if err := f.Parse(args); err != nil {
		return err
	}
	if f.NArg() > 0 {
		return fmt.Errorf("unexpected argument %q. Nothing was done; --help lists the options", f.Arg(0))
	}
	registry := prometheus.NewRegistry()
	registry.MustRegister(&collector{errs})
	switch {
	case *tell:
		_, err := fmt.Fprintln(out, "urbd-exporter", build.Version(version))
		return err
	case *once:
		return printAll(registry, out)
	}
	l, err := listen(*address)
	if err != nil {
		return fmt.Errorf("%w; --listen names another address", err)
	}
	return serve(ctx, l, registry, defaultLimits)
}

func printAll(from prometheus.Gatherer, out io.Writer) error {
	families, err := from.Gather()
	for _, family := range families {
		if _, e := expfmt.MetricFamilyToText(out, family); e != nil {
			return e
		}
	}
	return err
}

// listen listens at an address. It replaces a Unix socket that a killed exporter has left behind.
func listen(address string) (net.Listener, error) {
	if !strings.Contains(address, "/") {
		return net.Listen("tcp", address)
	}
	if file, err := os.Lstat(address); err == nil && file.Mode().Type() != os.ModeSocket {
		return nil, fmt.Errorf("%s exists and is no socket. Nothing was done", address)
	}
	if c, err := net.Dial("unix", address); err == nil {
		_ = c.Close()
	} else if errors.Is(err, syscall.ECONNREFUSED) {
		_ = os.Remove(address)
	}
	return net.Listen("unix", address)
}
