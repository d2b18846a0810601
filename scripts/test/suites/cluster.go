package main

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/urbd/urbd/scripts/lab"
)

// resources are the two resources of a guest. Each has one volume, and is promoted by its own mounts.
var resources = [...]string{"test", "scratch"}

// resourceText has the options that "urbdadm init" writes for two disks and a tie-breaker. The guest cannot run init
// itself, because its nodes share a kernel and need different minors.
const resourceText = `resource %[1]s {
	options { quorum majority; on-no-quorum suspend-io; }
	net { protocol C; cram-hmac-alg sha256; shared-secret "only for a guest"; verify-alg sha256; require-encryption yes; }
	on alice { node-id 0; address ${alice.addr}:779%[2]d; device minor 1%[2]d; disk ${alice.disk%[2]d}; meta-disk internal; }
	on bob { node-id 1; address ${bob.addr}:779%[2]d; device minor 2%[2]d; disk ${bob.disk%[2]d}; meta-disk internal; }
	on carol { node-id 2; address ${carol.addr}:779%[2]d; device minor 3%[2]d; disk none; }
	connection-mesh { hosts alice bob carol; }
}
`

// device is alice's block device of a resource.
func device(resource int) string { return fmt.Sprintf("/dev/ublkb1%d", resource) }

// cluster is the nodes of a guest. The suites run on alice.
type cluster struct {
	*lab.Lab
	alice   *lab.Node
	daemons []*lab.Proc
	judged  []int // How much of each daemon's log has been checked.
	sizes   [len(resources)]int64
}

func newCluster(fileSystem string) *cluster {
	var config strings.Builder
	for i, name := range resources {
		fmt.Fprintf(&config, resourceText, name, i)
	}
	modules := append(strings.Fields(fileSystem), "ublk_drv", "dm_mod", "dm_flakey", "loop", "tls", "gcm", "aesni-intel")
	c := &cluster{Lab: lab.New(guest{}, lab.Options{Nodes: []string{"alice", "bob", "carol"}, Disks: len(resources), Kind: lab.Virtio, Modules: modules})}
	c.alice = c.Node("alice")
	c.startUdev()
	// A loop device zeroes by unmapping. On a bare virtio disk each mkfs would have all of its discard read back.
	for _, d := range slices.Concat(c.alice.Disks, c.Node("bob").Disks) {
		d.Path = strings.TrimSpace(c.alice.Run("losetup", "--find", "--show", "--direct-io=on", d.Raw))
	}
	for _, n := range c.Nodes() {
		n.WriteFile("/etc/urbd.conf", c.Expand(config.String()))
		c.daemons = append(c.daemons, n.StartDaemon(5*time.Minute, "urbd", program("urbd"), "--log-format", "console"))
		if n.Name != "carol" {
			c.adm(n, "create-md", "--force", "--checksums", "all")
		}
		c.adm(n, "up", "all")
	}
	for _, n := range c.Nodes() {
		c.adm(n, "wait-connect", "all")
	}
	for _, name := range resources {
		c.adm(c.alice, "new-current-uuid", "--clear-bitmap", name+"/0") // The disks are empty.
	}
	for _, n := range c.Nodes() {
		lab.Eventually(guest{}, 2*time.Minute, "current disks", func() error {
			if status := c.adm(n, "status"); strings.Count(status, "UpToDate") != 2*len(resources) {
				return fmt.Errorf("%s says:\n%s", n.Name, status)
			}
			return nil
		})
	}
	for i := range resources {
		sectors, err := strconv.ParseInt(strings.TrimSpace(c.alice.Run("cat", "/sys/block/"+filepath.Base(device(i))+"/size")), 10, 64)
		must(err)
		c.sizes[i] = sectors << 9
	}
	for _, d := range c.daemons {
		c.judged = append(c.judged, len(d.Log()))
	}
	return c
}

// startUdev runs udevd on alice, because xfstests waits for the names of mapped devices. It gets only the rules for those:
// the others would probe the lower disks and the devices of the other nodes, which all lie in the same kernel.
func (c *cluster) startUdev() {
	c.alice.Shell(`mkdir /run/rules; cp /lib/udev/rules.d/55-dm.rules /lib/udev/rules.d/95-dm-notify.rules /run/rules
mount --bind /run/rules /lib/udev/rules.d`)
	c.alice.Start("udevd", "/lib/systemd/systemd-udevd", "--resolve-names=never")
	lab.Eventually(guest{}, time.Minute, "udevd", func() error { _, err := c.alice.Try("udevadm", "control", "--ping"); return err })
}

// trouble returns what the daemons have logged since the last call that no test may cause.
func (c *cluster) trouble() string {
	for i, d := range c.daemons {
		log := d.Log()
		line := troubleInLog(log[c.judged[i]:])
		c.judged[i] = len(log)
		if !d.Running() {
			line = "the daemon has ended"
		}
		if line != "" {
			return c.Nodes()[i].Name + ": " + line
		}
	}
	return ""
}

func (c *cluster) down() {
	for _, n := range c.Nodes() {
		c.adm(n, "down", "all")
	}
}

func (c *cluster) adm(n *lab.Node, args ...string) string {
	return n.RunFor(5*time.Minute, append([]string{program("urbdadm")}, args...)...)
}

// program returns the path of one of urbd's programs, which lie beside this one.
func program(name string) string { return filepath.Join(filepath.Dir(os.Args[0]), name) }

// guest is what a lab needs of a test. Any failure ends the guest, so nothing has to be cleaned up.
type guest struct{}

func (guest) Helper()                          {}
func (guest) Name() string                     { return "cluster" }
func (guest) Failed() bool                     { return false }
func (guest) Cleanup(func())                   {}
func (guest) Logf(string, ...any)              {}
func (g guest) Errorf(format string, a ...any) { g.Fatalf(format, a...) }

func (guest) Fatalf(format string, a ...any) {
	fmt.Fprintf(os.Stderr, format+"\n", a...)
	os.Exit(1)
}

func must(err error) {
	if err != nil {
		guest{}.Fatalf("%v", err)
	}
}
