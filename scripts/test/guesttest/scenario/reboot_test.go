package scenario

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
)

// promotion has a resource promoted at boot, after its peer had a while to say that it is Primary.
const promotion = `[Service]
ExecStartPost=-%[1]s/urbdadm wait-connect %%i --wfc-timeout=60
ExecStartPost=%[1]s/urbdadm primary %%i
`

// install enables urbd and its resource r0 in a system of becomeSystem, as "make install" and an
// administrator do. /srv is mounted from its first volume.
func install(bin string) error {
	var errs []error
	write := func(path, text string) {
		err := os.MkdirAll(filepath.Dir(path), 0o755)
		if err == nil {
			err = os.WriteFile(path, []byte(text), 0o644)
		}
		errs = append(errs, err)
	}
	scripts := filepath.Join(os.Getenv("URBD_CHECKOUT"), "scripts/dist")
	for _, u := range []string{"urbd.service", "urbd@.service", "urbd-device@.service", "urbd-handlers.socket", "urbd-handlers@.service", "59-urbd.rules", "65-urbd.rules"} {
		text, err := os.ReadFile(filepath.Join(scripts, u))
		errs = append(errs, err)
		dir := units
		if strings.HasSuffix(u, ".rules") {
			dir = "/run/udev/rules.d"
		}
		write(filepath.Join(dir, u), strings.ReplaceAll(string(text), "/usr/sbin/", bin+"/"))
	}
	write("/etc/lvm/lvm.conf", fmt.Sprintf(lvmConf, `"a|^/dev/ublkb|"`, ""))
	write(units+"/urbd@r0.service.d/promotion.conf", fmt.Sprintf(promotion, bin))
	write("/etc/fstab", fmt.Sprintf("/dev/drbd%d /srv ext4 _netdev,x-systemd.device-timeout=0 0 0\n", minor(0, 0)))
	return errors.Join(append(errs, os.MkdirAll("/srv", 0o755), want("multi-user.target", "remote-fs.target", "urbd.service", "urbd@r0.service"))...)
}

// machine is alice, the whole guest, with systemd as its process 1. bob is her peer and outlives her
// services: his daemon is the test's child.
type machine struct {
	t     *testing.T
	alice *lab.Node
	bob   *host
	kept  string // a folder that outlives the guest
}

// A machine reboots with a file system of fstab on one volume, and one that was mounted by hand from a
// logical volume on the other, both just written to. They are unmounted, then the resource is demoted, then it parts
// from its peer; all data are there when the machine is back, where the first one is mounted again.
func TestReboot_Machine(t *testing.T) {
	r := &resource{protocol: "C", volumes: 2, pingInt: 1}
	l := lab.New(t, lab.Options{Nodes: []string{"bob"}, Root: []string{"alice"}, Disks: 2, Kind: lab.Virtio, Modules: []string{"ublk_drv", "ext4", "dm_mod"}, Config: r.config()})
	m := &machine{t: t, alice: l.Node("alice"), bob: &host{Node: l.Node("bob"), t: t, minors: []int{minor(1, 0), minor(1, 1)}, program: "urbd"}, kept: os.Getenv("URBD_REBOOT_DIR")}
	writeFile(t, "/etc/urbd.conf", l.Expand(r.config()))
	t.Cleanup(func() {
		if t.Failed() {
			journal, err := m.alice.Try("journalctl", "--no-pager", "-b", "-u", "urbd*", "-u", "srv.mount")
			t.Log(journal, err)
		}
	})
	t.Cleanup(m.bob.clear)
	m.bob.start()
	first := os.Getenv("URBD_REBOOT_LIFE") == "1"
	if first {
		m.bob.adm("create-md", "--force", "--no-checksums", "r0")
	}
	m.bob.adm("up", "r0")
	m.alice.Run("systemd-notify", "--ready")
	if first {
		m.begin()
		m.reboot()
	}
	m.back()
}

// begin makes the file systems and writes to them.
func (m *machine) begin() {
	m.t.Helper()
	adm := program("urbdadm")
	if err := install(os.Getenv("URBD_BIN")); err != nil {
		m.t.Fatal(err)
	}
	m.alice.Shell(`systemctl daemon-reload
udevadm control --reload
systemctl start urbd.service
` + adm + ` create-md --force --no-checksums r0
` + adm + ` up r0
` + adm + ` wait-connect r0
` + adm + ` new-current-uuid --clear-bitmap r0/0
` + adm + ` new-current-uuid --clear-bitmap r0/1
` + adm + ` primary r0`)
	m.alice.Shell(`mkfs.ext4 -q /dev/ublkb10
pvcreate -q /dev/ublkb11
vgcreate -q data /dev/ublkb11
lvcreate -q -L 24M -n files data
mkfs.ext4 -q /dev/data/files
vgchange -q -an data
` + adm + ` down r0`)
	m.alice.Shell(`systemctl start urbd@r0.service srv.mount
mkdir -p /mnt
vgchange -q -ay data
mount /dev/data/files /mnt
head -c 16M /dev/urandom >/srv/data
head -c 16M /dev/urandom >/mnt/data
sha256sum /srv/data /mnt/data >` + m.kept + `/sums`)
}

// reboot does not return, because the test ends with the machine. After the next boot the test checks how the shutdown
// went.
func (m *machine) reboot() {
	m.t.Helper()
	open, err := os.Open(m.kept) // keeps it mounted
	if err != nil {
		m.t.Fatal(err)
	}
	defer open.Close()
	from := len(m.bob.events.Log())
	m.alice.Run("systemctl", "reboot")
	m.bob.awaitFor(3*time.Minute, "the end of alice's connection", lost)
	news := m.bob.events.Log()[from:]
	demoted, parted := strings.Index(news, "role:Secondary"), strings.Index(news, "connection:")
	if demoted < 0 || parted < demoted || strings.Contains(news, "connection:NetworkFailure") || strings.Contains(news, "connection:Timeout") {
		m.t.Fatalf("alice was not demoted before she left:\n%s", news)
	}
	writeFile(m.t, filepath.Join(m.kept, "parted"), news)
	select {}
}

// back checks what the machine is after its reboot.
func (m *machine) back() {
	m.t.Helper()
	readFile(m.t, filepath.Join(m.kept, "parted"))
	if console := readFile(m.t, filepath.Join(m.kept, "life-1/console.log")); strings.Contains(console, "ordering cycle") {
		m.t.Errorf("systemd had to leave out a job, it may be any:\n%s", console)
	}
	lab.Eventually(m.t, 2*time.Minute, "the file system of fstab", func() error {
		_, err := m.alice.Try("systemctl", "is-active", "srv.mount")
		return err
	})
	m.bob.await("equal disks", synced)
	m.alice.Shell(`vgchange -q -ay data
mount /dev/data/files /mnt
sha256sum --quiet -c ` + m.kept + `/sums`)
	if journal := m.alice.Run("journalctl", "--no-pager", "-u", "urbd.service"); strings.Contains(journal, "of a crashed Primary") {
		m.t.Errorf("the reboot was a crash:\n%s", journal)
	}
	m.alice.Shell("umount /mnt; vgchange -q -an data; systemctl stop srv.mount urbd@r0.service urbd.service")
}
