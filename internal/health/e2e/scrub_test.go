package e2e

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/internal/health"
	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

// corrupt changes so many blocks of a node's disk, of which no two are neighbours.
func corrupt(n *native.Node, blocks int) {
	n.Shell(fmt.Sprintf(`disk=$(urbdadm sh-ll-dev r0); dd if=$disk of=/run/blocks bs=1M count=1 iflag=direct
		for i in $(seq %d); do printf bad | dd of=/run/blocks bs=8k seek=$i conv=notrunc; done
		dd if=/run/blocks of=$disk bs=1M oflag=direct,sync`, blocks))
}

// hasOnly checks that the first MiB of each node's disk is as write has left it.
func hasOnly(t *testing.T, c *native.Cluster, letter string) {
	t.Helper()
	for _, n := range c.WithDisk() {
		if rest := n.Shell("dd if=$(urbdadm sh-ll-dev r0) bs=1M count=1 iflag=direct status=none | tr -d " + letter); rest != "" {
			t.Fatalf("the disk of %s has %.20q", n.Name, rest)
		}
	}
}

// typeAdvice runs the command at the end of a finding's advice, which needs a decision.
func typeAdvice(t *testing.T, n *native.Node, f health.Finding, replacements ...string) {
	t.Helper()
	_, command, ok := strings.Cut(f.Next, " on "+n.Name+": ")
	if !ok || len(f.Commands) > 0 {
		t.Fatalf("the advice leaves no decision on %s: %+v", n.Name, f)
	}
	n.Shell(strings.NewReplacer(replacements...).Replace(command))
}

// The Primary's disk has corrupt blocks. Whichever node is asked, the advice keeps the data of the two good disks.
func TestCorruptPrimaryIsOutvoted(t *testing.T) {
	c := native.New(t, native.Options{Nodes: threeNodes, DiskMB: 4, Net: "verify-alg sha256;", More: majority, LastingVotes: true})
	a := c.Nodes[0]
	write(t, a, 0, 1)
	for _, asked := range c.Nodes[:2] {
		corrupt(a, 100)
		answers(t, a, "verify --wait r0", 1)
		obey(c, onlyFinding(t, asked, health.BlocksDiffer, "A comparison has found", "urbdadm scrub --repair r0"))
		allAreHealthy(t, c)
		hasOnly(t, c, "a")
	}
	says(t, a, "health r0", 0, "The last complete scrub ended at", "it has repaired: 100.")

	a.Run("urbdadm", "secondary", r0)
	corrupt(a, 2)
	answers(t, a, "scrub r0", 1)
	obey(c, onlyFinding(t, c.Nodes[2], health.BlocksDiffer, "alpha is outvoted", "needs one Primary"))
	allAreHealthy(t, c)
	hasOnly(t, c, "a")
}

func TestAdviceOnBadSectors(t *testing.T) {
	c := native.New(t, native.Options{Nodes: threeNodes, Diskless: []string{"gamma"}, DiskMB: 4, Faults: true, More: majority, LastingVotes: true})
	a, b, g := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	spoil := func(n *native.Node, offset int64) {
		if err := n.Disk(0).Fault().Spoil(offset); err != nil {
			t.Fatal(err)
		}
	}
	write(t, a, 0, 1)
	a.Run("urbdadm", "secondary", r0)
	spoil(a, 8192)
	answers(t, a, "scrub r0", 1)
	obey(c, onlyFinding(t, a, health.BadSector, "at offset 8192", "waits for a Primary"))
	obey(c, onlyFinding(t, g, health.BadSector, "at offset 8192 on alpha"))
	onlyFinding(t, a, health.DiskErrors, "has had bad sectors")
	says(t, g, "health", 0)
	hasOnly(t, c, "a")

	// No disk can read this block.
	spoil(a, 20480)
	spoil(b, 20480)
	answers(t, a, "scrub r0", 1)
	onlyFinding(t, b, health.BadSector, "--give-up 20480 r0/0")
	typeAdvice(t, g, onlyFinding(t, g, health.BadSector, "on alpha and beta"))
	says(t, g, "health", 0)
	onlyFinding(t, b, health.DiskErrors)

	// The other disk is replaced, and its resync meets a bad sector.
	spoil(a, 700_000)
	b.Shell("urbdadm detach r0; urbdadm create-md --force r0; urbdadm attach r0")
	f := onlyFinding(t, a, health.BadSector, "The resync to beta cannot end", "--give-up 696320 r0/0")
	onlyFinding(t, b, health.ResyncStalled, "Run on alpha: urbdadm health r0")
	typeAdvice(t, a, f)
	c.InSync()
	lab.SameData(t, a.Disk(0), b.Disk(0), 1<<20)
	onlyFinding(t, a, health.DiskErrors)
}

// A scrub becomes overdue. The timers of both nodes then fire at once, find a difference, and overwrite nothing.
func TestOverdueScrubAndTheTimer(t *testing.T) {
	c := native.New(t, native.Options{DiskMB: 4})
	a, b := c.Nodes[0], c.Nodes[1]
	says(t, a, "health r0", 0, "No scrub of r0 has been complete yet")
	write(t, a, 0, 1)
	answers(t, a, "scrub r0", 0)
	ageScrubs := func() {
		c.Each(func(n *native.Node) { says(t, n, "health r0", 0, "The last complete scrub") })
		c.Each(func(n *native.Node) {
			const record = "/var/lib/urbd/scrub/r0/record.json"
			n.Run("urbdadm", "down", r0)
			n.Run("sed", "-Ei", fmt.Sprintf(`s/"checksum":"[0-9a-f]+",//; s/"(since|begun|ended)": ?[0-9]+/"\1":%d/g`, time.Now().AddDate(0, 0, -46).Unix()), record)
		})
		c.Each(func(n *native.Node) { n.Shell("urbdadm up r0; urbdadm wait-sync r0") })
	}
	ageScrubs()
	obey(c, onlyFinding(t, b, health.ScrubOverdue, "The last complete scrub of r0 ended at"))
	allAreHealthy(t, c)

	ageScrubs()
	a.Run("urbdadm", "primary", r0)
	corrupt(a, 1)
	unit, err := os.ReadFile("../../../scripts/dist/urbd-scrub.service")
	if err != nil {
		t.Fatal(err)
	}
	timer := string(regexp.MustCompile(`(?m)^ExecStart=/usr/sbin/(.*)`).FindSubmatch(unit)[1])
	c.Each(func(n *native.Node) { n.Shell("SCRUB_OPTIONS=; " + timer + " || test $? = 1") })
	f := onlyFinding(t, a, health.BlocksDiffer, "Two disks cannot outvote each other")
	if text := b.Shell("SCRUB_OPTIONS=--repair; " + timer); !strings.Contains(text, "No scrub is due") {
		t.Errorf("the next night: %s", text)
	}
	typeAdvice(t, a, f, "NODE", "beta")
	allAreHealthy(t, c)
	hasOnly(t, c, "a")
}
