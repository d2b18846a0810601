package machine

import (
	"errors"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"golang.org/x/sys/unix"
)

// with is a machine that has some files, given as pairs of name and text.
func with(release string, files ...string) Machine {
	root := fstest.MapFS{}
	for i := 0; i < len(files); i += 2 {
		root[files[i]] = &fstest.MapFile{Data: []byte(files[i+1])}
	}
	return Machine{root, release}
}

// want checks that a finding has a remedy with these words, or that it is fine if there are none.
func want(t *testing.T, name string, f Finding, remedy string) {
	t.Helper()
	if (f.Problem == "") != (remedy == "") || (f.Problem == "") == (f.Fine == "") || !strings.Contains(f.Remedy, remedy) {
		t.Errorf("%s: %+v, want the remedy %q", name, f, remedy)
	}
}

func TestKernelsThatCrash(t *testing.T) {
	for release, crashes := range map[string]bool{
		"6.18.4": true, "6.18.5+deb14-amd64": true, "6.18.4-arch1-1": true, "6.17.0-1015-azure": true, "6.17.0-1018-azure": true, "6.17.0-1017-aws": true,
		"6.18.3": false, "6.18.6": false, "6.18.40": false, "6.18.52+deb13-amd64": false, "6.12.57+deb12-amd64": false, "6.8.0-1052-azure": false, "6.17.0-1008-azure": false,
	} {
		m := with(release)
		if err := m.mayAddUblkDevice(""); (err != nil) != crashes || crashes && !strings.Contains(err.Error(), OverrideVariable) {
			t.Errorf("%s: %v", release, err)
		}
		if err := m.mayAddUblkDevice("1"); err != nil {
			t.Errorf("%s, with the override: %v", release, err)
		}
	}
	want(t, "a kernel of the same series", with("6.17.0-1008-azure").kernel(), "may crash")
}

func TestIOUringAndMemory(t *testing.T) {
	const sysctl = "proc/sys/kernel/io_uring_disabled"
	want(t, "it works for root", with("6.12.1", sysctl, "1\n").ioUring(nil), "")
	want(t, "switched off", with("5.14.0-570.el9", sysctl, "2\n").ioUring(unix.EPERM), "kernel.io_uring_disabled=1")
	installed := []string{"lib/modules/6.12.1/modules.dep", "kernel/drivers/block/ublk_drv.ko.xz:", "run/systemd/system", ""}
	want(t, "the unit will load it", with("6.12.1", installed...).Ublk(1, false), "")
	want(t, "the unit has not loaded it", with("6.12.1", installed...).Ublk(1, true), "modprobe ublk_drv")
	want(t, "a container", with("6.12.1", sysctl, "0\n").ioUring(unix.EPERM), "seccomp")
	want(t, "an old kernel", with("5.10.0").ioUring(unix.EINVAL), "Boot Linux 6.8")
	want(t, "no locked memory", lockedMemory(unix.ENOMEM), "IPC_LOCK")
}

func TestUblkAndUdev(t *testing.T) {
	loaded := []string{"sys/class/misc/ublk-control", "", "dev/ublk-control", "", "sys/module/ublk_drv/parameters/ublks_max", "64\n", "run/udev/control", ""}
	want(t, "no driver", with("6.1.0").Ublk(1, false), "CONFIG_BLK_DEV_UBLK")
	want(t, "not loaded", with("6.12.1", "lib/modules/6.12.1/modules.dep", "kernel/drivers/block/ublk_drv.ko.xz:").Ublk(1, false), "modprobe ublk_drv")
	want(t, "a container", with("6.12.1", loaded[:2]...).Ublk(1, false), "/dev")
	want(t, "enough devices", with("6.12.1", loaded...).Ublk(64, false), "")
	want(t, "too few devices", with("6.12.1", loaded...).Ublk(65, false), "ublks_max=130")
	want(t, "no limit for root", with("6.16.1", loaded...).Ublk(65, false), "")

	rules := append(loaded, "usr/lib/udev/rules.d/59-urbd.rules", "rule", "usr/lib/udev/rules.d/65-urbd.rules", "rule")
	want(t, "no rules", with("6.12.1", loaded...).Udev(), "udevadm")
	want(t, "both rules", with("6.12.1", rules...).Udev(), "")
	want(t, "a masked rule", with("6.12.1", append(rules, "etc/udev/rules.d/59-urbd.rules", "")...).Udev(), "/etc/udev/rules.d")
}

func TestLVM(t *testing.T) {
	const conf, add = "etc/lvm/lvm.conf", `"r|^/dev/disk/by-id/x$|"`
	disks := []LowerDisk{{Names: []string{"/dev/disk/by-id/x", "/dev/sdb"}, PhysicalVolume: true}, {Names: []string{"/dev/sdc"}}}
	for text, remedy := range map[string]string{
		``:                                      add,
		`# global_filter = [ "r|^/dev/sdb$|" ]`: add,
		`global_filter = [ "r|^/dev/sdb$|" ] # x`: "",
		"filter = [ \"a|sda|\",\n \"r|.*|\" ]":    "",
		`global_filter = [ "r|/dev/sd[a-c]|" ]`:   "",
		`global_filter = [ "r|sdb|", "a|.*|" ]`:   add, // Its other name is accepted.
		`global_filter = [ "r|^/dev/drbd|" ]`:     add,
	} {
		want(t, text, with("", conf, "devices {\n"+text+"\n}").LVM(disks), remedy)
	}
	want(t, "no LVM", with("").LVM(disks), "")
	want(t, "a logical volume", with("", conf, "", "sys/class/block/sdb/dm/uuid", "LVM-abc").LVM(disks), "")
	want(t, "listed", with("", conf, "", lvmDevicesFile, "IDTYPE=devname DEVNAME=/dev/sdb PVID=1").LVM(disks), "lvmdevices --deldev")
	want(t, "not listed", with("", conf, "", lvmDevicesFile, "IDTYPE=devname DEVNAME=/dev/sdb1 PVID=1").LVM(disks), "")
}

// LVM goes by every name of a disk, also by those that the configuration does not use.
func TestLVM_Aliases(t *testing.T) {
	const conf = "etc/lvm/lvm.conf"
	disks := []LowerDisk{{Names: []string{"/dev/sdb"}, Aliases: []string{"/dev/disk/by-id/x+y"}, PhysicalVolume: true}}
	for filter, remedy := range map[string]string{
		`"r|^/dev/sdb$|", "a|.*|"`:                             `"r|^/dev/disk/by-id/x.y$|"`,
		`"r|^/dev/sdb$|", "r|^/dev/disk/by-id/x.y$|", "a|.*|"`: "",
		`"a|/by-id/|", "r|.*|"`:                                `"r|^/dev/disk/by-id/x.y$|"`,
		`"r|/by-id/x|"`:                                        "",
	} {
		want(t, filter, with("", conf, "global_filter = ["+filter+"]").LVM(disks), remedy)
	}
	want(t, "listed by its WWID", with("", conf, "", "sys/class/block/sdb/device/wwid", "naa.1", lvmDevicesFile, "IDTYPE=sys_wwid IDNAME=naa.1 DEVNAME=/dev/sdc").LVM(disks), "lvmdevices --deldev")

	dev := t.TempDir()
	err := errors.Join(os.MkdirAll(dev+"/disk/by-id", 0o755), os.Symlink("/dev/null", dev+"/sdb"), os.Symlink("../../sdb", dev+"/disk/by-id/x"),
		os.Symlink("/dev/zero", dev+"/sdc"), os.Symlink("sdb", dev+"/.hidden"), os.Symlink("gone", dev+"/dangling"))
	if names := namesOf(dev+"/sdb", dev); err != nil || !slices.Equal(names, []string{dev + "/disk/by-id/x", dev + "/sdb"}) {
		t.Errorf("the names are %v: %v", names, err)
	}
}

func TestInspectDisk(t *testing.T) {
	for at, isLabel := range map[int]bool{0: true, 512: true, 520: false, 2048: false} {
		var page [4096]byte
		copy(page[at:], "LABELONE")
		if hasLVMLabel(page[:]) != isLabel {
			t.Errorf("LABELONE at byte %d: want %v", at, isLabel)
		}
	}
	if _, err := InspectDisk(t.TempDir() + "/none"); err == nil {
		t.Error("a disk that is not there was read")
	}
}
