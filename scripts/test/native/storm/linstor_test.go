package storm

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/urbd/urbd/scripts/lab"
)

const (
	// clusterDiskMB is half as much again as the smallest activity log covers: 67 extents of
	// 4 MiB. A resync of the activity log therefore does not hide a bit that is missing.
	clusterDiskMB = 400

	confFile = "/etc/urbd.conf"
	minor    = 1000
	dayZero  = "1A2B3C4D5E6F7080" // the generation of disks that read as zeroes
	dayOne   = "90A1B2C3D4E5F600" // the generation of the first disk
)

// setup is the layout and the options of a cluster. The nodes with disks come first.
type setup struct {
	disks, diskless int
	suspend         bool // on-no-quorum suspend-io, not io-error
	redundancy      bool // quorum-minimum-redundancy majority
	autoPromote     bool // The promoters only open the volume, and give no command.
}

// layouts are taken in turn, by the seed. LINSTOR makes two disks and a tie-breaker by default.
var layouts = []setup{{disks: 2, diskless: 1}, {disks: 3}, {disks: 2, diskless: 1}, {disks: 3, diskless: 1},
	{disks: 2, diskless: 1}, {disks: 4, diskless: 1}, {disks: 3}, {disks: 5}}

func drawSetup(seed uint64) setup {
	s, r := layouts[seed%uint64(len(layouts))], rand.New(rand.NewPCG(seed, 0))
	s.suspend, s.redundancy, s.autoPromote = r.IntN(2) == 0, r.IntN(3) == 0, r.IntN(2) == 0
	return s
}

func (s setup) String() string {
	return fmt.Sprintf("%d disks and %d diskless, { %s }", s.disks, s.diskless, s.options())
}

// options are those that LINSTOR sets, and those that its guides recommend beside a promoter.
func (s setup) options() string {
	text := "quorum majority; on-no-quorum io-error;"
	if s.suspend {
		text = "quorum majority; on-no-quorum suspend-io; on-no-data-accessible suspend-io;"
	}
	if s.redundancy {
		text += " quorum-minimum-redundancy majority;"
	}
	if !s.autoPromote {
		text += " auto-promote no;"
	}
	return text + " on-suspended-primary-outdated force-secondary;"
}

// configuration is the resource as LINSTOR writes it for one node: with that node's own disk and
// connections alone. Only the time limits, the activity log and the speed of a resync are the storm's.
func (m *member) configuration() string {
	twoPrimaries := "no"
	if m.cluster.allowsTwoPrimaries {
		twoPrimaries = "yes"
	}
	timeouts := fmt.Sprintf("ping-int 1; ping-timeout %d; timeout 9; ko-count %d;",
		lab.Scale(1500*time.Millisecond)/(100*time.Millisecond), lab.Scale(5*time.Second)/time.Second)
	if m.cluster.hasDefaultTimeouts {
		timeouts = ""
	}
	var b strings.Builder
	fmt.Fprintf(&b, `global { usage-count no; }
resource "r0" {
	options { %s }
	net {
		cram-hmac-alg sha1; shared-secret "z4Ft4mSaRRUwuHTKuVJN"; verify-alg "crct10dif"; rr-conflict retry-connect;
		%s connect-int 1; allow-two-primaries %s;
	}
`, m.cluster.setup.options(), timeouts, twoPrimaries)
	for _, other := range m.cluster.members {
		fmt.Fprintf(&b, "\ton %q {\n", other.name)
		for volume := range m.cluster.volumes {
			disk, size := "none", ""
			if other.hasDisk() && other == m {
				disk = m.Disk(volume).Path
			} else if other.hasDisk() {
				disk = "/dev/drbd/this/is/not/used"
			}
			if volume > 0 {
				size = "size " + smallSize + ";"
			}
			fmt.Fprintf(&b, `		volume %d {
			disk %s; meta-disk internal; device minor %d;
			disk { discard-zeroes-if-aligned yes; rs-discard-granularity 262144; al-extents 67; %s }
		}
`, volume, disk, minor+volume, size)
		}
		fmt.Fprintf(&b, "\t\tnode-id %d;\n\t}\n", other.id)
		if other != m {
			fmt.Fprintf(&b, `	connection {
		disk { c-plan-ahead 0; resync-rate 400M; c-min-rate 0; }
		host %q address ipv4 %s:7000; host %q address ipv4 %s:7000;
	}
`, m.name, m.Addr, other.name, other.Addr)
		}
	}
	return b.String() + "}\n"
}

// createMetaData does what LINSTOR does for a thin disk: no resync is needed for a new one.
func (m *member) createMetaData(first bool) {
	m.createPlainMetaData(0)
	own, others := dayZero+"::::1:1", dayZero+":::::"
	if first {
		own, others = dayOne+":"+dayZero+":::1:1", ":"+dayZero+"::::"
	}
	for id := range nodeIDs {
		generations := others
		if id == m.id {
			generations = own
		}
		m.Run("urbdmeta", "--force", "--node-id", fmt.Sprint(id), fmt.Sprint(minor), "v09", m.Disk(0).Path, "internal", "set-gi", generations)
	}
}

// createPlainMetaData leaves a disk without a generation, so it needs a full resync.
func (m *member) createPlainMetaData(volume int) {
	command := []string{"urbdadm", "--max-peers", "7", "--", "--force"}
	if hasChecksums() && !m.hasExternalMetaData {
		command = append(command, "--checksums")
	} else {
		command = append(command, "--no-checksums")
	}
	m.Run(append(command, "create-md", fmt.Sprint("r0/", volume))...)
}
