package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/scripts/bench/slow"
	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
	"github.com/urbd/urbd/scripts/test/native/fault"
)

// TestSlow measures real daemons on the lab's slow disks and links. Without flags it measures one cell, and sees that
// requests are delayed and counted.
func TestSlow(t *testing.T) {
	native.NeedCell(t)
	o := slow.Options{Run: regexp.MustCompile(bench.slow), Time: bench.time, Unit: bench.unit, Say: say}
	if o.NeedsDatabase() {
		o.Database = filepath.Join(t.TempDir(), databaseFile)
		if err := slow.MakeDatabase(t.Context(), o.Database); err != nil {
			t.Fatal(err)
		}
	}
	cells, err := slow.Run(t.Context(), o, func(p lab.Profile, nodes int, use func([]*slow.Subject) error) error {
		if !t.Run(fmt.Sprintf("%s-%d", p.Name, nodes), func(t *testing.T) {
			if err := use(nativeSubjects(t, p, nodes)); err != nil {
				t.Error(err)
			}
		}) {
			return errors.New("the measurement has failed")
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range cells {
		if c.Column != lab.SSD.Name || c.Row != "commit" {
			continue
		}
		isReplicated := c.Peer.Flushes >= int64(c.Ops) && c.Sent >= 4096*int64(c.Ops)
		if c.Rate > 1/lab.SSD.Disk.Flush.Seconds() || c.Primary.Flushes < int64(c.Ops) || isReplicated != (c.Subject == slow.URBD) {
			t.Errorf("each commit has to wait for a flush of every disk: %v", c)
		}
	}
	tables := cells.Markdown()
	if o.Run.MatchString(encryptionCell) {
		t.Run("encryption", func(t *testing.T) { tables += measureEncryption(t) })
	}
	if bench.out != "" {
		if err := writeSlow(bench.out, "slow-native", tables, cells); err != nil {
			t.Error(err)
		}
	}
}

// nativeSubjects are a cluster, and a spare disk of its Primary.
func nativeSubjects(t *testing.T, p lab.Profile, nodes int) []*slow.Subject {
	c := native.New(t, native.Options{Nodes: []string{"alpha", "beta", "gamma"}[:nodes], Profile: p, Spare: 1, DiskMB: slow.DiskMB,
		NoTimeouts: true, Net: "tls no;", Disk: fmt.Sprintf("al-extents %d;", slow.LogExtents)})
	primary := c.Nodes[0]
	primary.Run("urbdadm", "primary", native.Resource)
	socket := primary.Socket(native.Minor(0, 0))
	client, err := native.Dial(socket)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	play := func(p lab.Profile) error { c.Play(p); return nil }
	urbd := &slow.Subject{Name: slow.URBD, Volume: nbdVolume{client}, Play: play,
		Protocol: func(protocol string) error {
			c.Adjust(func(o *native.Options) { o.Protocol = protocol })
			return nil
		},
		Sent: func() (n int64, err error) {
			entered := primary.Inside(func() { n, err = sentBy("eth0") })
			return n, errors.Join(entered, err)
		},
		OnDevice: func(use func(string) error) error { return onLoopOverNBD(t, socket, use) },
	}
	for _, n := range c.Nodes {
		urbd.Disks = append(urbd.Disks, n.Disk(0).Fault())
	}
	spare := primary.Disk(1)
	device, err := slow.OpenDevice(spare.Path)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { device.Close() })
	return []*slow.Subject{urbd, {Name: slow.Alone, Volume: device, Disks: []*fault.Disk{spare.Fault()}, Play: play,
		OnDevice: func(use func(string) error) error { return use(spare.Path) }}}
}

type nbdVolume struct{ *native.Client }

func (v nbdVolume) Read(at int64, b []byte) error { return v.Do(native.Read, 0, at, b) }
func (v nbdVolume) Flush() error                  { return v.Do(native.Flush, 0, 0, nil) }

func (v nbdVolume) Write(at int64, b []byte, fua bool) error {
	if fua {
		return v.Do(native.Write, native.FUA, at, b)
	}
	return v.Do(native.Write, 0, at, b)
}

// onLoopOverNBD makes a block device of an NBD socket on any kernel. It always claims a cache, and has no FUA.
func onLoopOverNBD(t *testing.T, socket string, use func(string) error) error {
	dir := t.TempDir()
	file, ready := filepath.Join(dir, "volume"), filepath.Join(dir, "pid")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		return err
	}
	server := exec.Command("nbdfuse", "--connections=1", "--pidfile="+ready, file, "--unix", socket)
	server.Stderr = os.Stderr
	if err := server.Start(); err != nil {
		return err
	}
	lab.Eventually(t, 30*time.Second, "nbdfuse", func() error { _, err := os.Stat(ready); return err })
	loop, err := lab.AttachLoop(file)
	if err == nil {
		err = errors.Join(use(loop.Name()), lab.DetachLoop(loop))
	}
	return errors.Join(err, unix.Unmount(file, unix.MNT_DETACH), server.Wait())
}
