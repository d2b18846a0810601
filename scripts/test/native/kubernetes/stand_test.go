//go:build ecosystem

package kubernetes

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

const (
	// sourceVariable names blockstor's source tree, with its programs in the folder bin.
	sourceVariable = "BLOCKSTOR"

	pool     = "stand" // The name and the folder are those that blockstor's own scenarios expect.
	poolDir  = "/var/lib/blockstor-pool"
	toolsDir = "/var/lib/urbd/bin" // Here the chart puts the tools.
	imageDir = "/run/satellite"    // The other programs of a satellite.
	patience = 4 * time.Minute
)

// stand is blockstor above urbd. Each worker has a daemon and a satellite, and one more node has etcd,
// kube-apiserver, and blockstor's controller and API server. Processes in the nodes' namespaces stand
// in for pods, and NBD sockets for block devices.
type stand struct {
	t       *testing.T
	source  string
	kubeDir string
	control *native.Node
	workers []*native.Node
	client  *http.Client
}

func newStand(t *testing.T, workers ...string) *stand {
	t.Helper()
	s := &stand{t: t, source: blockstorSource(t)}
	logs, err := filepath.Abs("../../../../out/" + t.Name())
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("the logs are in %s", logs)
	t.Setenv("URBD_USERMODE_HELPER", "disabled") // As in the chart.
	// The stand has some twenty processes. When they lack CPU time, blockstor's status falls behind by minutes.
	t.Setenv("URBD_POLL_US", "0")
	t.Setenv("GOGC", "400")
	t.Setenv("GOMAXPROCS", "1")
	names := append(slices.Clone(workers), "control")
	c := native.New(t, native.Options{Nodes: names, Diskless: names, Down: true, Logs: logs})
	s.workers, s.control = c.Nodes[:len(workers)], c.Nodes[len(workers)]
	s.client = &http.Client{Timeout: patience, Transport: &http.Transport{DialContext: s.dial}}

	// The tools have to find /etc/drbd.conf, as in the satellite's image, and /etc/urbd.conf would win.
	c.Each(func(n *native.Node) { n.Run("umount", "/etc/urbd.conf") })
	if err := errors.Join(os.Remove("/etc/urbd.conf"), makeLoopNodes()); err != nil {
		t.Fatal(err)
	}

	s.kubeDir = startAPIServer(t, s.control)
	s.control.Run("kubectl", "create", "namespace", "blockstor-system")
	s.control.Run("kubectl", "create", "-f", filepath.Join(s.source, "config/crd/bases"))
	s.control.Run("kubectl", "wait", "--for=condition=Established", "--timeout=50s", "crd", "--all")
	s.control.Start("controller", s.program("controller"))
	s.control.Start("apiserver", s.program("apiserver"), "--health-probe-bind-address=:8082")
	for _, n := range s.workers {
		s.startSatellite(n)
	}
	s.await("blockstor's API", func() error { return s.try("GET", "/v1/nodes", "", nil) })
	s.await("the storage pools", func() error {
		var pools []struct {
			Name  string `json:"storage_pool_name"`
			Total int64  `json:"total_capacity"`
		}
		err, ready := s.try("GET", "/v1/view/storage-pools", "", &pools), 0
		for _, p := range pools {
			if p.Name == pool && p.Total > 0 {
				ready++
			}
		}
		if err == nil && ready != len(s.workers) {
			err = fmt.Errorf("there are %+v", pools)
		}
		return err
	})
	return s
}

// blockstorSource returns the folder that the user has named, and skips the test if there is none.
func blockstorSource(t *testing.T) string {
	t.Helper()
	const wanted = "it has to name blockstor's source tree, with the programs controller, apiserver and satellite in the folder bin"
	dir := os.Getenv(sourceVariable)
	if dir == "" {
		t.Skipf("blockstor was NOT RUN, because %s is not set: %s", sourceVariable, wanted)
	}
	for _, name := range []string{"bin/controller", "bin/apiserver", "bin/satellite", "config/crd/bases"} {
		if _, err := os.Stat(filepath.Join(dir, name)); err != nil {
			t.Fatalf("%s: %v: %s", sourceVariable, err, wanted)
		}
	}
	return dir
}

func (s *stand) program(name string) string { return filepath.Join(s.source, "bin", name) }

// makeLoopNodes gives the cell's /dev the nodes that losetup needs for the satellites' pools of files.
func makeLoopNodes() error {
	const major, count = 7, 256
	for minor := range uint32(count) {
		err := unix.Mknod(fmt.Sprint("/dev/loop", minor), unix.S_IFBLK|0o600, int(unix.Mkdev(major, minor)))
		if err != nil && !errors.Is(err, unix.EEXIST) {
			return fmt.Errorf("make /dev/loop%d: %w", minor, err)
		}
	}
	return nil
}

const nodeObject = `
apiVersion: blockstor.io.blockstor.io/v1alpha1
kind: Node
metadata: {name: %[1]s}
spec: {type: SATELLITE, netInterfaces: [{name: default, address: %[2]s}]}
`

const poolObject = `
apiVersion: blockstor.io.blockstor.io/v1alpha1
kind: StoragePool
metadata: {name: %[2]s.%[1]s}
spec: {nodeName: %[1]s, poolName: %[2]s, providerKind: FILE_THIN, props: {StorDriver/FileDir: %[3]s}}
`

// startSatellite registers a worker and starts its satellite, which finds urbd's tools under DRBD's names.
func (s *stand) startSatellite(n *native.Node) {
	s.t.Helper()
	n.Shell("for dir in /etc/drbd.d " + poolDir + "; do mkdir -p $dir; mount -t tmpfs own $dir; done")
	n.WriteFile("/etc/drbd.conf", "global { usage-count no; udev-always-use-vnr; }\ninclude \"drbd.d/*.res\";\n")
	n.Run("urbd", "copy-tools", toolsDir)
	// The satellite gets only the programs for a pool of files. With lsblk and LVM it would probe all disks of this machine.
	n.Shell("mkdir " + imageDir + "; ln -s $(type -P losetup truncate fallocate cp) " + imageDir)
	n.Start("events", "urbdsetup", "events2", "--timestamps", "--statistics", "--full") // For the log: this is what the satellite sees.
	s.create(fmt.Sprintf(nodeObject, n.Name, n.Addr) + "---" + fmt.Sprintf(poolObject, n.Name, pool, poolDir))
	satellite := n.Start("satellite", "env", "PATH="+toolsDir+":"+imageDir, "NODE_NAME="+n.Name, "POD_IP="+n.Addr,
		s.program("satellite"), "--state-dir=/etc/drbd.d")
	s.t.Cleanup(func() {
		satellite.End()
		// Loop devices belong to the whole machine. One that a daemon has open goes with that daemon.
		n.Shell(`losetup -n -O NAME,BACK-MAJ:MIN | awk -v pool=$(mountpoint -d ` + poolDir + `) '$2 == pool { print $1 }' | xargs -r losetup -d`)
	})
}

// create makes objects in Kubernetes.
func (s *stand) create(objects string) {
	s.t.Helper()
	if o, err := s.control.Exec(time.Minute, objects, "kubectl", "create", "--validate=false", "-f", "-"); err != nil || o.Status != 0 {
		s.t.Fatalf("kubectl create: %v %s", err, o.Stderr)
	}
}

// dial connects from within the control node.
func (s *stand) dial(_ context.Context, network, address string) (conn net.Conn, err error) {
	if failed := s.control.Inside(func() { conn, err = net.Dial(network, address) }); failed != nil {
		return nil, failed
	}
	return conn, err
}

// try sends a request to blockstor's LINSTOR API, and decodes the reply into answer unless that is nil.
func (s *stand) try(method, path, body string, answer any) error {
	request, err := http.NewRequest(method, "http://127.0.0.1:3370"+path, strings.NewReader(body))
	if err != nil {
		return err
	}
	request.Header.Set("Content-Type", "application/json")
	reply, err := s.client.Do(request)
	if err != nil {
		return err
	}
	defer reply.Body.Close()
	text, err := io.ReadAll(reply.Body)
	if err != nil || reply.StatusCode >= 300 {
		return errors.Join(fmt.Errorf("%s %s: %s: %s", method, path, reply.Status, text), err)
	}
	if answer == nil {
		return nil
	}
	return json.Unmarshal(text, answer)
}

// ask is try for a change that has to be accepted.
func (s *stand) ask(method, path, body string) {
	s.t.Helper()
	if err := s.try(method, path, body, nil); err != nil {
		s.t.Fatal(err)
	}
}

// await is lab.Eventually at a pace that leaves blockstor some CPU time.
func (s *stand) await(what string, look func() error) {
	s.t.Helper()
	lab.Eventually(s.t, patience, what, func() error {
		err := look()
		if err != nil {
			time.Sleep(500 * time.Millisecond)
		}
		return err
	})
}
