//go:build ecosystem

package scenario

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
)

// unhurried is what the large programs of others may take in an emulator.
const unhurried = 5 * time.Minute

func ecosystemFile(name string) string { return filepath.Join(repo, "testdata/ecosystem", name) }

// fileHas waits for a text in a file, without starting a program.
func fileHas(t *testing.T, path, text string) {
	t.Helper()
	lab.Eventually(t, unhurried, text+" in "+path, func() error {
		all, err := os.ReadFile(path)
		if err == nil && !strings.Contains(string(all), text) {
			return fmt.Errorf("it has %q", all)
		}
		return err
	})
}

// cib has a file system where the clone is promoted.
const cib = `<cib validate-with="pacemaker-3.7" admin_epoch="1" epoch="1" num_updates="0"><configuration>
<crm_config><cluster_property_set id="cib-bootstrap-options">
<nvpair id="stonith" name="stonith-enabled" value="false"/>
</cluster_property_set></crm_config>
<nodes/>
<resources>%s
<primitive id="files" class="ocf" provider="heartbeat" type="Filesystem"><instance_attributes id="mount">
<nvpair id="device" name="device" value="/run/volume"/>
<nvpair id="directory" name="directory" value="/mnt"/>
<nvpair id="fstype" name="fstype" value="ext4"/>
</instance_attributes></primitive>
</resources>
<constraints>
<rsc_colocation id="with" rsc="files" with-rsc="data" with-rsc-role="Promoted" score="INFINITY"/>
<rsc_order id="after" first="data" first-action="promote" then="files" then-action="start"/>
<rsc_location id="first" rsc="data" role="Promoted" node="alice" score="100000"/>
</constraints>
<op_defaults><meta_attributes id="defaults"><nvpair id="timeout" name="timeout" value="240"/></meta_attributes></op_defaults>
</configuration><status/></cib>`

// Pacemaker brings the resource up, mounts its file system, and moves both to the other node.
func TestEcosystem_Pacemaker(t *testing.T) {
	c := newPair(t, resource{extra: "options { auto-promote no; }", pingInt: 10, modules: []string{"ext4"}})
	a, b := c.a, c.b
	a.adm("primary", "r0")
	a.Run("mkfs.ext4", "-q", a.dev(0))
	a.adm("secondary", "r0")
	for _, h := range c.both() {
		h.adm("down", "r0")
		h.Run("bash", ecosystemFile("in-place.sh"))
		h.Run("bash", ecosystemFile("pacemaker-dirs.sh"))
		h.Run("ln", "-s", h.dev(0), "/run/volume") // the nodes share a kernel, so their minors differ
		h.WriteFile("/etc/corosync/corosync.conf", c.Expand(strings.Replace(readFile(t, ecosystemFile("corosync.conf")), "token: 5000", "token: 30000", 1)))
		h.StartDaemon(unhurried, "corosync", "corosync", "-f")
	}
	clone := strings.NewReplacer(`interval="2"`, `interval="200"`, `interval="3"`, `interval="300"`).Replace(readFile(t, ecosystemFile("clone.xml")))
	c.each(func(h *host) {
		h.Run("sh", "-ec", `cd /var/lib/pacemaker/cib; echo "$1" >cib.xml; chown hacluster:haclient cib.xml`, "sh", fmt.Sprintf(cib, clone))
		h.Start("pacemaker", "pacemakerd", "-V")
	})
	mounted := func(h *host) { fileHas(t, fmt.Sprintf("/proc/%d/mounts", h.daemon.Pid()), " /mnt ext4") }

	mounted(a)
	a.Shell("echo moved >/mnt/file")
	a.RunFor(unhurried, "crm_resource", "--resource", "data", "--ban", "--promoted", "--node", a.Name)
	mounted(b)
	b.Run("grep", "moved", "/mnt/file")
	b.RunFor(unhurried, "crm_attribute", "--name", "stop-all-resources", "--update", "true")
	b.RunFor(unhurried, "crm_resource", "--wait")
	if status := b.RunFor(unhurried, "crm_mon", "-1"); strings.Contains(status, "Failed") {
		t.Error(status)
	}
	c.each(func(h *host) { h.Run("test", "!", "-e", h.dev(0)) })
}

const domain = `<domain type="qemu"><name>laps</name><memory unit="MiB">16</memory>
<os><type arch="x86_64">hvm</type></os>
<devices>
<disk type="block" device="disk"><driver name="qemu" type="raw" cache="none" io="native" discard="unmap"/>
<source dev="%s"/><target dev="vda" bus="virtio"/></disk>
<serial type="file"><source path="/run/laps.out"/></serial>
<controller type="usb" model="none"/><memballoon model="none"/>
</devices></domain>`

// libvirt starts a virtual machine on a Secondary's volume, by the names that udev makes. QEMU
// is not root, and has a /dev of its own.
func TestEcosystem_Libvirt(t *testing.T) {
	c := newPair(t, resource{pingInt: 10})
	a := c.a
	role := func(h *host, want string) { h.await(want, func(s *status) bool { return s.Role == want }) }
	c.b.Shell("as -o /run/laps " + ecosystemFile("laps.s") + "; objcopy -O binary -j .text /run/laps; dd if=/run/laps conv=fsync of=" + c.b.dev(0))
	role(c.b, "Secondary")
	a.Run("bash", ecosystemFile("in-place.sh"))
	a.Shell(`install -D -m 644 -t /run/udev/rules.d ` + filepath.Join(repo, "scripts/dist/65-urbd.rules") + `
		mount -t tmpfs none /usr/local/lib/guest # QEMU needs the real libraries
		mkdir -p /etc/libvirt; getent passwd libvirt-qemu || useradd --system --user-group libvirt-qemu
		printf '%s\n' 'stdio_handler = "file"' 'cgroup_controllers = []' 'remember_owner = 0' >/etc/libvirt/qemu.conf
		echo 'auth_unix_rw = "none"' >/etc/libvirt/libvirtd.conf`)
	a.StartDaemon(unhurried, "udevd", "/lib/systemd/systemd-udevd")
	a.Run("udevadm", "trigger", "--settle", "--action=add", "/sys/block/ublkb10")
	a.StartDaemon(unhurried, "libvirtd", "libvirtd")
	virsh := func(commands string) string { return a.RunFor(unhurried, "virsh", "-c", "qemu:///system", commands) }
	for _, name := range []string{"/dev/drbd10", "/dev/drbd/by-res/r0/0"} {
		a.WriteFile("/run/laps.xml", fmt.Sprintf(domain, name))
		virsh("create /run/laps.xml")
		fileHas(t, a.Root("/run/laps.out"), "...")
		role(a, "Primary")
		if size, info := strings.TrimSpace(a.Run("blockdev", "--getsize64", name)), virsh("domblkinfo laps vda"); !strings.Contains(info, size) {
			t.Errorf("%s bytes, and libvirt says\n%s", size, info)
		}
		c.b.admFails("primary", "r0")
		virsh("destroy laps")
		role(a, "Secondary")
		c.sameData()
		a.Shell("if grep '!' /run/laps.out; then exit 1; fi; rm /run/laps.out; dd if=/dev/zero seek=1 count=16 conv=fsync of=" + name)
		role(a, "Secondary")
	}
}

// The drop-ins for LINSTOR's satellite, on a service that reads what it reads.
func TestEcosystem_SatelliteUnit(t *testing.T) {
	l := lab.New(t, lab.Options{Modules: []string{"ublk_drv"}, Config: strings.Replace((&resource{protocol: "C", volumes: 1, pingInt: 1}).config(), "minor 10", "minor 1000", 1)})
	n := l.Nodes()[0]
	n.Run("bash", ecosystemFile("in-place.sh"))
	m := startManager(t, n, os.Getenv("URBD_BIN"))
	n.Shell("install -D -m 644 -t /run/units/satellite.service.d " + repo + "/scripts/dist/packages/{needs-urbd,linstor-satellite}.conf")
	m.run("bash", "-euc", `echo "$1" >/run/units/satellite.service
		systemctl daemon-reload
		systemctl start satellite.service || { journalctl --no-pager; exit 1; }`, "bash", `[Service]
Type=oneshot
PrivateTmp=yes
ExecStart=sh -ec 'drbdadm create-md --force r0; drbdadm adjust r0; cat /sys/block/drbd1000/size >/run/size; cat /var/lib/drbd/drbd-minor-1000.lkbd'`)
	m.run("cmp", "/run/size", "/sys/block/ublkb1000/size")
	m.run("drbdadm", "down", "r0")
}
