package e2e

import (
	"bytes"
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

const compared = 15 * mib // of disks of 16 MiB

// sides is what each volume holds on the node that gives way and on the one that is kept.
type sides struct{ discarded, kept [][]byte }

func standAlone(peer string) func(*native.Status) bool {
	return func(s *native.Status) bool { return s.Peers[peer].State == "StandAlone" }
}

// writeApart has the first node write 128 KiB to each volume and the second one 256 KiB, of
// which 64 KiB overlap. Further nodes stay with the second. Both nodes remain Primary.
func writeApart(t *testing.T, c *native.Cluster, volumes int) (s sides) {
	t.Helper()
	alpha, beta := c.Nodes[0], c.Nodes[1]
	change := func(node int, content [][]byte, seed byte, at, size int) {
		for v := range volumes {
			copy(content[v][at:], noise(seed+byte(v), size))
			write(t, c.Nodes[node], native.Minor(node, v), int64(at), content[v][at:at+size])
		}
	}
	for range volumes {
		s.discarded = append(s.discarded, make([]byte, compared))
	}
	alpha.Run("urbdadm", "primary", "r0")
	change(0, s.discarded, 10, 0, mib)
	alpha.Run("urbdadm", "secondary", "r0")
	c.InSync()
	for _, content := range s.discarded {
		s.kept = append(s.kept, bytes.Clone(content))
	}
	alpha.Run("urbdadm", "disconnect", "r0")
	alpha.Run("urbdadm", "primary", "--force", "r0")
	beta.Await("the loss of alpha", func(s *native.Status) bool { return s.Peers["alpha"].State != "Connected" })
	beta.Run("urbdadm", "primary", "--force", "r0")
	change(0, s.discarded, 20, 64<<10, 128<<10)
	change(1, s.kept, 30, 128<<10, 256<<10)
	expectText(t, alpha.Fails("urbdadm", "split-brain", "r0", "--keep", "beta").Stderr, "no split brain with beta is known")
	return s
}

// splitApart is writeApart, after which the nodes meet and find the split brain.
func splitApart(t *testing.T, c *native.Cluster, volumes int) sides {
	t.Helper()
	alpha, beta := c.Nodes[0], c.Nodes[1]
	s := writeApart(t, c, volumes)
	alpha.Run("urbdadm", "secondary", "r0")
	beta.Run("urbdadm", "disconnect", "r0:alpha")
	beta.Run("urbdadm", "connect", "r0:alpha")
	alpha.Run("urbdadm", "connect", "r0:beta")
	lab.Eventually(t, time.Minute, "the split brain", func() error {
		if report := alpha.Run("urbdadm", "split-brain", "r0"); !strings.Contains(report, "r0: split brain.") {
			_, _ = beta.Try("urbdadm", "connect", "r0:alpha") // beta may have found it first, and hung up.
			return fmt.Errorf("%s", report)
		}
		return nil
	})
	alpha.Await("the end of the connection", standAlone("beta"))
	alpha.Run("urbdadm", "primary", "--force", "r0")
	return s
}

var savedFile = regexp.MustCompile(`split-brain-image (\S+) IMAGE`)

// expectRepaired compares the disks with the kept side, and the images with the discarded one.
func expectRepaired(t *testing.T, c *native.Cluster, s sides, output string) {
	t.Helper()
	alpha := c.Nodes[0]
	files := savedFile.FindAllStringSubmatch(output, -1)
	if len(files) != len(s.kept) || strings.Contains(output, "only the changes of") {
		t.Fatalf("the repair said:\n%s", output)
	}
	for v, file := range files {
		for _, n := range c.Nodes {
			expectEqual(t, "the disk of "+n.Name, stored(t, n.Disk(v), compared), s.kept[v])
		}
		image := fmt.Sprint("/run/image", v)
		expectText(t, alpha.Run("urbdadm", "split-brain-image", file[1], image), "as alpha had it")
		expectEqual(t, "the image", contentOf(t, alpha, image)[:compared], s.discarded[v])
		expectText(t, alpha.Fails("urbdadm", "split-brain-image", file[1], image).Stderr, "is not overwritten")
	}
}

// ownEtc gives each node a /etc of its own, which has only its configuration.
func ownEtc(c *native.Cluster) {
	c.Each(func(n *native.Node) {
		n.Shell("mkdir /run/etc; cp /etc/urbd.conf /run/etc; mount --bind /run/etc /etc")
	})
}

//urbd:short
func TestSplitBrain_Pair(t *testing.T) {
	adm, _ := exec.LookPath("urbdadm") // Without it there is no cell, and New says so.
	c := native.New(t, native.Options{DiskMB: 16, Volumes: 2,
		More: `handlers { split-brain "` + adm + ` split-brain r0 && touch /run/handled"; }`})
	ownEtc(c)
	startSSH(t, c)
	alpha, beta := c.Nodes[0], c.Nodes[1]
	expectText(t, alpha.Run("urbdadm", "split-brain", "r0"), "no split brain is known")
	s := splitApart(t, c, 2)
	lab.Eventually(t, time.Minute, "the handler", func() error { _, err := alpha.Try("test", "-e", "/run/handled"); return err })
	expectText(t, alpha.Run("urbdadm", "split-brain", "r0"), "Apart since 2", "alpha wrote 256 KiB and is Primary",
		"run on alpha: urbdadm split-brain r0 --keep beta")

	keep := []string{"urbdadm", "split-brain", "r0", "--keep", "beta"}
	expectText(t, beta.Fails(keep...).Stderr, "beta is this node")
	alpha.Shell("mkdir /run/small; mount -t tmpfs -o size=400k small /run/small")
	expectText(t, alpha.Fails(slices.Concat(keep, []string{"--save-to", "/run/small"})...).Stderr, "/run/small has room for", "Nothing was changed")
	user, err := native.Dial(alpha.Socket(native.Minor(0, 1)))
	if err != nil {
		t.Fatal(err)
	}
	expectText(t, alpha.Fails(keep...).Stderr, "is open on this node", "Nothing was changed")
	expectText(t, alpha.Run("urbdadm", "role", "r0"), "Primary")
	user.Close()
	lab.Eventually(t, time.Minute, "the close", func() error { _, err := alpha.Try(slices.Concat(keep, []string{"--dry-run"})...); return err })

	// The kept node has written more since the nodes met. These blocks are saved, too.
	copy(s.kept[1][512<<10:], noise(40, 4096))
	write(t, beta, native.Minor(1, 1), 512<<10, noise(40, 4096))
	output := alpha.RunFor(3*time.Minute, keep...)
	c.InSync()
	expectRepaired(t, c, s, output)

	// A later write to a saved block does no harm. One to another block would show in the image.
	build := []string{"urbdadm", "split-brain-image", savedFile.FindStringSubmatch(output)[1], "/run/later"}
	write(t, beta, native.Minor(1, 0), 128<<10, noise(41, 4096))
	alpha.Run(build...)
	alpha.Run("rm", "/run/later")
	write(t, beta, native.Minor(1, 0), 8*mib, noise(42, 4096))
	expectText(t, alpha.Fails(build...).Stderr, "a mix of both sides", "--base", "--force")
	alpha.Fails(append(build, "--base", alpha.Disk(0).Path)...)
	alpha.Run(append(build, "--base", "/run/image0")...)
	alpha.Run("rm", "/run/later")
	expectText(t, alpha.Run(append(build, "--force")...), "with one limit")
}

// Two Primaries refuse each other before they compare their data. That is told as a split brain
// all the same, and the one command repairs it.
func TestSplitBrain_BothStillPrimary(t *testing.T) {
	c := native.New(t, native.Options{DiskMB: 16})
	ownEtc(c)
	startSSH(t, c)
	alpha, beta := c.Nodes[0], c.Nodes[1]
	s := writeApart(t, c, 1)
	lab.Eventually(t, time.Minute, "the meeting of two Primaries", func() error {
		for _, command := range []string{"disconnect", "connect"} {
			beta.Run("urbdadm", command, "r0")
			alpha.Run("urbdadm", command, "r0")
		}
		lab.Eventually(t, time.Minute, "a node that refuses the other", func() error {
			if states := alpha.Run("urbdadm", "cstate", "r0") + beta.Run("urbdadm", "cstate", "r0"); !strings.Contains(states, "StandAlone") {
				return fmt.Errorf("%s", states)
			}
			return nil
		})
		// beta may have hung up before alpha has heard of its role. They then meet again.
		if report := alpha.Run("urbdadm", "split-brain", "r0"); !strings.Contains(report, "probably a split brain") {
			return fmt.Errorf("%s", report)
		}
		return nil
	})
	alpha.Await("the end of the connection", standAlone("beta"))
	expectText(t, alpha.Run("urbdadm", "split-brain", "r0"), "Apart since 2", "alpha wrote 128 KiB", "run on alpha: urbdadm split-brain r0 --keep beta")
	expectText(t, alpha.Fails("urbdadm", "health").Stdout, "CRITICAL", "were both Primary")
	output := alpha.RunFor(3*time.Minute, "urbdadm", "split-brain", "r0", "--keep", "beta")
	c.InSync()
	expectRepaired(t, c, s, output)
}

// Without ssh the repair waits for the operator. It is interrupted there, and repeated.
func TestSplitBrain_ThreeDisksWithoutSSH(t *testing.T) {
	c := native.New(t, native.Options{DiskMB: 16, Nodes: []string{"alpha", "beta", "gamma"}})
	alpha, beta, gamma := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	s := splitApart(t, c, 1)
	beta.Run("urbdadm", "disconnect", "r0:alpha")
	put(t, alpha, "/run/bin/ssh", "#!/bin/sh\necho no way in >&2; exit 255\n", 0o755)
	start := func(name string) *lab.Proc {
		repair := alpha.Start(name, "sh", "-c", "PATH=/run/bin:$PATH exec urbdadm split-brain r0 --keep beta")
		lab.Eventually(t, time.Minute, "the request to connect", func() error {
			if log := repair.Log(); !strings.Contains(log, "Run on beta: urbdadm connect r0") {
				return fmt.Errorf("%s", log)
			}
			return nil
		})
		return repair
	}
	first := start("first")
	first.Signal(syscall.SIGTERM)
	if first.Wait(time.Minute) == 0 {
		t.Fatal("an interrupted repair has reported success")
	}
	expectText(t, alpha.Run("urbdadm", "cstate", "r0:beta"), "StandAlone")
	expectEqual(t, "the disk of alpha", stored(t, alpha.Disk(0), compared), s.discarded[0])

	second := start("second")
	beta.Run("urbdadm", "connect", "r0:alpha")
	second.Done(3 * time.Minute)
	gamma.Run("urbdadm", "adjust", "r0")
	c.InSync()
	expectRepaired(t, c, s, second.Log())
}

// The kept node rewrites a block that only it has changed, all through the repair. The image
// has the old content nevertheless, at both levels of the protocol.
func TestSplitBrain_KeptNodeWrites(t *testing.T) {
	for _, level := range []string{"124", "101"} {
		t.Run(level, func(t *testing.T) {
			t.Setenv("URBD_PAIR_LEVEL", level)
			c := native.New(t, native.Options{DiskMB: 16})
			ownEtc(c)
			startSSH(t, c)
			s := splitApart(t, c, 1)
			expectText(t, c.Nodes[0].Run("urbdadm", "split-brain", "r0"), "alpha wrote 128 KiB", "beta wrote 256 KiB and was Primary")
			user, err := native.Dial(c.Nodes[1].Socket(native.Minor(1, 0)))
			if err != nil {
				t.Fatal(err)
			}
			defer user.Close()
			const hot = 300 << 10
			repair := c.Nodes[0].Start("repair", "urbdadm", "split-brain", "r0", "--keep", "beta")
			end := time.Now().Add(lab.Scale(3 * time.Minute))
			for seed := byte(0); repair.Running() && time.Now().Before(end); seed++ {
				copy(s.kept[0][hot:], noise(seed, 4096))
				if err := user.Do(native.Write, 0, hot, s.kept[0][hot:hot+4096]); err != nil {
					t.Fatal(err)
				}
				time.Sleep(2 * time.Millisecond) // This is the pace of the load.
			}
			repair.Done(time.Second)
			if err := user.Do(native.Flush, 0, 0, nil); err != nil {
				t.Fatal(err)
			}
			c.InSync()
			expectRepaired(t, c, s, repair.Log())
		})
	}
}

// Each node keeps one of two volumes, by the steps in docs/split-brain.md.
func TestSplitBrain_EachNodeKeepsOneVolume(t *testing.T) {
	c := native.New(t, native.Options{DiskMB: 16, Volumes: 2})
	alpha, beta := c.Nodes[0], c.Nodes[1]
	s := splitApart(t, c, 2)
	c.Each(func(n *native.Node) {
		n.Run("urbdadm", "secondary", "r0")
		n.Run("urbdadm", "disconnect", "r0")
	})
	alpha.Run("urbdadm", "invalidate", "r0/1")
	beta.Run("urbdadm", "invalidate", "r0/0")
	c.Each(func(n *native.Node) { n.Run("urbdadm", "connect", "r0") })
	c.InSync()
	for _, n := range c.Nodes {
		expectEqual(t, "volume 0 of "+n.Name, stored(t, n.Disk(0), compared), s.discarded[0])
		expectEqual(t, "volume 1 of "+n.Name, stored(t, n.Disk(1), compared), s.kept[1])
	}
}
