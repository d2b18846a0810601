package daily

import (
	"errors"
	"strings"
	"testing"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

// refusal is a command that has to be refused.
type refusal struct {
	on         int // The index of a node.
	line, want string
	edits      []string // They change the configuration of that node beforehand.
}

const alpha, gamma = 0, 2

const option, changed = `ping-int 1;`, `ping-int 2;` // A first step that would succeed.

// refusals are for a cluster of two disks and the client gamma, which is Primary and has a volume open.
var refusals = []refusal{
	{alpha, "primary r0", "gamma is Primary", nil},
	{alpha, "verify r0:beta", "verify-alg sha256;", nil},
	{alpha, "outdate r0", "disconnect", nil},
	{alpha, "attach r0", "(124)", nil},
	{alpha, "connect r0", "(125)", nil},
	{alpha, "new-peer r0", "already exists", nil},
	{alpha, "new-path r0", "has this path", nil},
	{alpha, "del-path r0", "in use", nil},
	{alpha, "del-minor r0", "urbdadm detach r0/0", nil},
	{alpha, "forget-peer r0:beta", "exit code", nil},
	{alpha, "accept-peer r0:nobody", "nobody", nil},
	{alpha, "resume-sync r0", "exit code", nil},
	{alpha, "create-md --force r0", "exit code", nil},
	{alpha, "wipe-md --force r0", "exit code", nil},
	{alpha, "apply-al r0", "exit code", nil},
	{alpha, "resize --size=8M r0", "exit code", nil},
	{alpha, "net-options --verify-alg=rot13 r0", "rot13", nil},
	{alpha, "disk-options --resync-after=11 r0", "taken back", nil},
	{alpha, "peer-device-options --c-plan-ahead=999 r0", "c-plan-ahead", nil},
	{alpha, "resource-options --cpu-mask=xyz r0", "exit code", nil},
	{alpha, "new-resource r0", "exists with node id 0", []string{`node-id 0`, `node-id 7`}},
	{alpha, "new-minor r0", "exit code", []string{`minor 11;`, `minor 12;`}},
	{alpha, "pause-sync r0", "exit code", []string{`node-id 2`, `node-id 7`}},
	{alpha, "suspend-io r0", "exit code", []string{`minor 11;`, `minor 12;`}},
	{alpha, "resume-io r0/1", "exit code", []string{`minor 11;`, `minor 12;`}},
	{alpha, "check-resize r0/1", "exit code", []string{`minor 11;`, `minor 12;`}},
	{alpha, "repair-md r0", "exit code", nil},
	{alpha, "add-slots --force --max-peers=3 r0", "exit code", nil},
	{alpha, "clear-unknown-flags --force r0", "exit code", nil},
	{alpha, "-- 1110 --force set-gi r0/0", "exit code", nil},
	{alpha, "urbdsetup del-resource r0", "r0", nil},
	{alpha, "accept-disk r0", "take it down first", nil},
	{alpha, "urbdsetup rename-resource r0 a/b", "r0", nil},
	{gamma, "secondary r0", "open", nil},
	{gamma, "create-md r0", "requires a local disk", nil},
	{gamma, "invalidate r0", "requires a local disk", nil},
	{gamma, "resize r0", "requires a local disk", nil},
	{gamma, "invalidate-remote r0", "configured without a disk", nil},
	{gamma, "new-current-uuid r0/0", "configured without a disk", nil},
	{gamma, "disconnect r0", "no good copy", nil},
	{gamma, "del-peer r0", "no good copy", nil},

	{alpha, "adjust r0", "transport", []string{option, changed + " transport rdma;"}},
	{alpha, "adjust r0", "connection-mesh { hosts alpha beta gamma; }", []string{`connection-mesh .*`, ""}},
	{alpha, "adjust r0", "create-md r0/1", []string{option, changed, "${alpha.disk1};", "${alpha.disk2};"}},
	{alpha, "adjust r0", "/dev/absent does not exist", []string{option, changed, "${alpha.disk1};", "/dev/absent;"}},
	{alpha, "adjust r0", "Not enough free bitmap slots", []string{option, changed, `minor 30; disk none;`, "minor 30; disk /dev/x;"}},
	{alpha, "adjust r0", "taken back", []string{option, changed, `minor 11;`, `minor 11; disk { resync-after r0/1; }`}},
	{alpha, "up r0", "urbdadm adjust r0", []string{`hosts alpha beta gamma`, `hosts alpha gamma`}},
	{gamma, "adjust r0", "without a good copy", []string{`hosts alpha beta gamma`, `hosts alpha beta`}},
	{gamma, "adjust r0", "it is Primary", []string{`node-id 2`, `node-id 7`}},
	{alpha, "adjust-with-progress r0", "transport", []string{option, changed + " transport rdma;"}},
}

// refusalsBesideResync are for the same cluster, while alpha has the only good copy of the second volume.
var refusalsBesideResync = []refusal{
	{alpha, "down r0", "gamma is Primary without good data of its own", nil},
	{alpha, "adjust r0", "volume 1 without a good copy", []string{`disk ${alpha.disk1}; meta-disk internal;`, "disk none;"}},
	{alpha, "adjust r0", "volume 1 without a good copy", []string{`node-id 0`, `node-id 7`}},
	{alpha, "adjust r0", "Remove the volume from another node first", []string{`volume 1 \{[^}]*\}`, ""}},
	{alpha, "detach r0", "needs the disk of this node", nil},
}

// refusalsWhileDown must not change a byte of the lower disks.
var refusalsWhileDown = []refusal{
	{alpha, "create-md r0", "exit code", nil}, // Nobody answers the question.
	{alpha, "create-md --force --max-peers=99 r0", "exit code", nil},
	{alpha, "wipe-md r0", "exit code", nil},
	{alpha, "add-slots --force --max-peers=99 r0", "exit code", nil},
	{alpha, "-- 1110:nonsense --force set-gi r0/0", "exit code", nil},
	{alpha, "urbdmeta --force 10 v09 ${alpha.disk0} internal write-dev-uuid nonsense", "nonsense", nil},
	{alpha, "urbdmeta --force 10 v09 ${alpha.disk0} internal restore-md /etc/urbd.conf", "Parse error", nil},
	{alpha, "urbdmeta --force 10 v09 ${alpha.disk0} internal set-node-id 99", "99", nil},
}

// Each verb that changes something is refused once, in a cluster of two disks and a client that is Primary.
func TestRefusalsChangeNothing(t *testing.T) {
	c := native.New(t, native.Options{Nodes: []string{"alpha", "beta", "gamma"}, Diskless: []string{"gamma"}, Volumes: 2, Spare: 1, DiskMB: diskMB, Disk: fastResync})
	a, b, client := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	adm(client, "primary r0")
	for _, n := range c.Nodes[:2] {
		n.Await("the Primary", func(s *native.Status) bool { return s.Peers["gamma"].Role == "Primary" })
	}
	user, err := native.Dial(client.Socket(native.Minor(gamma, 0)))
	if err != nil {
		t.Fatal(err)
	}
	defer user.Close()
	try := func(r refusal) {
		t.Helper()
		defer edit(t, c.Nodes[r.on], r.edits...)()
		refused(t, c.Nodes[r.on], r.line, r.want)
	}
	for _, r := range refusals {
		try(r)
		c.InSync()
	}

	// alpha is the only source of a resync of the second volume, and the Primary depends on it.
	adm(b, "pause-sync r0")
	adm(b, "invalidate r0/1")
	for _, n := range []*native.Node{a, client} {
		n.Await("beta's resync", func(s *native.Status) bool { return s.Peers["beta"].Volumes["1"].Disk == "Inconsistent" })
	}
	// A resync that waits for its turn is shown as PausedSyncS too, before WFBitMapS. Only one that has begun is logged.
	a.Daemon().AwaitLog("to=PausedSyncS")
	for _, r := range refusalsBesideResync {
		try(r)
	}
	adm(b, "resume-sync r0")
	c.InSync()

	adm(a, "down r0")
	adm(a, "apply-al r0")
	checksums := func() string { return a.Run("cksum", a.Disk(0).Path, a.Disk(1).Path) }
	before := checksums()
	for _, r := range refusalsWhileDown {
		try(r)
		if checksums() != before {
			t.Fatalf("%s was refused, and has written to a disk", r.line)
		}
	}
}

// With one node away, adjust takes no step that would stop the Primary.
func TestAdjustKeepsQuorum(t *testing.T) {
	c := native.New(t, native.Options{Nodes: []string{"alpha", "beta", "gamma"}, DiskMB: diskMB, More: "options { quorum majority; }"})
	a, b, dead := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	adm(a, "primary r0")
	dead.Kill()
	misses(a, dead)
	misses(b, dead)
	b.Await("the Primary", func(s *native.Status) bool { return s.Peers["alpha"].Role == "Primary" && s.UpToDate() })
	sees(a, b, "UpToDate")
	for _, row := range []struct {
		on    *native.Node
		edits []string
	}{
		{a, []string{`quorum majority`, `quorum all`}},
		{a, []string{`quorum majority;`, `quorum majority; quorum-minimum-redundancy 3;`}},
		{a, []string{`hosts alpha beta gamma`, `hosts alpha gamma`}},
		{a, []string{`${beta.addr}:7789`, `${beta.addr}:7790`}},
		{b, []string{`${beta.addr}:7789`, `${beta.addr}:7790`}},
	} {
		restore := edit(t, row.on, row.edits...)
		refused(t, row.on, "adjust r0", "would lose quorum")
		restore()
	}
}

// A disk that joins raises the minimum redundancy before it has data. So it cannot take the place of a good disk
// in the same step if that disk is needed.
func TestAdjustKeepsTheMinimumRedundancy(t *testing.T) {
	c := native.New(t, native.Options{Nodes: []string{"alpha", "beta", "gamma"}, DiskMB: diskMB,
		More: "options { quorum majority; quorum-minimum-redundancy majority; }"})
	a := c.Nodes[0]
	adm(a, "primary r0")
	edit(t, a, `hosts alpha beta gamma`, `hosts alpha beta`)
	adm(a, "adjust r0")
	edit(t, a, `hosts alpha beta`, `hosts alpha gamma`)
	refused(t, a, "adjust r0", "Add the new node first")
}

// The Primary shows a disk that only a third node reaches as Outdated. Its vote is missed all the same.
func TestAdjustCountsADiskThatIsOutdatedFarAway(t *testing.T) {
	c := native.New(t, native.Options{Nodes: []string{"alpha", "beta", "gamma"}, DiskMB: diskMB, More: "options { quorum majority; }"})
	a, far := c.Nodes[0], c.Nodes[2]
	adm(a, "primary r0")
	adm(far, "disconnect --force r0:alpha")
	a.Await("gamma's disk", func(s *native.Status) bool {
		return s.Peers["gamma"].State != "Connected" && s.Peers["gamma"].Volumes["0"].Disk == "Outdated"
	})
	edit(t, a, `${beta.addr}:7789`, `${beta.addr}:7790`)
	refused(t, a, "adjust r0", "would lose quorum")
}

// A node cannot tell whether the Primary reaches a third node that it does not reach itself. So its adjust goes
// by the Primary's word: it is refused while the third node is dead, and goes on if that node is merely
// adjusted already.
func TestAdjustAsksThePrimary(t *testing.T) {
	c := native.New(t, native.Options{Nodes: []string{"alpha", "beta", "gamma"}, DiskMB: diskMB, Disk: fastResync, More: "options { quorum majority; }"})
	a, b, third := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	says := func(word string) {
		lab.Eventually(t, timeout, "the Primary's word", func() error {
			if status := b.Shell("urbdsetup status --json"); !strings.Contains(status, `"quorum-without-this-node": "`+word) {
				return errors.New(status)
			}
			return nil
		})
	}
	adm(a, "primary r0")
	third.Kill()
	misses(b, third)
	says("lost")
	restore := edit(t, b, `node-id 1`, `node-id 7`)
	refused(t, b, "adjust r0", "would lose quorum")
	restore()

	third.Boot()
	c.InSync()
	for _, n := range []*native.Node{third, b, a} {
		edit(t, n, `node-id 1`, `node-id 7`)
		if n == b {
			misses(b, third)
			says("kept")
		}
		adm(n, "adjust r0")
	}
	c.InSync()
}

// One of four disks is dead, and two Secondaries do not reach each other. Neither of them has quorum, but the
// Primary has it and needs both.
func TestPrimaryNeedsANodeWithoutQuorum(t *testing.T) {
	c := native.New(t, native.Options{Nodes: []string{"alpha", "beta", "gamma", "delta"}, DiskMB: diskMB,
		More: "options { quorum majority; quorum-minimum-redundancy majority; }"})
	a, b, dead := c.Nodes[0], c.Nodes[1], c.Nodes[3]
	adm(a, "primary r0")
	dead.Kill()
	misses(b, dead)
	adm(c.Nodes[2], "disconnect r0:beta")
	lab.Eventually(t, timeout, "the Primary's word to a node without quorum", func() error {
		status := b.Shell("urbdsetup status --json")
		if !strings.Contains(status, `"quorum-without-this-node": "lost"`) || !strings.Contains(status, `"quorum": false`) {
			return errors.New(status)
		}
		return nil
	})
	b.Await("its disk", (*native.Status).UpToDate)
	if said := b.Shell("! urbdadm may-stop"); !strings.Contains(said, "alpha would lose quorum") {
		t.Errorf("may-stop says: %s", said)
	}
	edit(t, b, `disk ${beta.disk0}; meta-disk internal;`, `disk none;`)
	refused(t, b, "adjust r0", "would lose quorum")
}

// The Primary is a client, and the other disks have been adjusted already. So the node whose id changes sees no
// good copy but its own, although the Primary has two more.
func TestAdjustBesideAClientThatReachesMore(t *testing.T) {
	c := native.New(t, native.Options{Nodes: []string{"alpha", "beta", "gamma", "delta"}, Diskless: []string{"delta"}, DiskMB: diskMB, Disk: fastResync,
		More: "options { quorum majority; }"})
	b, client := c.Nodes[1], c.Nodes[3]
	adm(client, "primary r0")
	for _, n := range []*native.Node{c.Nodes[0], c.Nodes[2]} {
		edit(t, n, `node-id 1`, `node-id 7`)
		adm(n, "adjust r0")
		misses(b, n)
	}
	for _, n := range []*native.Node{b, client} {
		edit(t, n, `node-id 1`, `node-id 7`)
		adm(n, "adjust r0")
	}
	c.InSync()
}

// The first commands of a new user, in the wrong order, and interrupted after each step.
func TestUpCanBeRepeated(t *testing.T) {
	c := native.New(t, native.Options{DiskMB: diskMB, Down: true})
	a := c.Nodes[0]
	adm(a, "wipe-md --force r0")
	refused(t, a, "up r0", "urbdadm create-md r0/0")
	adm(a, "create-md --force r0")
	restore := edit(t, a, `minor 10;`, `minor 10; disk { resync-after r0/0; }`) // Only the attach finds the circle.
	refused(t, a, "up r0", "taken back")
	restore()

	steps := strings.Split(strings.TrimSpace(adm(a, "--dry-run up r0")), "\n")
	adm(a, "up r0")
	whole := a.Run("urbdsetup", "show")
	for done := range len(steps) + 1 {
		a.Shell("urbdsetup down r0\n" + strings.Join(steps[:done], "\n"))
		adm(a, "up r0")
		if now := a.Run("urbdsetup", "show"); now != whole {
			t.Fatalf("up after %d steps leads to\n%s\ninstead of\n%s", done, now, whole)
		}
	}
	refused(t, a, "primary r0", "urbdadm primary --force r0")

	a.Shell("urbdadm down r0; mkfs.ext2 -q -F -E nodiscard " + a.Disk(0).Path + " 12M; urbdadm up r0")
	refused(t, a, "resize --size=8M r0", "does not fit")
	adm(a, "resize --yes --size=8M r0")
	if o, err := a.Exec(timeout, "", "urbdadm", "resize", "--size=1G", r0); err != nil || !strings.Contains(o.Stderr, "that were asked for") {
		t.Errorf("a size that the disk does not have: %v\n%s", err, o.Stderr)
	}
}

// Meta data of a later version are refused by urbdadm and by the daemon, until the flag is cleared on request.
func TestUnknownFlagIsRefused(t *testing.T) {
	c := native.New(t, native.Options{Nodes: []string{"alpha"}, DiskMB: diskMB, Down: true})
	a := c.Nodes[0]
	a.Shell(c.Expand(setUnknownFlag(0)))
	const want = "field features is 0x10"
	before := a.Run("cksum", a.Disk(0).Path)
	refused(t, a, "up r0", want)
	adm(a, "adjust --skip-disk r0")
	refused(t, a, "urbdsetup attach 10 ${alpha.disk0} ${alpha.disk0} internal", want)
	if a.Run("cksum", a.Disk(0).Path) != before {
		t.Error("a refused attach has written to the disk")
	}
	adm(a, "clear-unknown-flags --force r0")
	adm(a, "attach r0")
}
