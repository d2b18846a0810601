package machine

import (
	"fmt"
	"os"
	"strconv"
	"strings"

	"github.com/urbd/urbd/internal/pattern"
)

// This file checks the kernel for "urbdadm doctor": whether it is known to crash with ublk, whether it has the ublk
// driver, and whether udev has urbd's rules.

// OverrideVariable, set to 1 in the daemon's environment, lets it add ublk devices on any kernel.
const OverrideVariable = "URBD_ALLOW_UNSAFE_KERNEL"

// Kernels that have commit 529d4d632788 ("ublk: implement NUMA-aware memory allocation") without
// 011af85ccd87 ("ublk: reorder tag_set initialization before queue allocation") follow a nil pointer
// in the first ADD_DEV. Linux 6.18.6 has both. For Ubuntu, see Launchpad bug 2154635.
var (
	crashing = pattern.Lazy(`^6\.18\.[45]($|\D)|^6\.17\.0-(101[5-8]-azure|1017-aws)`)
	suspect  = pattern.Lazy(`^6\.17\.0-1\d\d\d-`) // Ubuntu's other cloud kernels of that series.
)

const kernelRemedy = "Boot another kernel, such as 6.18.6 or later, or Ubuntu's 6.8. Or serve the volumes as NBD sockets, with a line '*' in /etc/urbd-nbd.conf."

func (m Machine) kernel() Finding {
	switch {
	case crashing().MatchString(m.Release):
		return Finding{Check: "kernel", Fatal: true, Problem: "Linux " + m.Release + " is known to crash when a ublk device is added, so the daemon adds none.",
			Remedy: kernelRemedy + " If you know that this kernel has the fix, set " + OverrideVariable + "=1 in the daemon's environment (systemctl edit urbd)."}
	case suspect().MatchString(m.Release):
		return Finding{Check: "kernel", Problem: "Kernels of the same series as " + m.Release + " crash when a ublk device is added. Whether this one does is not known.",
			Remedy: "Try it on a machine that may crash. " + kernelRemedy}
	}
	return Fine("kernel", "Linux %s is not known to crash with ublk.", m.Release)
}

// MayAddUblkDevice returns an error, with the remedy, if adding a ublk device is known to crash this
// kernel. Taking over a device that exists is always safe.
func MayAddUblkDevice() error { return This().mayAddUblkDevice(os.Getenv(OverrideVariable)) }

func (m Machine) mayAddUblkDevice(override string) error {
	if f := m.kernel(); f.Fatal && override != "1" {
		return fmt.Errorf("%s %s", f.Problem, f.Remedy)
	}
	return nil
}

func (m Machine) olderThan(major, minor int) bool {
	var ourMajor, ourMinor int
	if _, err := fmt.Sscanf(m.Release, "%d.%d", &ourMajor, &ourMinor); err != nil {
		return false
	}
	return ourMajor < major || ourMajor == major && ourMinor < minor
}

func (m Machine) hasUblk() bool { return m.has("sys/class/misc/ublk-control") }

// OffersUblk reports whether the kernel has the ublk driver, loaded or not.
func (m Machine) OffersUblk() bool {
	return m.hasUblk() || strings.Contains(m.read("lib/modules/"+m.Release+"/modules.dep"), "/ublk_drv.ko")
}

// Ublk checks that the kernel can provide the given number of volumes as block devices. hasDaemon is true if the daemon
// is running already.
func (m Machine) Ublk(volumes int, hasDaemon bool) Finding {
	const withoutIt = " Volumes are served as NBD sockets, not as block devices."
	f := Finding{Check: "ublk"}
	most, err := strconv.Atoi(m.read("sys/module/ublk_drv/parameters/ublks_max"))
	switch {
	case !m.hasUblk() && m.OffersUblk() && !hasDaemon && m.has("run/systemd/system") && !m.olderThan(6, 8):
		return Fine("ublk", "The kernel has the ublk driver, and urbd.service loads it.")
	case !m.hasUblk() && m.OffersUblk() && !m.olderThan(6, 8):
		f.Problem, f.Remedy = "The module ublk_drv is not loaded."+withoutIt, "Load it before the daemon starts: modprobe ublk_drv"
	case !m.OffersUblk():
		f.Problem = "Linux " + m.Release + " has no ublk driver here." + withoutIt
		f.Remedy = "For block devices, install a kernel of version 6.8 or later with CONFIG_BLK_DEV_UBLK. Debian 12 has one in its backports, and Ubuntu has the module in linux-modules-extra."
	case m.hasUblk() && !m.has("dev/ublk-control"):
		f.Problem, f.Remedy = "The ublk driver is loaded, but /dev/ublk-control is missing."+withoutIt, "In a container, mount the host's /dev."
	case m.olderThan(6, 8):
		f.Problem, f.Remedy = "The ublk driver of Linux "+m.Release+" is older than urbd supports.", "Boot Linux 6.8 or later."
	case err == nil && volumes > most && m.olderThan(6, 15): // Later kernels limit only the devices of unprivileged users.
		f.Problem, f.Fatal = fmt.Sprintf("%d volumes are configured, and ublks_max allows %d devices.", volumes, most), true
		f.Remedy = fmt.Sprintf("Raise it now and for the next boot: echo %[1]d >/sys/module/ublk_drv/parameters/ublks_max; echo options ublk_drv ublks_max=%[1]d >/etc/modprobe.d/urbd-ublk.conf", 2*volumes)
	default:
		return Fine("ublk", "The ublk driver is loaded, and has room for the configured volumes.")
	}
	return f
}

// Udev checks that udev has our rules.
func (m Machine) Udev() Finding {
	if !m.hasUblk() || !m.has("run/udev/control") {
		return Fine("udev", "No rules are needed, because ublk or udev is not running.")
	}
	var missing []string
	for _, rule := range []string{"59-urbd.rules", "65-urbd.rules"} {
		if m.udevRule(rule) == "" {
			missing = append(missing, rule)
		}
	}
	if len(missing) == 0 {
		return Fine("udev", "udev has urbd's rules.")
	}
	return Finding{Check: "udev",
		Problem: "udev lacks " + strings.Join(missing, " and ") + ". Without the rules /dev/drbd/by-res is missing, and LVM may activate what it finds on a Secondary, which keeps the peers from being promoted.",
		Remedy:  "Install the package, or run 'make install', and remove empty files of these names from /etc/udev/rules.d. Then: udevadm control --reload"}
}

// udevRule returns the text of the rules file that udev would take. An empty one masks the others.
func (m Machine) udevRule(name string) string {
	for _, dir := range []string{"etc", "run", "usr/local/lib", "usr/lib", "lib"} {
		if path := dir + "/udev/rules.d/" + name; m.has(path) {
			return m.read(path)
		}
	}
	return ""
}
