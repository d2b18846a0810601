package main

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"github.com/rs/zerolog"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/urbd/urbd/cmd/urbd-csi/internal/controller"
	"github.com/urbd/urbd/cmd/urbd-csi/internal/decide"
	"github.com/urbd/urbd/cmd/urbd-csi/internal/link"
	"github.com/urbd/urbd/cmd/urbd-csi/internal/volume"
	"github.com/urbd/urbd/internal/health"
	"github.com/urbd/urbd/internal/pause"
	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

const (
	helperPath = "cmd/urbd-csi/testdata/nbd-helper" // From the top of the tree.
	kubeletDir = "/run/kubelet"
	timeout    = 4 * time.Minute
	mib        = 1 << 20
)

// The test program is also the agents and the relay, which spares a second link of all of Kubernetes.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 && commands[os.Args[1]].declare != nil {
		main()
	}
	if _, err := os.Stat(helperPath); err != nil { // The daemon is built in the module at the top.
		if err := os.Chdir("../.."); err != nil {
			panic(err)
		}
	}
	native.Main(m)
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// certify makes a folder for each side below dir.
func certify(t testing.TB, dir string) {
	controller, agent := link.NewCertificates()
	for side, files := range map[string]map[string][]byte{link.ControllerName: controller, link.AgentName: agent} {
		check(t, os.MkdirAll(filepath.Join(dir, side), 0o700))
		for name, text := range files {
			check(t, os.WriteFile(filepath.Join(dir, side, name), text, 0o600))
		}
	}
}

// A site is real daemons and agents on three nodes or more, and a controller in this process.
type site struct {
	t              testing.TB
	dir            string
	lab            *lab.Lab
	nodes          []*siteNode
	api            *memoryCluster
	running        *controller.Controller
	stopController func()
	isStandby      bool // The next controller never gets the Lease.
	csi.ControllerClient
}

type siteNode struct {
	*native.Node
	csi.NodeClient
	site  *site
	agent *lab.Proc
	// release is the folder with the next agent and its tools. With "" they are those of this tree.
	release string
}

// kubeName differs from the host name, as it does in most clouds.
func (n *siteNode) kubeName() string { return n.Name + ".example" }

func newSite(t testing.TB, rebuildAfter time.Duration, moreNodes ...string) *site {
	return newSiteOf(t, "", rebuildAfter, moreNodes...)
}

// newSiteOf gives the nodes the programs in the folder of a release.
func newSiteOf(t testing.TB, release string, rebuildAfter time.Duration, moreNodes ...string) *site {
	names := append([]string{"alpha", "beta", "gamma"}, moreNodes...)
	options := native.Options{Nodes: names, Diskless: names, Down: true, DiskMB: 1, LastingVotes: true}
	if release != "" {
		options.Program = release + "/urbd"
	}
	c := native.New(t, options)
	check(t, c.AddAddress("10.77.0.200"))
	s := &site{t: t, lab: c.Lab, dir: must(os.MkdirTemp("/var/lib", "csi")), api: &memoryCluster{secrets: map[int]volume.Volume{}, claims: map[string]controller.Claim{}}}
	certify(t, s.dir)
	s.makeStore()
	for _, node := range c.Nodes {
		node.Shell("mkdir /run/etc; cp -a /etc/alternatives /etc/mke2fs.conf /run/etc; mount --bind /run/etc /etc")
		node.Shell("mkdir " + kubeletDir + "; mount -t tmpfs --make-shared kubelet " + kubeletDir)
		n := &siteNode{Node: node, NodeClient: csi.NewNodeClient(s.dial(node.Name)), site: s, release: release}
		n.startAgent()
		s.nodes = append(s.nodes, n)
		s.api.nodes = append(s.api.nodes, decide.Node{Name: n.kubeName(), Topology: n.kubeName(), Address: netip.MustParseAddr(n.Addr)})
	}
	s.startController(controller.Options{TLSDir: filepath.Join(s.dir, link.ControllerName), AgentPort: defaultPort, FailOverAfter: time.Second, RebuildAfter: rebuildAfter,
		Location: s.dir + "/store", LocationSecret: locationSecret,
		SkipsLately: true}) // A busy machine makes disks and peers slow.
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("the controller:\n%s\nits health:\n%s", must(os.ReadFile(s.controllerLog())), s.health())
		}
		s.stopController()
	})
	s.ControllerClient = csi.NewControllerClient(s.dial("controller"))
	s.awaitHealth(health.OK)
	return s
}

func (s *site) controllerLog() string { return filepath.Join(s.dir, "controller.log") }

func (s *site) startController(options controller.Options) {
	log := zerolog.New(must(os.OpenFile(s.controllerLog(), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600))).With().Timestamp().Logger()
	running := controller.New(options, s.api, log)
	ctx, stop := context.WithCancel(context.Background())
	ended, isStandby := make(chan error), s.isStandby
	go func() {
		ended <- runController(ctx, running, s.socket("controller"), log, func(ctx context.Context, lead func(context.Context)) {
			if !isStandby {
				lead(ctx)
			}
		})
	}()
	s.running, s.stopController = running, func() {
		stop()
		check(s.t, <-ended)
	}
}

// restartController does what an upgrade of the chart does.
func (s *site) restartController(change func(*controller.Options)) {
	s.stopController()
	o := s.running.Options
	change(&o)
	s.startController(o)
}

func (s *site) socket(name string) string { return filepath.Join(s.dir, name+".sock") }

func (s *site) dial(name string, more ...grpc.DialOption) *grpc.ClientConn {
	soon := grpc.ConnectParams{Backoff: backoff.Config{BaseDelay: 50 * time.Millisecond, Multiplier: 1, MaxDelay: time.Second}, MinConnectTimeout: timeout}
	conn := must(grpc.NewClient("unix://"+s.socket(name), append(more, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithConnectParams(soon),
		grpc.WithDefaultCallOptions(grpc.WaitForReady(true)), grpc.WithUnaryInterceptor(s.repeatWhileUnavailable))...))
	s.t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// repeatWhileUnavailable does what the sidecars and the kubelet do. On a busy machine an agent may miss a question.
func (s *site) repeatWhileUnavailable(ctx context.Context, method string, q, r any, conn *grpc.ClientConn, call grpc.UnaryInvoker, options ...grpc.CallOption) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for {
		err := call(ctx, method, q, r, conn, options...)
		code := status.Code(err)
		isTooEarly := code == codes.FailedPrecondition && method == csi.Controller_DeleteVolume_FullMethodName // A peer may not know of the demotion yet.
		isUncut := code == codes.FailedPrecondition && method == csi.Controller_CreateSnapshot_FullMethodName
		if code != codes.Unavailable && code != codes.ResourceExhausted && !isTooEarly && !isUncut || ctx.Value(onlyOnce{}) != nil {
			return err
		}
		s.t.Logf("%s is repeated: %v", method, err)
		if pause.For(ctx, time.Second) != nil {
			return err
		}
	}
}

// onlyOnce is the key of a context whose calls are not repeated.
type onlyOnce struct{}

// edit changes the node's Node.
func (n *siteNode) edit(change func(*decide.Node)) {
	api := n.site.api
	api.edit(func() {
		change(&api.nodes[slices.IndexFunc(api.nodes, func(o decide.Node) bool { return o.Name == n.kubeName() })])
	})
}

// stop ends the node's part in all volumes, and startAgent brings it back.
func (n *siteNode) stop() {
	n.agent.Kill()
	n.Run("urbdadm", "down", "all")
}

func (n *siteNode) reinstall() {
	n.stop()
	n.Shell("rm -r /etc/urbd.d/* /var/lib/urbd/*")
	n.startAgent()
}

// destroy ends the machine, and deletes its Node.
func (n *siteNode) destroy() {
	n.agent.Kill()
	n.Kill()
	api := n.site.api
	api.edit(func() {
		api.nodes = slices.DeleteFunc(api.nodes, func(o decide.Node) bool { return o.Name == n.kubeName() })
	})
}

// spoilDisk makes a disk that cannot be attached again.
func (n *siteNode) spoilDisk(id string) {
	n.agent.Signal(syscall.SIGSTOP)
	n.Shell(fmt.Sprintf("urbdadm detach %s; fallocate -z -l $(stat -c %%s %s) %[2]s", id, volume.DiskOf(id)))
	n.agent.Signal(syscall.SIGCONT)
}

func (n *siteNode) startAgent(flags ...string) {
	program := []string{"sh", "-c", `PATH=$0:$PATH exec "$@"`, n.site.dir + "/bin", must(os.Executable())}
	if n.release != "" {
		program = []string{"sh", "-c", `PATH=$0:$PATH exec urbd-csi "$@"`, n.release}
	}
	program = append(program, "agent", "--node", n.kubeName(), "--csi-socket", n.site.socket(n.Name), "--reserve-percent", "0",
		"--kubelet-dir", kubeletDir, "--tls-dir", filepath.Join(n.site.dir, link.AgentName), "--nbd-helper", must(filepath.Abs(helperPath)))
	n.agent = n.Start("agent", append(program, flags...)...)
}

func (s *site) health() string {
	var text strings.Builder
	level := s.running.PrintHealth(context.Background(), &text)
	return fmt.Sprintln(level) + text.String()
}

func (s *site) await(what string, look func() error) {
	s.t.Helper()
	lab.Eventually(s.t, timeout, what, func() error {
		err := look()
		if err != nil {
			time.Sleep(200 * time.Millisecond) // A look may run programs on all nodes.
		}
		return err
	})
}

func (s *site) awaitHealth(want health.Level, words ...string) {
	s.t.Helper()
	s.await("the health of all volumes", func() error {
		text := s.health()
		if !strings.HasPrefix(text, want.String()) || slices.ContainsFunc(words, func(word string) bool { return !strings.Contains(text, word) }) {
			return fmt.Errorf("it is not %v with %q, but %s", want, words, text)
		}
		return nil
	})
}

// awaitNothingLeft waits until neither Kubernetes nor a node has anything of a volume.
func (s *site) awaitNothingLeft() {
	s.t.Helper()
	s.await("the end of all volumes", func() error {
		if all := s.api.Volumes(); len(all) > 0 {
			return fmt.Errorf("there is the Secret %+v", all[0])
		}
		if all := s.api.Archives(); len(all) > 0 {
			return fmt.Errorf("there is the archive %+v", all[0])
		}
		for i, n := range s.nodes {
			if left := n.Shell(`find /var/lib/urbd /etc/urbd.d /run/urbd -name "*v-*" -o -name "*100[0-9]*"; grep -rls 'v-[0-9a-f]\{32\}' /var/lib/urbd || true`); left != "" || len(s.api.Nodes()[i].Labels) > 0 {
				return fmt.Errorf("%s has the labels %q and the files %q", n.Name, s.api.Nodes()[i].Labels, left)
			}
		}
		return nil
	})
}
