package e2e

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/internal/service/servicefile"
	"github.com/urbd/urbd/scripts/gotool"
	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/lab/servicelab"
	"github.com/urbd/urbd/scripts/test/native"
)

// These are the control groups of the parts that a service keeps busy. systemd answers the promoters.
const (
	promoters = `system.slice/system-urbd\x2dpromoter.slice`
	daemon    = "system.slice/urbd.service"
	notifier  = "system.slice/urbd-notify.service"
	manager   = "init.scope"
)

// A usage is what a control group has used so far.
type usage struct {
	cpu     time.Duration
	wakeUps map[string]int // How often each of its present threads has got a CPU.
}

// usageOf starts no program on the machine, which would be an event there.
func usageOf(m *servicelab.Machine, group string) usage {
	u, top := usage{wakeUps: map[string]int{}}, m.Path("/sys/fs/cgroup/"+group)
	text, _ := os.ReadFile(top + "/cpu.stat") // A unit that does not run has no group.
	_, _ = fmt.Sscanf(string(text), "usage_usec %d", &u.cpu)
	u.cpu *= time.Microsecond
	_ = filepath.WalkDir(top, func(path string, _ fs.DirEntry, _ error) error {
		threads, _ := os.ReadFile(path + "/cgroup.threads")
		for id := range strings.FieldsSeq(string(threads)) {
			var ran, waited, times int
			text, _ := os.ReadFile("/proc/" + id + "/schedstat") // The thread may have ended.
			_, _ = fmt.Sscan(string(text), &ran, &waited, &times)
			u.wakeUps[id] = times
		}
		return nil
	})
	return u
}

func (u usage) wakeUpsSince(earlier usage) (sum int) {
	for id, times := range u.wakeUps {
		sum += max(times-earlier.wakeUps[id], 0)
	}
	return sum
}

// BenchmarkIdleService prints what services that only sleep cost each node, in the last release and in this tree. alpha
// runs them, beta stands by, and gamma is the tie-breaker. Only the first service has a mount.
func BenchmarkIdleService(b *testing.B) {
	const services = 20
	released := native.Release(b, gotool.Upgradable[0])
	all := machines(b, lab.Options{DiskMB: 16, Disks: services}, func(m *servicelab.Machine) {
		m.PutUnit("app.service", appUnit)
		for i := 1; i < services; i++ {
			m.Shell(fmt.Sprintf("cp -a %s /dev/idle%d", m.Disk(i).Path, i))
			m.PutUnit(fmt.Sprintf("app%d.service", i), appUnit)
		}
		m.InstallPrograms(released)
	})
	alpha := all[0]
	setUp := func(more string) {
		alpha.Sh("urbdadm service db --mount /srv/db --unit app " + more)
		alpha.AwaitPhase(db, servicefile.Running)
	}
	alpha.Sh("systemctl start volume; mkfs.ext4 -q -E lazy_itable_init=0 /dev/drbd1; systemctl stop volume")
	setUp("")
	printUsage(all, "last release, a service", 10*time.Second)
	setUp("--address " + servicelab.Address + "/24")
	printUsage(all, "last release, with an address", 10*time.Second)
	for _, m := range []*servicelab.Machine{all[2], all[1], alpha} {
		m.InstallPrograms("")
		m.TakeOver()
		all.AwaitWhole(db)
	}
	printUsage(all, "this tree, with an address", 20*time.Second)
	setUp("")
	printUsage(all, "this tree, a service", 20*time.Second)
	alpha.Sh("urbdadm notify --program /bin/true")
	printUsage(all, "this tree, with messages", 30*time.Second)
	alpha.Sh("urbdadm notify off")
	for i := 1; i < services; i++ {
		alpha.Sh(fmt.Sprintf("urbdadm init r%d alpha:/dev/idle%[1]d beta:/dev/idle%[1]d gamma:none", i))
	}
	for i := 1; i < services; i++ {
		alpha.Sh(fmt.Sprintf("urbdadm service r%d --unit app%[1]d", i))
	}
	printUsage(all, "this tree, twenty services", 20*time.Second)
	b.ReportMetric(0, "ns/op")
}

func printUsage(all servicelab.Machines, title string, length time.Duration) {
	time.Sleep(20 * time.Second) // The promoters repeat their checks for a while after the last change.
	groups, before := []string{promoters, daemon, manager, notifier}, map[string]usage{}
	for _, m := range all {
		for _, group := range groups {
			before[m.Name+group] = usageOf(m, group)
		}
	}
	time.Sleep(length)
	for _, m := range all {
		var shares []any
		sum, wakeUps := 0.0, 0
		for _, group := range groups {
			now, then := usageOf(m, group), before[m.Name+group]
			share := 100 * (now.cpu - then.cpu).Seconds() / length.Seconds()
			shares, sum, wakeUps = append(shares, share), sum+share, wakeUps+now.wakeUpsSince(then)
		}
		fmt.Printf("%-30s %-5s %6.3f %% of a core, %4.0f wake-ups/s; ", title, m.Name, sum, float64(wakeUps)/length.Seconds())
		fmt.Printf("promoters %.3f, daemon %.3f, systemd %.3f, notifier %.3f\n", shares...)
	}
}

// BenchmarkFailOver cuts the power of the node that has an idle service, in the last release and in this tree. It reports
// the mean and the longest times until the next node begins to mount, and until it has the address.
func BenchmarkFailOver(b *testing.B) {
	b.Run(gotool.Upgradable[0], func(b *testing.B) { failOver(b, native.Release(b, gotool.Upgradable[0])) })
	b.Run("tree", func(b *testing.B) {
		if toMount, toAddress := failOver(b, ""); toMount > 3*time.Second || toAddress > 5*time.Second {
			b.Errorf("the limits are 3 seconds until the mount, and 5 until the address")
		}
	})
}

func failOver(b *testing.B, programs string) (toMount, toAddress time.Duration) {
	const rounds = 6
	all := machines(b, lab.Options{DiskMB: 16}, func(m *servicelab.Machine) {
		m.PutUnit("app.service", appUnit)
		m.InstallPrograms(programs)
	})
	takenAt := all.WatchAddress(servicelab.Address)
	all[0].Sh("systemctl start volume; mkfs.ext4 -q -E lazy_itable_init=0 /dev/drbd1; systemctl stop volume")
	all[0].Sh("urbdadm service db --mount /srv/db --address " + servicelab.Address + "/24 --unit app")
	var allMounts, allAddresses time.Duration
	for round := range rounds {
		old, next := all[round%2], all[1-round%2]
		all.AwaitWhole(db)
		old.AwaitPhase(db, servicefile.Running)
		time.Sleep(5 * time.Second) // The promoters are idle by then.
		cut, cutSinceBoot := time.Now(), servicefile.Now()
		old.CutPower()
		next.AwaitPhase(db, servicefile.Running)
		var begun time.Duration // The stand-in for ublk is the first thing that the mount starts.
		if _, err := fmt.Sscan(next.Sh("systemctl show --value -p InactiveExitTimestampMonotonic volume"), &begun); err != nil {
			b.Fatal(err)
		}
		mount, address := begun*time.Microsecond-cutSinceBoot, takenAt().Sub(cut)
		b.Logf("the mount begins after %.2f s, and the address is there after %.2f s", mount.Seconds(), address.Seconds())
		toMount, toAddress = max(toMount, mount), max(toAddress, address)
		allMounts, allAddresses = allMounts+mount, allAddresses+address
		old.Boot()
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(toMount.Seconds(), "s-to-mount")
	b.ReportMetric(toAddress.Seconds(), "s-to-address")
	b.ReportMetric(allMounts.Seconds()/rounds, "mean-s-to-mount")
	b.ReportMetric(allAddresses.Seconds()/rounds, "mean-s-to-address")
	return toMount, toAddress
}
