package cluster

import (
	"bytes"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

// In the tests of this file an administrator makes a mistake that gives up no data, or a link is cut. No node may
// serve old data afterwards.

const (
	confFile = "/etc/urbd.conf"
	// quickRefusal keeps an open that is refused from waiting for two seconds first.
	quickRefusal = "options { quorum majority; on-no-quorum io-error; auto-promote-timeout 1; }"
)

// Alpha has the only current disk. The configuration stops naming that disk, while an old one is in reach.
func TestOldData_HiddenDisk(t *testing.T) {
	diskNone := func(text string) string {
		return regexp.MustCompile(`(minor 10;) disk \S+ meta-disk internal;`).ReplaceAllString(text, "$1 disk none;")
	}
	withoutAlpha := func(text string) string {
		return regexp.MustCompile(`on alpha \{.*\n.*\n\}\n|alpha `).ReplaceAllString(text, "")
	}
	for _, story := range []struct {
		name          string
		diskless      []string
		leave, back   string // These commands take the other disks away, and bring them back.
		mistake       func(string) string
		firstAdjusted int // The nodes from this one on get the wrong configuration.
	}{
		{"tie-breaker/disk none", hosts[2:3], "down", "up", diskNone, 0},
		{"tie-breaker/node removed", hosts[2:3], "down", "up", withoutAlpha, 1},
		{"three disks/disk none", nil, "detach", "attach", diskNone, 0},
		{"three disks/node removed", nil, "detach", "attach", withoutAlpha, 1},
	} {
		t.Run(story.name, func(t *testing.T) {
			c := native.New(t, native.Options{Nodes: hosts[:3], Diskless: story.diskless, DiskMB: diskMB, More: quickRefusal})
			a, b, oldDisks := c.Nodes[0], c.Nodes[1], c.WithDisk()[1:]
			checkSameRecord := watchRecord(t, c)
			a.Run("urbdadm", "primary", r0)
			for _, n := range oldDisks {
				n.Run("urbdadm", story.leave, r0)
			}
			if err := onFirstBlock(c, 0, native.Write, filledBlock(0x22)); err != nil {
				t.Fatal(err)
			}
			a.Run("urbdadm", "down", r0)
			for _, n := range oldDisks {
				n.Run("urbdadm", story.back, r0)
			}
			b.Await("gamma", func(s *native.Status) bool { return !apart(c.Nodes[2])(s) && s.Disks["0"] == "Outdated" })

			right, err := os.ReadFile(a.Root(confFile))
			if err != nil {
				t.Fatal(err)
			}
			for _, n := range c.Nodes[story.firstAdjusted:] {
				n.WriteFile(confFile, story.mistake(string(right)))
				n.Run("urbdadm", "adjust", r0)
			}
			b.Await("all configured peers", (*native.Status).Met)
			lab.Stays(t, 500*time.Millisecond, "beta's Outdated disk", func() error {
				if s := b.Status(); s.Disks["0"] != "Outdated" {
					return fmt.Errorf("beta is %v", s)
				}
				return nil
			})
			for i, n := range c.Nodes[1:] {
				if onFirstBlock(c, i+1, native.Read, make([]byte, 4096)) == nil {
					t.Fatalf("%s is read without a current disk: %v", n.Name, n.Status())
				}
				if text := n.Fails("urbdadm", "primary", r0).Stderr; !strings.Contains(text, "--force") {
					t.Errorf("the refusal on %s does not name the command that would go on: %s", n.Name, text)
				}
			}

			for _, n := range c.Nodes {
				n.WriteFile(confFile, string(right))
				n.Run("urbdadm", "adjust", r0)
			}
			bothDisksHold(t, c, 0x22)
			checkSameRecord()
		})
	}
}

// A program opens the volume on the third node of a live migration. That must not end the record.
func TestOldData_OpenBesideTwoPrimaries(t *testing.T) {
	c := three(t, native.Options{More: quickRefusal, Dual: true})
	checkSameRecord := watchRecord(t, c)
	c.Nodes[1].Run("urbdadm", "primary", r0)
	if onFirstBlock(c, 2, native.Write, filledBlock(0x33)) == nil {
		t.Errorf("an open has promoted a third node")
	}
	checkSameRecord()
}

// Alpha's votes are rolled back to the time when it was the only voter, as by a snapshot of its system disk. Its data
// disk is untouched. It starts cut off from beta, which is Primary by now.
func TestOldData_VoteIsOlderThanItsDisk(t *testing.T) {
	t.Run("followed", func(t *testing.T) { playOldVote(t, true) })
	t.Run("only met", func(t *testing.T) { playOldVote(t, false) })
}

// playOldVote has alpha follow beta into a later generation, or only meet it again, before its vote is rolled back.
func playOldVote(t *testing.T, followsBeta bool) {
	c, a, b, tieBreaker := withTieBreaker(t, native.Options{More: quickRefusal})
	checkSameRecord := watchRecord(t, c)
	a.Run("urbdadm", "primary", r0)
	b.Run("urbdadm", "down", r0)
	if err := onFirstBlock(c, 0, native.Write, filledBlock(0x11)); err != nil {
		t.Fatal(err)
	}
	a.Run("cp", "-a", native.VotesDir, "/var/lib/urbd/snapshot")
	b.Run("urbdadm", "up", r0)
	c.InSync()
	a.Run("urbdadm", "secondary", r0)
	if followsBeta {
		if err := promoteAndWrite(c, 1, 0x22); err != nil { // This gives both disks a later generation.
			t.Fatal(err)
		}
	}

	a.Kill()
	b.Await("the loss of alpha", apart(a))
	setLinks(t, a, netlink.RouteAdd, b, tieBreaker)
	a.Shell("cp -a /var/lib/urbd/snapshot/. " + native.VotesDir)
	reboot(t, a)
	if err := promoteAndWrite(c, 1, 0x33); err != nil {
		t.Fatal(err)
	}
	lab.Stays(t, 1500*time.Millisecond, "alpha is not promoted", func() error { // Any node waits for a second after its start.
		if _, err := a.Try("urbdadm", "primary", r0); err == nil {
			return fmt.Errorf("alpha is %v, and beta is %v", a.Status(), b.Status())
		}
		return nil
	})
	if block := make([]byte, 4096); onFirstBlock(c, 0, native.Read, block) == nil {
		t.Fatalf("alpha is cut off, and reads %#x", block[0])
	}

	setLinks(t, a, netlink.RouteDel, b, tieBreaker)
	bothDisksHold(t, c, 0x33)
	b.Run("urbdadm", "secondary", r0)
	if err := promoteAndWrite(c, 0, 0x44); err != nil {
		t.Fatalf("alpha has heard the record again, and does not write: %v", err)
	}
	checkSameRecord()
}

// setLinks cuts or restores the links between a node and some others, in both directions.
func setLinks(t *testing.T, n *native.Node, change func(*netlink.Route) error, others ...*native.Node) {
	t.Helper()
	for _, other := range others {
		link(t, n, other, change)
		link(t, other, n, change)
	}
}

// Gamma is cut off and has not noticed that. Alpha is promoted and writes. A reader on gamma gets an error, or waits.
func TestOldData_ReaderOnCutOffSecondary(t *testing.T) {
	for name, opensFirst := range map[string]bool{"opened before the cut": true, "opened after the write": false} {
		t.Run(name, func(t *testing.T) {
			c := three(t, native.Options{More: majority, PingInt: 120})
			a, b, cutOff := c.Nodes[0], c.Nodes[1], c.Nodes[2]
			promiseIs(t, c, "urbd")
			if err := onFirstBlock(c, 0, native.Write, filledBlock(0x11)); err != nil {
				t.Fatal(err)
			}
			a.Run("urbdadm", "secondary", r0)

			var volume *native.Client
			block := make([]byte, 4096)
			read := func() (err error) {
				if volume == nil {
					if volume, err = native.DialExport(cutOff.Socket(native.Minor(2, 0)), "read-only"); err != nil {
						return err
					}
				}
				return volume.Do(native.Read, 0, 0, block)
			}
			lab.Eventually(t, time.Minute, "a read on a connected Secondary", read)
			if !bytes.Equal(block, filledBlock(0x11)) {
				t.Fatalf("gamma is connected, and reads %#x", block[0])
			}
			if !opensFirst {
				volume.Close()
				volume = nil
			}

			setLinks(t, cutOff, netlink.RouteAdd, a, b)
			for _, n := range []*native.Node{a, b} {
				n.Run("urbdadm", "disconnect", "--force", r0+":"+cutOff.Name)
			}
			lab.Eventually(t, time.Minute, "a write without gamma", func() error { return promoteAndWrite(c, 0, 0x22) })
			answer := make(chan error, 1)
			go func() { answer <- read() }()
			var err error
			select {
			case err = <-answer:
			case <-time.After(time.Second): // The read waits. It has to end when gamma notices its loss.
				cutOff.Run("urbdadm", "disconnect", "--force", r0)
				setLinks(t, cutOff, netlink.RouteDel, a, b)
				everywhere(c, "adjust", r0)
				select {
				case err = <-answer:
				case <-time.After(lab.Scale(time.Minute)):
					t.Fatalf("the read gets no answer: %v", cutOff.Status())
				}
			}
			if volume != nil {
				volume.Close()
			}
			if err == nil && !bytes.Equal(block, filledBlock(0x22)) {
				t.Fatalf("gamma reads %#x, but 0x22 was written and flushed", block[0])
			}
		})
	}
}
