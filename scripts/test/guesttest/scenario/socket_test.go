package scenario

import (
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
)

// A volume is a socket beside ublk, and the kernel's own client makes a block device of it.
// A file system there lives through a crash, a restart and an upgrade of the daemon, under load.
func TestSocket_KernelClient(t *testing.T) {
	c := newCluster(t, resource{sizeMB: 96, modules: []string{"nbd", "ext4"}})
	a := c.a
	for _, h := range c.both() {
		h.WriteFile("/etc/urbd-nbd.conf", "r0\n")
	}
	c.up()
	a.adm("primary", "r0")
	a.gone(a.dev(0))
	defer func() {
		if t.Failed() {
			t.Log(a.Shell("dmesg | grep 'block nbd' || true"))
		}
	}()
	a.survivesCrash()
	a.Shell("nbd-client -nonetlink -unix /run/urbd/nbd/by-res/r0/0 /dev/nbd0 && echo none >/sys/block/nbd0/queue/scheduler && mount /dev/nbd0 /mnt")
	load := a.load(4*time.Second, "/mnt/file")
	a.daemon.Signal(syscall.SIGTERM)
	a.daemon.Done(30 * time.Second)
	a.start()
	a.upgrade()
	if out := a.admFails("secondary", "r0"); !strings.Contains(out.Stdout+out.Stderr, "opened by nbd-client") {
		t.Errorf("secondary while the file system is mounted: %v", out)
	}
	load.Done(2 * time.Minute)
	a.Shell("umount /mnt && e2fsck -fn /dev/nbd0 && nbd-client -d /dev/nbd0")
	c.sameData()
}

// survivesCrash makes a file system, which urbd nbd-device keeps alive while the daemon dies with requests in its hands.
func (h *host) survivesCrash() {
	outside := []string{"nsenter", "--net=/proc/1/ns/net"} // over netlink the driver answers only there
	keeper := h.StartDaemon(30*time.Second, "nbd-device", append(outside, program("urbd"), "nbd-device", "/run/urbd/nbd/by-res/r0/0", "/dev/nbd1")...)
	if has := h.Shell("cat /sys/block/nbd1/queue/scheduler"); !strings.Contains(has, "[none]") {
		h.t.Errorf("with the scheduler of %q a signal to a writer can end the connection", has)
	}
	h.Shell("mkfs.ext4 -q /dev/nbd1 && mkdir -p /mnt && mount /dev/nbd1 /mnt && truncate -s 32M /mnt/file")
	h.daemon.Signal(syscall.SIGSTOP)
	load := h.load(2*time.Second, "/mnt/file")
	h.Shell("until read r w </sys/block/nbd1/inflight && [ $((r + w)) -gt 0 ]; do sleep 0.1; done")
	h.daemon.Kill()
	h.start()
	load.Done(2 * time.Minute)
	h.Shell("umount /mnt && e2fsck -fn /dev/nbd1")
	h.Run(append(outside, "nbd-client", "-d", "/dev/nbd1")...)
	keeper.Done(30 * time.Second)
	if said := keeper.Log(); strings.Count(said, "connected again") != 1 {
		h.t.Errorf("it said: %s", said)
	}
}

// A client stays connected while systemd replaces the daemon, by a restart and by an upgrade; a
// device of urbd nbd-device, started as docs/nbd has it, after a crash too.
func TestUnits_SocketClient(t *testing.T) {
	l := lab.New(t, lab.Options{Disks: 1, Modules: []string{"ublk_drv", "nbd"}, Config: (&resource{protocol: "C", volumes: 1, pingInt: 1}).config()})
	n := l.Nodes()[0]
	n.WriteFile("/etc/urbd-nbd.conf", "*\n")
	n.Shell("touch /run/outside && mount --bind /proc/1/ns/net /run/outside") // over netlink the driver answers only there
	m := startManager(t, n, os.Getenv("URBD_BIN"))
	m.run(program("urbdadm"), "create-md", "--force", "r0")
	m.ctl("start", "urbd@r0.service")
	m.run(program("urbdadm"), "primary", "--force", "r0")
	m.run("bash", "-euc", `mkfifo /run/say; qemu-io -f raw "nbd+unix:///?socket=/run/urbd/nbd/10.sock" </run/say >/run/heard 2>&1 & exec 3>/run/say
		echo "write -P 7 0 1M" >&3
		until grep wrote /run/heard; do sleep 0.1; done
		systemctl restart urbd.service; systemctl reload urbd.service
		echo "read -P 7 0 1M" >&3; exec 3>&-; wait $!
		cat /run/heard; grep "read 1048576" /run/heard`)
	m.run("systemd-run", "-p", "Type=notify", "-p", "NetworkNamespacePath=/run/outside", "--unit=urbd-nbd", program("urbd"), "nbd-device", "/run/urbd/nbd/10.sock", "/dev/nbd2")
	m.run("bash", "-euc", `systemctl kill --kill-whom=main -s KILL urbd.service
		qemu-io -f raw -t none -c "read -P 7 0 1M" /dev/nbd2
		nsenter --net=/run/outside nbd-client -d /dev/nbd2
		while systemctl -q is-active urbd-nbd; do sleep 0.1; done
		! systemctl is-failed urbd-nbd`)
	m.ctl("stop", "urbd@r0.service", "urbd.service")
	if left := m.run("bash", "-c", "pgrep -x urbd || true"); left != "" {
		t.Errorf("nobody needs the process that keeps sockets: %s", left)
	}
}
