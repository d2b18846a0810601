package e2e

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/internal/cli/terminal/terminaltest"
	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

func TestNoFalseDifferenceUnderLoad(t *testing.T) {
	for _, protocol := range []string{"A", "C"} {
		t.Run(protocol, func(t *testing.T) {
			c := native.New(t, native.Options{Nodes: threeNodes, DiskMB: 16, Protocol: protocol, NoTimeouts: true})
			c.Nodes[0].Run("urbdadm", "primary", r0)
			load := &native.Load{Span: 2 * mib}
			load.Start(c.Nodes[0], native.Minor(0, 0), 1)
			for _, n := range c.Nodes {
				load.Await(t)
				scrub(t, n, "r0 --repair", 0, "All copies are equal")
				if s := awaitLatest(t, n, "it has ended", isFinished); s.Differing+s.Repaired+s.Rewritten > 0 {
					t.Errorf("the scrub has found something: %+v", s)
				}
			}
			load.End(t)
			scrub(t, c.Nodes[0], r0, 0) // Under protocol A only this waits for the last writes.
			c.Compare(load, c.Nodes[0], native.Minor(0, 0))
		})
	}
}

func TestThreeDisks(t *testing.T) {
	c := native.New(t, native.Options{Nodes: threeNodes, DiskMB: 24, More: majority, Faults: true, NoTimeouts: true})
	alpha, beta, gamma := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	volume := fill(t, c, 12)
	scrub(t, beta, "r0 --status", 2, "No scrub is known")
	const onAlpha, onBeta, onGamma, inHole = 8 * block, 5 * mib, 9 * mib, 20 * mib
	put(t, alpha.Disk(0), corrupt(1), onAlpha, onAlpha+block)
	put(t, beta.Disk(0), corrupt(2), onBeta)
	put(t, gamma.Disk(0), corrupt(3), onGamma, inHole)
	for i, n := range c.Nodes {
		if err := n.Disk(0).Fault().Spoil(int64(i+1)*mib + 512); err != nil {
			t.Fatal(err)
		}
	}

	scrub(t, beta, "r0", 1, "Differences remain in 5 blocks", "mended: 3 blocks", "8 KiB at offset 32768 of volume 0: the majority outvotes alpha",
		"offset 5242880 of volume 0: the majority outvotes beta", "offset 20971520 of volume 0: the majority outvotes gamma", "'urbdadm scrub r0 --repair'")
	diskHas(t, onAlpha, corrupt(1), alpha)
	scrub(t, gamma, "r0 --repair", 0, "All copies are equal", "repaired: 5 blocks", "saved on alpha")
	diskHas(t, 0, pattern(0, 12*mib), c.Nodes...)
	diskHas(t, inHole, make([]byte, block), c.Nodes...)
	scrub(t, alpha, "r0 --list-saved -v", 0, "has saved 5 blocks", "at offset 5242880 of volume 0, from beta")
	if mode := alpha.Shell("stat -c %a /var/lib/urbd/scrub/r0/*.blocks"); strings.TrimSpace(mode) != "600" {
		t.Errorf("the saved blocks have the mode %s", mode)
	}

	// An undo needs the files, and leaves a block alone that has been written since.
	if err := volume.Do(native.Write, native.FUA, onGamma, corrupt(9)); err != nil {
		t.Fatal(err)
	}
	volume.Close()
	alpha.Run("urbdadm", "secondary", r0)
	scrub(t, alpha, "r0 --undo", 2, "needs exactly one Primary")
	beta.Run("urbdadm", "primary", r0)
	scrub(t, beta, "r0 --undo", 2, "alpha has saved blocks that beta lacks")
	beta.Run("urbdadm", "secondary", r0)
	alpha.Run("urbdadm", "primary", r0)
	gamma.Await("the Primary", func(s *native.Status) bool {
		return s.Peers["alpha"].Role == "Primary" && s.Peers["beta"].Role != "Primary"
	})
	scrub(t, gamma, "r0 --undo", 1, "undone: 4 blocks", "left: 1 block")
	diskHas(t, onAlpha, corrupt(1), c.Nodes...)
	diskHas(t, onBeta, corrupt(2), c.Nodes...)
	diskHas(t, onGamma, corrupt(9), c.Nodes...)

	// A block that no disk can read stays until it is given up.
	for _, n := range c.Nodes {
		if err := n.Disk(0).Fault().Spoil(7*mib + 1024); err != nil {
			t.Fatal(err)
		}
	}
	scrub(t, beta, "r0 --repair", 1, "no disk can read it", "'urbdadm scrub r0/0 --give-up 7341056'")
	scrub(t, beta, "r0 --give-up 0", 0, "it was not given up")
	if shown := typeAtShell(t, beta, "urbdadm scrub r0/0 --give-up 7341056", "[yes/No]", "no"); !strings.Contains(shown, "Nothing was changed") {
		t.Fatal(shown)
	}
	scrub(t, beta, "r0/0 --give-up 7341056 --yes", 0, "is given up")
	want := pattern(7*mib, block)
	clear(want[1024:1536])
	diskHas(t, 7*mib, want, c.Nodes...)
	scrub(t, beta, "r0 --status", 0, "All copies are equal")

	gamma.Run("urbdadm", "detach", r0)
	scrub(t, gamma, "r0", 2, "a scrub needs all disks, and the disk of gamma for volume 0 is not UpToDate")
}

func TestTwoDisksAndATieBreaker(t *testing.T) {
	c := native.New(t, native.Options{Nodes: threeNodes, Diskless: threeNodes[2:], DiskMB: 16, Volumes: 2, More: majority, NoTimeouts: true})
	alpha, beta, tieBreaker := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	c.Each(func(n *native.Node) { n.Await("all nodes", (*native.Status).Met) })
	fill(t, c, 10).Close()
	put(t, alpha.Disk(0), corrupt(1), 3*block)
	put(t, alpha.Disk(1), corrupt(1), 6*mib)
	scrub(t, tieBreaker, "r0 --repair", 1, "offset 6291456 of volume 1: the copies differ, and none has a majority", "--keep NODE")
	scrub(t, tieBreaker, "r0 --keep gamma", 2, "gamma has no disk")
	scrub(t, tieBreaker, "r0 --keep nobody", 2, "is no node")

	alpha.Run("urbdadm", "secondary", r0)
	beta.Await("no Primary", func(s *native.Status) bool { return s.Peers["alpha"].Role == "Secondary" })
	scrub(t, beta, "r0 --keep beta", 1, "only reports", "urbdadm primary r0")
	diskHas(t, 3*block, corrupt(1), alpha)

	alpha.Run("urbdadm", "primary", r0)
	scrub(t, tieBreaker, "r0 --keep beta", 0, "repaired: 2 blocks")
	diskHas(t, 0, pattern(0, 10*mib), alpha, beta)
	lab.SameData(t, alpha.Disk(1), beta.Disk(1), 12*mib)
	scrub(t, tieBreaker, "all --if-due", 0, "No scrub is due")

	// A repair asks before it overwrites any of very many blocks.
	put(t, beta.Disk(0), make([]byte, 8*mib), 0)
	scrub(t, beta, "r0 --keep alpha", 2, "more than 2000 blocks differ", "--keep alpha --yes")
	diskHas(t, 0, make([]byte, 8*mib), beta)
	shown := typeAtShell(t, beta, "urbdadm scrub r0 --keep alpha", "[yes/No]", "yes")
	if !strings.Contains(shown, "repaired: 2048 blocks") || !strings.Contains(shown, "r0: [") {
		t.Fatalf("the terminal lacks the result or the progress bar:\n%s", shown)
	}
	diskHas(t, 0, pattern(0, 10*mib), alpha, beta)

	// The record outlasts the resource on all nodes, and ends with its data, also if the tie-breaker stays up.
	last := awaitLatest(t, alpha, "it has ended", isFinished)
	c.Each(func(n *native.Node) { n.Run("urbdadm", "down", r0) })
	for _, n := range []*native.Node{tieBreaker, beta} {
		n.Run("urbdadm", "up", r0)
		awaitLatest(t, n, "the last scrub has ended", func(s *control.Scrub) bool { return s.ID == last.ID && s.Repaired == 2048 })
	}
	tieBreaker.Await("beta", func(s *native.Status) bool { return s.Peers["beta"].State == "Connected" })
	beta.Run("urbdadm", "down", r0)
	for _, n := range c.WithDisk() {
		n.Run("urbdadm", "create-md", "--force", "--no-checksums", r0)
		n.Run("urbdadm", "up", r0)
	}
	c.Each(func(n *native.Node) { n.Await("all nodes", (*native.Status).Met) })
	alpha.Run("urbdadm", "primary", "--force", r0)
	c.InSync()
	for _, n := range c.Nodes {
		scrub(t, n, "r0 --status", 2, "No scrub is known")
	}
}

// The rate makes the scrub slow enough to be interrupted in each way.
func TestGoesOnWhereItWasInterrupted(t *testing.T) {
	c := native.New(t, native.Options{Nodes: threeNodes, DiskMB: 64, More: majority, Disk: "c-max-rate 4M;", NoTimeouts: true})
	alpha, beta, gamma := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	fill(t, c, 60).Close()
	put(t, gamma.Disk(0), corrupt(1), block, 59*mib)
	began := time.Now()
	command := beta.Start("scrub", "urbdadm", "scrub", r0, "--repair")
	s := awaitLatest(t, beta, "the first block differs", func(s *control.Scrub) bool { return s.Differing == 1 })
	if most := uint64((time.Since(began).Seconds()*4 + 2) * mib); s.Done > most {
		t.Errorf("%d bytes are done, and the rate allows %d", s.Done, most)
	}
	scrub(t, gamma, "all --if-due", 0, "A scrub is under way on alpha")
	scrub(t, gamma, "r0 --keep beta", 2, "another scrub is under way")
	command.Signal(syscall.SIGINT)
	if code := command.Wait(timeout); code != 2 {
		t.Fatalf("Ctrl-C has ended the command with %d:\n%s", code, command.Log())
	}
	awaitLatest(t, alpha, "it has stopped", func(s *control.Scrub) bool { return s.State == control.ScrubStopped })

	// A scrub that began anew would find this block, and one that has lost its counts would forget the first.
	put(t, gamma.Disk(0), corrupt(1), 2*block)
	goesOn := func(n *native.Node, runner uint8) {
		t.Helper()
		before := s
		s = awaitLatest(t, n, "it goes on", func(s *control.Scrub) bool {
			return s.State == control.ScrubRunning && s.Takeovers > before.Takeovers && s.Node == runner
		})
		if s.ID != before.ID || s.Done < before.Done || s.Differing != 1 {
			t.Fatalf("%+v has become %+v", before, s)
		}
	}
	command = gamma.Start("scrub", "urbdadm", "scrub", r0, "--repair")
	goesOn(gamma, 0)
	alpha.Upgrade()
	goesOn(gamma, 0)
	command.Kill()

	alpha.Kill()
	beta.Await("the loss of alpha", func(s *native.Status) bool { return s.Peers["alpha"].State != "Connected" })
	lab.Eventually(t, timeout, "beta is promoted", func() error { _, err := beta.Try("urbdadm", "primary", r0); return err })
	scrub(t, gamma, "r0 --status", 2, "It waits at", "alpha is not connected")
	alpha.Shell("rm -r /run/urbd/res") // As a reboot does.
	alpha.Boot()
	alpha.Run("urbdadm", "up", r0)
	goesOn(alpha, 1)

	beta.Run("urbdadm", "peer-device-options", r0, "--c-max-rate=0")
	if s = awaitLatest(t, alpha, "it has ended", isFinished); s.Left != 0 || s.Repaired != 3 {
		t.Errorf("the scrub has ended as %+v", s)
	}
	diskHas(t, 0, pattern(0, 60*mib), c.Nodes...)
}

func TestPrimaryWithoutADiskAndTwoPrimaries(t *testing.T) {
	c := native.New(t, native.Options{Nodes: threeNodes, Diskless: threeNodes[2:], DiskMB: 16, Dual: true})
	alpha, beta, client := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	c.Each(func(n *native.Node) { n.Await("all nodes", (*native.Status).Met) })
	fill(t, c, 4).Close()
	put(t, beta.Disk(0), corrupt(1), 3*mib)
	client.Run("urbdadm", "primary", r0)
	scrub(t, client, "r0 --keep alpha", 1, "only reports", "urbdadm secondary r0")
	diskHas(t, 3*mib, corrupt(1), beta)
	alpha.Run("urbdadm", "secondary", r0)
	client.Await("the demotion", func(s *native.Status) bool { return s.Peers["alpha"].Role == "Secondary" })
	scrub(t, alpha, "r0 --keep alpha", 0, "repaired: 1 block", "saved on gamma")
	diskHas(t, 0, pattern(0, 4*mib), alpha, beta)
}

// A wrong command line must not pass for a difference.
func TestMistakes(t *testing.T) {
	n := native.New(t, native.Options{DiskMB: 16, NoTimeouts: true}).Nodes[0]
	for args, text := range map[string]string{
		"": "name a resource", "r0 typo": "typo is not up", "r0 all": "stands beside", "r0:beta": "write 'r0'", "r0 --force": "unrecognized option",
		"all --keep beta": "one resource at a time", "r0 --stop --repair": "does not go with", "r0 --id 1": "needs --undo",
		"r0 --undo": "no scrub is known to have overwritten", "r0 --give-up 4k": "is no offset", "r0/3 --give-up 0": "name one of its volumes",
	} {
		scrub(t, n, args, 2, text)
	}
	n.Run("urbdadm", "primary", r0)
	scrub(t, n, "r0 --give-up 99999999999", 2, "has no offset")
	scrub(t, n, "r0 --undo --id 5", 2, "has no files")
	scrub(t, n, "--dry-run r0 --repair", 0, "would carry out 'urbdadm scrub r0 --repair'")
	scrub(t, n, "--stop r0", 0, "No scrub is under way")
	scrub(t, n, "--status", 2, "No scrub is known")
	scrub(t, n, "all --if-due", 0, "All copies are equal")
}

func TestReadOnlyVarLib(t *testing.T) {
	c := native.New(t, native.Options{DiskMB: 16, NoTimeouts: true})
	alpha, beta := c.Nodes[0], c.Nodes[1]
	volume := fill(t, c, 1)
	put(t, beta.Disk(0), corrupt(1), 0)
	alpha.Shell("mount --bind /var/lib/urbd /var/lib/urbd; mount -o remount,bind,ro /var/lib/urbd")
	scrub(t, alpha, "r0 --keep alpha", 2, "read-only file system")
	diskHas(t, 0, corrupt(1), beta)
	if err := volume.Do(native.Write, native.FUA, block, corrupt(2)); err != nil {
		t.Fatal(err)
	}
	alpha.Shell("mount -o remount,bind,rw /var/lib/urbd")
	scrub(t, beta, "r0 --keep alpha", 0, "Going on at", "repaired: 1 block")
}

// typeAtShell types a command at an interactive bash on a node, and types reply if the question appears. It returns all
// that the terminal has shown.
func typeAtShell(t *testing.T, n *native.Node, command, question, reply string) string {
	t.Helper()
	if _, err := os.Stat("/dev/ptmx"); err != nil { // The cell gets pseudo terminals of its own.
		if err := cmp.Or(os.MkdirAll("/dev/pts", 0o755), syscall.Mount("devpts", "/dev/pts", "devpts", 0, "newinstance"), os.Symlink("pts/ptmx", "/dev/ptmx")); err != nil {
			t.Fatal(err)
		}
	}
	person, program := terminaltest.New(t)
	shell := exec.Command("bash", "--norc", "--noediting")
	shell.Env = append(os.Environ(), "HISTFILE=")
	shell.Stdin, shell.Stdout, shell.Stderr = program, program, program
	shell.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	var err error
	if err := cmp.Or(n.Inside(func() { err = shell.Start() }), err); err != nil {
		t.Fatal(err)
	}
	program.Close() // The terminal then ends with the shell.
	limit := time.AfterFunc(lab.Scale(5*timeout), func() { _ = shell.Process.Signal(syscall.SIGHUP) })
	defer limit.Stop()
	shown := terminaltest.Read(person, question, func() { fmt.Fprintln(person, reply) })
	fmt.Fprintln(person, command+"; exit 0")
	text := <-shown
	if err := shell.Wait(); err != nil {
		t.Fatalf("%s: %v\n%s", command, err, text)
	}
	return text
}
