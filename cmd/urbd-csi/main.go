// Command urbd-csi gives Kubernetes volumes of urbd. docs/kubernetes.md is its manual.
//
//	urbd-csi agent        on each node
//	urbd-csi controller   twice in a cluster
//	urbd-csi guard        on each node that has volumes, where it does nothing but hold a drain
//	urbd-csi health       in a controller's pod, like rescue, leftovers, remove, backups, recover and forget
//
// It is a module of its own, so that nothing else depends on Kubernetes.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"github.com/rs/zerolog"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"k8s.io/client-go/rest"

	"github.com/urbd/urbd/cmd/urbd-csi/internal/agent"
	"github.com/urbd/urbd/cmd/urbd-csi/internal/controller"
	"github.com/urbd/urbd/cmd/urbd-csi/internal/kube"
	"github.com/urbd/urbd/cmd/urbd-csi/internal/link"
	"github.com/urbd/urbd/cmd/urbd-csi/internal/task"
	"github.com/urbd/urbd/cmd/urbd-csi/internal/volume"
	"github.com/urbd/urbd/internal/backup"
	"github.com/urbd/urbd/internal/backup/farcopy"
	"github.com/urbd/urbd/internal/cli/build"
	"github.com/urbd/urbd/internal/jsonform"
	"github.com/urbd/urbd/internal/pause"
	"github.com/urbd/urbd/internal/remote"
	witnesslink "github.com/urbd/urbd/internal/witness/link"
)

var version = build.Current

const (
	defaultSocket = "/csi/csi.sock"
	defaultTLSDir = "/tls"
	defaultPort   = 9944

	exitUsage = 2

	// sidecarGracePeriod is how long the sidecars stay connected after this controller has lost the Lease. With a slow
	// API server the same controller often takes the Lease again, and the kubelet waits longer before each restart of a
	// sidecar.
	sidecarGracePeriod = 20 * time.Second

	certifyPeriod = 5 * time.Second

	// networkEnv names the network of the replication, for the controller and for the commands that run beside it.
	networkEnv = "URBD_CSI_NETWORK"

	// These name the backup location and its Secret, in the same way.
	locationEnv, locationSecretEnv = "URBD_CSI_LOCATION", "URBD_CSI_LOCATION_SECRET"

	// stopNoticeEnv names the file that tells an agent or a daemon that the kubelet is stopping it, and the node is not
	// shutting down.
	stopNoticeEnv = "URBD_STOP_NOTICE"
)

// A command declares its flags, and returns what runs when they have been read.
type command struct {
	declare func(*flag.FlagSet) func(context.Context) error
	words   int // The number of arguments that follow the flags.
	failure int // The exit code for an error.
}

var commands = map[string]command{
	"agent":      {declare: agentCommand, failure: 1},
	"controller": {declare: controllerCommand, failure: 1},
	"health":     {declare: healthCommand, failure: 3},
	"rescue":     {declare: rescueCommand, words: 1, failure: 1},
	"leftovers":  {declare: leftoversCommand, failure: 1},
	"remove":     {declare: removeCommand, words: 1, failure: 1},
	"backups":    {declare: backupsCommand, failure: 1},
	"recover":    {declare: recoverCommand, words: 1, failure: 1},
	"repair":     {declare: repairCommand, words: 1, failure: 1},
	"forget":     {declare: forgetCommand, words: 1, failure: 1},
	task.Command: {declare: taskCommand, failure: 1}, // The agent runs it.
	"guard":      {declare: guardCommand},
	"notice":     {declare: noticeCommand, failure: 1},            // The kubelet runs it before it stops a container.
	"relay":      {declare: relayCommand, words: 2, failure: 255}, // urbdadm runs it in place of ssh.
}

// exitCode is an error that only sets the exit code, and prints no message.
type exitCode int

func (c exitCode) Error() string { return fmt.Sprint("exit code ", int(c)) }

func main() { os.Exit(run(os.Args[1:])) }

func run(args []string) int {
	if len(args) == 0 || commands[args[0]].declare == nil {
		fmt.Fprintf(os.Stderr, "urbd-csi %s\nusage: urbd-csi {agent|controller|health|rescue NAMESPACE/CLAIM|leftovers|remove VOLUME|backups|recover {all|NAMESPACE[/CLAIM]|BACKUP}|repair VOLUME|forget VOLUME} [--help]\n", version)
		return exitUsage
	}
	c, flags := commands[args[0]], flag.NewFlagSet("urbd-csi "+args[0], flag.ExitOnError)
	do := c.declare(flags)
	_ = flags.Parse(args[1:])                                  // It exits if it fails.
	if words := flags.Args(); c.words == 1 && len(words) > 1 { // Flags may also follow the name.
		_ = flags.Parse(append(slices.Clone(words[1:]), words[0]))
	}
	if flags.NArg() != c.words {
		flags.Usage()
		return exitUsage
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	defer stop()
	err := do(ctx)
	if code, isCode := errors.AsType[exitCode](err); isCode {
		return int(code)
	} else if err != nil {
		fmt.Fprintf(os.Stderr, "%s: %v\n", flags.Name(), err)
		return c.failure
	}
	return 0
}

func newLog() zerolog.Logger { return zerolog.New(os.Stderr).With().Timestamp().Logger() }

func agentCommand(flags *flag.FlagSet) func(context.Context) error {
	var o agent.Options
	flags.StringVar(&o.Node, "node", "", "The name of this Node.")
	flags.Int64Var(&o.ReservePercent, "reserve-percent", 20, "How much of the pool's file system stays free.")
	flags.StringVar(&o.KubeletDir, "kubelet-dir", "/var/lib/kubelet", "The kubelet's folder.")
	flags.Func("volume-group", "A volume group of LVM that may get disks. Repeat it for several.", func(name string) error {
		o.Groups = append(o.Groups, name)
		if !volume.IsGroup(name) {
			return errors.New("give the name of a volume group, with up to 60 letters")
		}
		return nil
	})
	flags.StringVar(&o.NBDHelper, "nbd-helper", "", "For tests without ublk, a program that takes 'attach SOCKET' or 'find MINOR' and prints a block device, or takes 'detach SOCKET'.")
	socket := flags.String("csi-socket", defaultSocket, "Where the kubelet calls.")
	address := flags.String("listen", fmt.Sprint(":", defaultPort), "Where the controller calls.")
	tlsDir := flags.String("tls-dir", defaultTLSDir, "The folder with ca.crt, tls.crt and tls.key.")
	return func(ctx context.Context) error {
		if o.Node == "" || o.ReservePercent < 0 || o.ReservePercent > 99 {
			return errors.New("give --node, and a --reserve-percent from 0 to 99")
		}
		log := newLog()
		a, err := agent.New(o, log)
		if err != nil {
			return err
		}
		serving, stop := context.WithCancel(context.WithoutCancel(ctx))
		context.AfterFunc(ctx, func() {
			defer stop()
			if notice := os.Getenv(stopNoticeEnv); notice != "" {
				if _, err := os.Stat(notice); err != nil {
					a.Leave()
				}
			}
		})
		go a.Upkeep(ctx)
		all, ctx := errgroup.WithContext(serving)
		all.Go(func() error { return link.Serve(ctx, *address, *tlsDir, o.Node, a) })
		all.Go(func() error {
			return serveCSI(ctx, *socket, log, func() bool { return true }, func(s *grpc.Server) { csi.RegisterNodeServer(s, agent.NodeService{Agent: a}) })
		})
		return all.Wait()
	}
}

func guardCommand(*flag.FlagSet) func(context.Context) error {
	return func(ctx context.Context) error {
		<-ctx.Done()
		return nil
	}
}

func taskCommand(*flag.FlagSet) func(context.Context) error {
	return func(ctx context.Context) error {
		signal.Ignore(syscall.SIGPIPE) // After the end of its agent, a task still has to let restic release its lock.
		return task.Serve(ctx, os.Stdin, os.Stdout)
	}
}

func noticeCommand(*flag.FlagSet) func(context.Context) error {
	return func(context.Context) error { return os.WriteFile(os.Getenv(stopNoticeEnv), nil, 0o600) }
}

// clusterFlags declares the flags for reaching the API server and the agents, and returns the function that connects.
func clusterFlags(flags *flag.FlagSet, o *controller.Options) func(context.Context) (*kube.Cluster, error) {
	own, _ := os.ReadFile("/var/run/secrets/kubernetes.io/serviceaccount/namespace") // Outside of a pod there is no token either.
	namespace := flags.String("namespace", strings.TrimSpace(string(own)), "The namespace of the volumes' Secrets.")
	port := flags.Uint("agent-port", defaultPort, "Where the agents listen.")
	flags.StringVar(&o.TLSDir, "tls-dir", defaultTLSDir, "The folder with ca.crt, tls.crt and tls.key.")
	return func(ctx context.Context) (*kube.Cluster, error) {
		config, err := rest.InClusterConfig()
		if err != nil {
			return nil, fmt.Errorf("%w. Run this in the pod of a controller", err)
		}
		o.AgentPort = uint16(*port)
		if *namespace == "" || *port != uint(o.AgentPort) {
			return nil, errors.New("give --namespace, and an --agent-port below 65536")
		}
		if err := o.Network.UnmarshalText([]byte(os.Getenv(networkEnv))); err != nil {
			return nil, fmt.Errorf("%w. Correct the chart's csi.replicationNetwork", err)
		}
		o.Location, o.LocationSecret = os.Getenv(locationEnv), os.Getenv(locationSecretEnv)
		if o.Location != "" {
			if _, err := backup.ParseDestination(farcopy.ResticPrefix + o.Location); err != nil { // It refuses a location that contains a password.
				return nil, fmt.Errorf("the chart's csi.backup.location: %w", err)
			}
		}
		return kube.Connect(ctx, config, *namespace)
	}
}

func controllerCommand(flags *flag.FlagSet) func(context.Context) error {
	var o controller.Options
	connect := clusterFlags(flags, &o)
	flags.DurationVar(&o.FailOverAfter, "fail-over-after", 5*time.Second, "How long another node has to be able to take a volume over before its pods are deleted.")
	flags.DurationVar(&o.RebuildAfter, "rebuild-after", 30*time.Minute, "How long a node may be away before it is replaced.")
	flags.Func("witness", "The HOST[:PORT] of the witness that is the third vote of all volumes with two disks.", func(text string) (err error) {
		if text == witnesslink.Calls {
			return errors.New("the nodes have to dial the witness, because each volume has a port of its own. Give its address")
		}
		o.Witness, err = witnesslink.ParseAddress(text)
		return err
	})
	flags.StringVar(&o.WitnessTokenFile, "witness-token-file", "/witness/token", "The file with the witness's token.")
	socket := flags.String("csi-socket", defaultSocket, "Where the sidecars call.")
	metrics := flags.String("metrics", "", "The address at which /metrics is served.")
	guards := flags.String("guard-template", "", "The PodTemplate of the pods that hold a drain.")
	secrets := flags.String("make-certificates", "", "Keep the certificates in the Secrets PREFIX-agent and PREFIX-controller, and fill --tls-dir from there.")
	return func(ctx context.Context) error {
		self, err := os.Hostname()
		if err != nil {
			return err
		}
		cluster, err := connect(ctx)
		if err != nil {
			return err
		}
		log := newLog()
		if *secrets != "" {
			go keepCertificates(ctx, cluster, *secrets, o.TLSDir, log)
		}
		cluster.GuardTemplate = *guards
		c := controller.New(o, cluster, log)
		if *metrics != "" {
			listener, err := net.Listen("tcp", *metrics)
			if err != nil {
				return err
			}
			go serveMetrics(listener, c, log)
		}
		return runController(ctx, c, *socket, log, func(ctx context.Context, lead func(context.Context)) { cluster.Compete(ctx, self, c.Reach, lead) })
	}
}

func keepCertificates(ctx context.Context, cluster *kube.Cluster, prefix, dir string, log zerolog.Logger) {
	for ; ctx.Err() == nil; _ = pause.For(ctx, certifyPeriod) {
		try, cancel := context.WithTimeout(ctx, 2*certifyPeriod)
		if err := cluster.Certify(try, prefix, dir); err != nil {
			log.Warn().Err(err).Msg("the certificates are not in place yet")
		}
		cancel()
	}
}

// runController serves the sidecars. They wait while Probe says that this controller does not lead. After it has lost
// the Lease it closes their connections, which restarts them.
func runController(ctx context.Context, c *controller.Controller, socket string, log zerolog.Logger, compete func(context.Context, func(context.Context))) error {
	deposed := make(chan struct{}, 1)
	all, ctx := errgroup.WithContext(ctx)
	go c.Watch(ctx)
	all.Go(func() error {
		compete(ctx, func(term context.Context) {
			log.Info().Msg("this controller leads")
			c.Lead(term)
			context.AfterFunc(term, func() { deposed <- struct{}{} })
		})
		return nil
	})
	all.Go(func() (err error) {
		for err == nil && ctx.Err() == nil {
			serving, stop := context.WithCancel(ctx)
			go func() {
				defer stop()
				for isLeader := true; isLeader; isLeader = pause.For(serving, sidecarGracePeriod) == nil && c.IsLeader() {
					select {
					case <-deposed:
						log.Info().Msg("this controller does not lead any more")
					case <-serving.Done():
					}
				}
			}()
			err = serveCSI(serving, socket, log, c.IsLeader, func(s *grpc.Server) { csi.RegisterControllerServer(s, controller.Service{Controller: c}) })
			stop()
		}
		return err
	})
	return all.Wait()
}

func relayCommand(flags *flag.FlagSet) func(context.Context) error {
	return func(ctx context.Context) error {
		var routes link.Routes
		if err := jsonform.Unmarshal([]byte(os.Getenv(link.RoutesEnv)), &routes); err != nil || flags.Arg(1) != remote.Verb {
			return errors.New("this command is for the controller's runs of init and apply")
		}
		return routes.Relay(ctx, flags.Arg(0), os.Stdin, os.Stdout)
	}
}
