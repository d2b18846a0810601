package e2e

import (
	"errors"
	"fmt"
	"os"
	"path"
	"regexp"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/lab/servicelab"
	"github.com/urbd/urbd/scripts/test/native"
)

const resourceFile = "/etc/urbd.d/demo.res"

// The links that say that the unit of the resource and the timer of the scrubs are enabled.
const (
	enabledLink = servicelab.ManagerLinks + "/multi-user.target.wants/urbd@demo.service"
	timerLink   = servicelab.ManagerLinks + "/timers.target.wants/urbd-scrub.timer"
)

// readerUnits stand in for the units of the package, because the tests start and kill the daemons by themselves.
var readerUnits = map[string]string{
	"urbd.service":       "[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=/bin/true\n[Install]\nWantedBy=multi-user.target\n",
	"urbd@.service":      "[Unit]\nStartLimitIntervalSec=0\n[Service]\nType=oneshot\nExecStart=/usr/bin/env urbdadm up %i\n[Install]\nWantedBy=multi-user.target\n",
	"urbd-scrub.timer":   "[Timer]\nOnActiveSec=1y\n[Install]\nWantedBy=timers.target\n",
	"urbd-scrub.service": "[Service]\nExecStart=/bin/true\n",
}

// standIns are scripts in the place of the programs that the nodes lack. A snapshot is a copy of the lower disk.
// resize2fs gets a block device, which goes with its last user.
var standIns = map[string]string{
	"lvcreate":  `[ "$*" = "--snapshot --size 1G --name demo-snap vg0/demo" ] && mkdir -p /dev/vg0 && exec dd if=/dev/sdb of=/dev/vg0/demo-snap bs=1M iflag=direct`,
	"resize2fs": `loop=$(losetup -f --show "$1") && exec 3<$loop && losetup -d $loop && exec /sbin/resize2fs $loop`,
	"lvremove":  `[ "$*" = "--yes vg0/demo-snap" ] && exec rm /dev/vg0/demo-snap`,
}

// reader types the commands of the manual.
//
// The nodes have no ublk driver. While a command or a mount uses /dev/drbd1, that is the volume's NBD socket, made a
// file by nbdfuse.
type reader struct {
	*native.Cluster
	t       *testing.T
	devices map[*native.Node]*lab.Proc // The nbdfuse of each node that has /dev/drbd1 at the moment.

	witness *lab.Proc // It is nil until the reader has typed "urbd witness".
	token   string    // What the witness has printed in the place of TOKEN.
}

func newReader(t *testing.T, names ...string) *reader {
	return newReaderOf(t, freshMachines(t, names...))
}

func newReaderOf(t *testing.T, c *native.Cluster) *reader {
	c.Each(func(n *native.Node) {
		servicelab.StartManager(t, n.Node, readerUnits)
		for name, script := range standIns {
			put(t, n, "/run/bin/"+name, "#!/bin/sh\n"+script+"\n", 0o755)
		}
		n.Shell("mount -t tmpfs own /media; mount -t tmpfs own /var/backups")
		offerLoopDevices(t, n)
	})
	return &reader{Cluster: c, t: t, devices: map[*native.Node]*lab.Proc{}}
}

func (r *reader) node(name string) *native.Node {
	for _, n := range r.Nodes {
		if n.Name == name {
			return n
		}
	}
	r.t.Fatalf("the test has no node %s", name)
	return nil
}

var hostSection = regexp.MustCompile(`(?m)^\ton "?(\w+)"? \{`)

// members returns the nodes that alpha's file names. A witness is no node.
func (r *reader) members() (all []*native.Node) {
	for _, m := range hostSection.FindAllSubmatch(contentOf(r.t, r.Nodes[0], resourceFile), -1) {
		if name := string(m[1]); name != "witness" {
			all = append(all, r.node(name))
		}
	}
	return all
}

func (r *reader) follow(s section) {
	r.t.Helper()
	alpha := r.Nodes[0]
	for _, step := range s.steps {
		switch {
		case step.change != "":
			put(r.t, alpha, resourceFile, applyChange(r.t, string(contentOf(r.t, alpha, resourceFile)), step.change), 0o600)
		case step.file != "":
			put(r.t, alpha, "/run/home/urbd.fio", strings.Replace(step.file, "runtime=30", "runtime=50ms", 1), 0o600)
		default:
			r.compare(r.enter(r.node(step.node), step.command), step.output)
		}
	}
}

// sizes may differ from those on the page.
var sizes = regexp.MustCompile(`[0-9.]+ [KMGT]iB`)

// asPiped turns what the page shows, which is a terminal on a machine with ublk, into what the test gets.
var asPiped = strings.NewReplacer("/dev/drbd1 can be used", "the NBD socket /run/urbd/nbd/1.sock can be used",
	" promise:urbd", "", "(tie-breaker)", "peer-client:yes")

func (r *reader) compare(got string, printed []string) {
	r.t.Helper()
	for _, line := range printed {
		expectText(r.t, sizes.ReplaceAllString(got, "SIZE"), sizes.ReplaceAllString(asPiped.Replace(line), "SIZE"))
	}
}

// enter runs a command that has to succeed, says yes to its question, and returns its output.
func (r *reader) enter(n *native.Node, command string) string {
	r.t.Helper()
	if r.witness != nil {
		command = strings.NewReplacer("TOKEN", r.token, " gamma:none", "").Replace(command) // Routine work says to leave gamma out.
	}
	switch {
	case command == "urbd witness":
		return r.startWitness(n)
	case strings.HasPrefix(command, "apt install ./urbd_"): // The package has the daemon hand over.
		return n.Upgrade()
	case command == "systemctl reboot":
		n.Run("urbdadm", "down", "demo")
		r.cutPower(n)
		r.boot(n)
		return ""
	case command == "urbdadm destroy demo":
		command = "echo demo | " + command
	}
	if strings.Contains(command, "/dev/drbd1") && r.devices[n] == nil {
		r.openDevice(n)
	}
	out, err := n.Exec(3*time.Minute, "yes\n", "sh", "-ec", "PATH=/run/bin:$PATH; cd /run/home; "+command)
	if err != nil || out.Status != 0 {
		r.t.Fatalf("%s# %s: %+v, %v", n.Name, command, out, err)
	}
	if r.devices[n] != nil && !strings.Contains(n.Run("cat", "/proc/self/mounts"), " /mnt ext4 ") {
		r.closeDevice(n)
	}
	return out.Stdout
}

var printedToken = regexp.MustCompile(`(?m)^token: (\S+)$`)

// startWitness runs a witness with a new folder, and returns its output as the manual shows it.
func (r *reader) startWitness(n *native.Node) string {
	r.t.Helper()
	folder := strings.TrimSpace(n.Run("mktemp", "-d", "/run/witness.XXXXXX"))
	r.witness = n.Start(path.Base(folder), "urbd", "witness", "--state", folder)
	output := r.witness.AwaitLog("the witness is ready")
	found := printedToken.FindStringSubmatch(output)
	if found == nil {
		r.t.Fatalf("the witness has printed no token:\n%s", output)
	}
	r.token = found[1]
	return strings.ReplaceAll(output, r.token, "TOKEN")
}

func (r *reader) openDevice(n *native.Node) {
	n.Shell("mkdir -p /run/volume; ln -sf /run/volume/nbd /dev/drbd1")
	r.devices[n] = n.Start("nbdfuse", "nbdfuse", "-C", "1", "/run/volume", "--unix", "/run/urbd/nbd/1.sock")
	r.await(n, "the volume as a file", "test -e /dev/drbd1")
}

func (r *reader) closeDevice(n *native.Node) {
	r.await(n, "the end of the loop device", "umount /run/volume")
	r.devices[n].Done(time.Minute)
	delete(r.devices, n)
}

// await repeats a script until it succeeds.
func (r *reader) await(n *native.Node, what, script string) {
	r.t.Helper()
	lab.Eventually(r.t, time.Minute, n.Name+": "+what, func() error {
		_, err := n.Try("sh", "-c", script)
		return err
	})
}

// cutPower ends the daemon of a node, and takes away what a reboot takes away.
func (r *reader) cutPower(n *native.Node) {
	n.Kill()
	n.Shell("rm -rf /run/urbd/*")
}

// lose takes a node's power away, and waits until the other nodes have noticed that. Its ssh server lets nobody in
// any more. To ssh that is the same failure as no answer, without the 20 seconds.
func (r *reader) lose(n *native.Node) {
	r.cutPower(n)
	n.Run("mv", "/etc/ssh/authorized", "/etc/ssh/away")
	for _, o := range r.Nodes {
		if o != n {
			r.await(o, "the loss of "+n.Name, "! urbdadm cstate demo:"+n.Name+" | grep -q ^Connected")
		}
	}
}

// regain brings a node back that was lost.
func (r *reader) regain(n *native.Node) {
	n.Run("mv", "/etc/ssh/away", "/etc/ssh/authorized")
	r.boot(n)
}

func (r *reader) boot(n *native.Node) {
	n.Boot()
	n.Run("urbdadm", "up", "demo")
}

// offerLoopDevices makes the files of many loop devices on a node: mount takes the first
// device that is free on the whole machine.
func offerLoopDevices(t *testing.T, n *native.Node) {
	var partitions uint32
	if text, err := os.ReadFile("/sys/module/loop/parameters/max_part"); err == nil {
		_, _ = fmt.Sscan(string(text), &partitions) // Without a number there are none.
	}
	for i := range uint32(1024) {
		err := unix.Mknod(n.Root(fmt.Sprint("/dev/loop", i)), unix.S_IFBLK|0o600, int(unix.Mkdev(7, i*(partitions+1))))
		if err != nil && !errors.Is(err, unix.EEXIST) {
			t.Fatal(err)
		}
	}
}
